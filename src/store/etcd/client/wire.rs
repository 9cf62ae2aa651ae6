//! The subset of etcd's API messages and fields that we use, written out so that the build needs no `protoc`. Field
//! numbers are from <https://github.com/etcd-io/etcd/blob/release-3.5/api/etcdserverpb/rpc.proto>. A `oneof` has the
//! same wire format as optional fields.

use prost::Message;

/// A stored key with its value and metadata.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    #[prost(bytes = "vec", tag = "5")]
    pub value: Vec<u8>,
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// `TxnRequest`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Txn {
    #[prost(message, repeated, tag = "1")]
    pub when: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    pub then: Vec<Op>,
    #[prost(message, repeated, tag = "3")]
    pub otherwise: Vec<Op>,
}

impl Txn {
    /// Creates a transaction that runs the operations if all conditions are met.
    pub(crate) fn new(when: Vec<Compare>, then: Vec<Op>) -> Self {
        Self { when, then, otherwise: Vec::new() }
    }
}

/// A condition. `result`: 0 equal, 1 greater. `target`: 1 the create revision, 2 the mod revision.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Compare {
    #[prost(int32, tag = "1")]
    result: i32,
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(string, tag = "3")]
    key: String,
    #[prost(int64, optional, tag = "5")]
    create_revision: Option<i64>,
    #[prost(int64, optional, tag = "6")]
    mod_revision: Option<i64>,
}

impl Compare {
    /// Requires that the key was created at `revision`; 0 means that it does not exist.
    pub(crate) fn created(key: String, revision: i64) -> Self {
        Self { target: 1, key, create_revision: Some(revision), ..Self::default() }
    }

    /// Requires that the key was last modified at `revision`.
    pub(crate) fn modified(key: String, revision: i64) -> Self {
        Self { target: 2, key, mod_revision: Some(revision), ..Self::default() }
    }

    /// Requires that the key exists.
    pub(crate) fn exists(key: String) -> Self {
        Self { result: 1, ..Self::created(key, 0) }
    }
}

/// `RequestOp`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Op {
    #[prost(message, optional, tag = "1")]
    range: Option<Range>,
    #[prost(message, optional, tag = "2")]
    put: Option<Put>,
    #[prost(message, optional, tag = "3")]
    delete: Option<Range>,
}

/// `RangeRequest`; without a limit also `DeleteRangeRequest`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Range {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    end: String,
    #[prost(int64, tag = "3")]
    limit: i64,
}

/// `PutRequest`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Put {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
    #[prost(int64, tag = "3")]
    lease: i64,
}

impl Op {
    pub(crate) fn get(key: String) -> Self {
        Self::get_range(key, String::new(), 0)
    }

    /// Reads the keys from `key` up to but excluding `end`, in key order.
    pub(crate) fn get_range(key: String, end: String, limit: i64) -> Self {
        Self { range: Some(Range { key, end, limit }), ..Self::default() }
    }

    /// Reads the keys under a prefix that ends with `/`. The range ends at `0`, the character after `/`.
    pub(crate) fn get_prefix(prefix: String, limit: i64) -> Self {
        let end = format!("{}0", prefix.trim_end_matches('/'));
        Self::get_range(prefix, end, limit)
    }

    pub(crate) fn put(key: String, value: impl Into<Vec<u8>>) -> Self {
        Self::put_leased(key, value, 0)
    }

    /// Writes a key that expires with its lease.
    pub(crate) fn put_leased(key: String, value: impl Into<Vec<u8>>, lease: i64) -> Self {
        Self { put: Some(Put { key, value: value.into(), lease }), ..Self::default() }
    }

    /// Deletes the keys from `key` up to but excluding `end`.
    pub(crate) fn delete_range(key: String, end: String) -> Self {
        Self { delete: Some(Range { key, end, limit: 0 }), ..Self::default() }
    }

    pub(crate) fn delete(key: String) -> Self {
        Self { delete: Some(Range { key, ..Range::default() }), ..Self::default() }
    }
}

/// `TxnResponse`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TxnResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    responses: Vec<ResponseOp>,
}

impl TxnResponse {
    /// Returns the store revision at the time of the response.
    pub(crate) fn revision(&self) -> i64 {
        self.header.as_ref().map_or(0, |header| header.revision)
    }

    /// Returns the keys read by each operation.
    pub(crate) fn into_ranges(self) -> impl Iterator<Item = Vec<KeyValue>> {
        self.responses.into_iter().map(|response| response.range.unwrap_or_default().keys)
    }
}

/// `ResponseHeader`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Header {
    #[prost(int64, tag = "3")]
    pub revision: i64,
}

/// `ResponseOp`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ResponseOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeResponse>,
}

/// `RangeResponse`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    keys: Vec<KeyValue>,
}

/// The TTL in seconds of a `LeaseGrantRequest`, or the ID of a lease to renew or revoke.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LeaseRequest {
    #[prost(int64, tag = "1")]
    pub number: i64,
}

/// `LeaseGrantResponse` and `LeaseKeepAliveResponse`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LeaseResponse {
    #[prost(int64, tag = "2")]
    pub id: i64,
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}

/// `AuthenticateRequest`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub password: String,
}

/// `AuthenticateResponse`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    pub token: String,
}

/// `StatusResponse`. The quota is reported since etcd 3.6.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ServerStatus {
    #[prost(message, optional, tag = "1")]
    pub header: Option<Header>,
    #[prost(int64, tag = "3")]
    pub size: i64,
    #[prost(uint64, tag = "5")]
    pub raft_index: u64,
    #[prost(string, repeated, tag = "8")]
    pub errors: Vec<String>,
    #[prost(int64, tag = "12")]
    pub quota: i64,
}
