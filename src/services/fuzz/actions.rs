//! Fuzzing entry point for the parsers that actions use.

use crate::clients::fuzz::{choose, lossy_text};
use crate::services::dns::sentinel;
use crate::services::kubernetes::{manifests, quota};
use crate::services::postgres::restore_line;
use crate::services::{cloudflare, redis, route53, secretsmanager};

/// Runs the parser that the first byte selects.
pub(crate) fn actions(data: &[u8]) {
    let targets: [fn(&[u8]); 8] = [
        |data| drop(manifests::parse("file.yaml", &lossy_text(data), &mut Vec::new())),
        |data| {
            let input = lossy_text(data);
            let (url, host) = input.split_once('\n').unwrap_or((&input, "host.example"));
            let _changed = secretsmanager::text::with_host(url, host);
        },
        |data| {
            let _epoch = route53::records::parse_epoch(&lossy_text(data));
        },
        |data| restore_line::fuzz_round_trip(&lossy_text(data)),
        redis::fuzz_reply,
        |data| {
            let _quantity = quota::parse_quantity(&lossy_text(data));
        },
        |data| {
            let _epoch = sentinel::parse_epoch(&lossy_text(data));
        },
        cloudflare::dns::fuzz_response,
    ];
    if let Some((parser, rest)) = choose(data, &targets) {
        parser(rest);
    }
}
