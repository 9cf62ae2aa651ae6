//! The few messages of etcd's API that we send, with the fields that we use. They are written out so that a build needs no
//! `protoc`. The numbers are those of <https://github.com/etcd-io/etcd/blob/release-3.5/api/etcdserverpb/rpc.proto>; a `oneof`
//! is on the wire what optional fields are.

use prost::Message;

/// A key as it is stored.
#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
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
pub struct Txn {
    #[prost(message, repeated, tag = "1")]
    pub when: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    pub then: Vec<Op>,
    #[prost(message, repeated, tag = "3")]
    pub otherwise: Vec<Op>,
}

impl Txn {
    /// These operations, if all conditions hold.
    pub fn new(when: Vec<Compare>, then: Vec<Op>) -> Self {
        Self { when, then, otherwise: Vec::new() }
    }
}

/// A condition. `result`: 0 equal, 1 greater. `target`: 1 the create revision, 2 the mod revision.
#[derive(Clone, PartialEq, Message)]
pub struct Compare {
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
    /// The key was created at this revision; 0: it is not there.
    pub fn created(key: String, revision: i64) -> Self {
        Self { target: 1, key, create_revision: Some(revision), ..Self::default() }
    }

    /// The key was last written at this revision.
    pub fn modified(key: String, revision: i64) -> Self {
        Self { target: 2, key, mod_revision: Some(revision), ..Self::default() }
    }

    /// The key is there.
    pub fn exists(key: String) -> Self {
        Self { result: 1, ..Self::created(key, 0) }
    }
}

/// `RequestOp`.
#[derive(Clone, PartialEq, Message)]
pub struct Op {
    #[prost(message, optional, tag = "1")]
    range: Option<Range>,
    #[prost(message, optional, tag = "2")]
    put: Option<Put>,
    #[prost(message, optional, tag = "3")]
    delete: Option<Range>,
}

/// `RangeRequest`; without a limit also `DeleteRangeRequest`.
#[derive(Clone, PartialEq, Message)]
pub struct Range {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    end: String,
    #[prost(int64, tag = "3")]
    limit: i64,
}

/// `PutRequest`.
#[derive(Clone, PartialEq, Message)]
pub struct Put {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
    #[prost(int64, tag = "3")]
    lease: i64,
}

impl Op {
    pub fn get(key: String) -> Self {
        Self::between(key, String::new(), 0)
    }

    /// From `key` up to `end` without it, in the order of the keys.
    pub fn between(key: String, end: String, limit: i64) -> Self {
        Self { range: Some(Range { key, end, limit }), ..Self::default() }
    }

    /// What is below a key that ends with `/`; `0` is the character after it.
    pub fn below(folder: String, limit: i64) -> Self {
        let end = format!("{}0", folder.trim_end_matches('/'));
        Self::between(folder, end, limit)
    }

    pub fn put(key: String, value: impl Into<Vec<u8>>) -> Self {
        Self::put_leased(key, value, 0)
    }

    /// A key that goes with its lease.
    pub fn put_leased(key: String, value: impl Into<Vec<u8>>, lease: i64) -> Self {
        Self { put: Some(Put { key, value: value.into(), lease }), ..Self::default() }
    }

    /// From `key` up to `end` without it.
    pub fn delete_between(key: String, end: String) -> Self {
        Self { delete: Some(Range { key, end, limit: 0 }), ..Self::default() }
    }

    pub fn delete(key: String) -> Self {
        Self { delete: Some(Range { key, ..Range::default() }), ..Self::default() }
    }
}

/// `TxnResponse`.
#[derive(Clone, PartialEq, Message)]
pub struct Outcome {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    responses: Vec<Response>,
}

impl Outcome {
    /// How far the cluster has counted its writes.
    pub fn revision(&self) -> i64 {
        self.header.as_ref().map_or(0, |header| header.revision)
    }

    /// What each operation has read.
    pub fn found(self) -> impl Iterator<Item = Vec<KeyValue>> {
        self.responses.into_iter().map(|response| response.range.unwrap_or_default().keys)
    }
}

/// `ResponseHeader`.
#[derive(Clone, PartialEq, Message)]
pub struct Header {
    #[prost(int64, tag = "3")]
    pub revision: i64,
}

/// `ResponseOp`.
#[derive(Clone, PartialEq, Message)]
pub struct Response {
    #[prost(message, optional, tag = "1")]
    range: Option<Found>,
}

/// `RangeResponse`.
#[derive(Clone, PartialEq, Message)]
pub struct Found {
    #[prost(message, repeated, tag = "2")]
    keys: Vec<KeyValue>,
}

/// The seconds of a `LeaseGrantRequest`, or the id of a lease to keep or revoke.
#[derive(Clone, PartialEq, Message)]
pub struct LeaseRequest {
    #[prost(int64, tag = "1")]
    pub number: i64,
}

/// `LeaseGrantResponse` and `LeaseKeepAliveResponse`.
#[derive(Clone, PartialEq, Message)]
pub struct Leased {
    #[prost(int64, tag = "2")]
    pub id: i64,
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}

/// `AuthenticateRequest`.
#[derive(Clone, PartialEq, Message)]
pub struct Login {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub password: String,
}

/// `AuthenticateResponse`.
#[derive(Clone, PartialEq, Message)]
pub struct LoggedIn {
    #[prost(string, tag = "2")]
    pub token: String,
}

/// `StatusResponse`. The quota is told from etcd 3.6 on.
#[derive(Clone, PartialEq, Message)]
pub struct ServerStatus {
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
