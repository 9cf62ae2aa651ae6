//! Journal anchors: a record's sequence number and checksum, stored out of reach of anyone who can change the journal.
//! A journal that was later truncated or rewritten does not match them.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::{Importance, Notice, NoticeKind, RouteName, WallTime};

/// A journal anchor, written as `RECORD:CHECKSUM`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display)]
#[display("{}:{}", self.record, self.checksum)]
pub struct Anchor {
    /// The record's number.
    pub record: u64,
    /// Its checksum, 64 hexadecimal digits.
    pub checksum: String,
}

impl FromStr for Anchor {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let hint = "write RECORD:CHECKSUM as `failoverd audit verify` prints it, for example 42:9f86d0…";
        let (record, checksum) = text.split_once(':').ok_or(hint)?;
        let record = record.parse().map_err(|_| hint)?;
        let is_valid = checksum.len() == 64 && checksum.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_valid || record == 0 {
            return Err(hint.to_owned());
        }
        Ok(Self { record, checksum: checksum.to_ascii_lowercase() })
    }
}

impl Anchor {
    /// Builds the notice that sends this anchor to `routes`.
    pub fn notice(&self, daemon: &str, at: WallTime, routes: Vec<RouteName>) -> Notice {
        let subject = format!("{daemon}: anchor of the journal at record {}", self.record);
        let notice = Notice::for_daemon(at, NoticeKind::Anchor, Importance::Info, subject);
        Notice { body: self.to_string(), routes: Some(routes), ..notice }
    }

    /// Parses one anchor per line, either plain or as the JSON notice that a webhook received. Empty lines, comments
    /// (`#`) and notices of other kinds are ignored.
    ///
    /// # Errors
    /// Returns the number of the first invalid line.
    pub fn parse_all(text: &str) -> Result<Vec<Self>, usize> {
        let mut anchors = Vec::new();
        for (index, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if !line.starts_with('{') {
                anchors.push(line.parse().map_err(|_| index + 1)?);
                continue;
            }
            let notice: serde_json::Value = serde_json::from_str(line).map_err(|_| index + 1)?;
            if notice["kind"] == "anchor" {
                // A fallback receiver prepends its own text.
                let body = notice["body"].as_str().unwrap_or_default();
                let anchor = body.split_whitespace().rev().find_map(|word| word.parse().ok());
                anchors.push(anchor.ok_or(index + 1)?);
            }
        }
        Ok(anchors)
    }
}

/// The result of checking an anchor against a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnchorStatus {
    /// The journal is unchanged up to the anchor.
    Fits,
    /// The journal ends before the anchor.
    CutOff,
    /// The record has a different checksum.
    WrittenAnew,
}

/// Checks each anchor against `checksums`, the checksums of all records of a journal. The results are in record order.
pub fn verify_anchors(mut anchors: Vec<Anchor>, checksums: &[String]) -> Vec<(Anchor, AnchorStatus)> {
    anchors.sort();
    anchors.dedup();
    let check = |anchor: Anchor| {
        let index = usize::try_from(anchor.record - 1).unwrap_or(usize::MAX);
        let status = match checksums.get(index) {
            None => AnchorStatus::CutOff,
            Some(checksum) if *checksum == anchor.checksum => AnchorStatus::Fits,
            Some(_) => AnchorStatus::WrittenAnew,
        };
        (anchor, status)
    };
    anchors.into_iter().map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn anchor(record: u64, digit: &str) -> Anchor {
        format!("{record}:{}", digit.repeat(64)).parse().expect("an anchor")
    }

    #[test]
    fn parses_plain_lines_and_webhook_payloads() {
        let (a, b) = (anchor(2, "a"), anchor(3, "b"));
        let sent = serde_json::to_string(&a.notice("shop", WallTime(0), vec!["vault".into()])).expect("JSON");
        let mut forwarded = b.notice("shop", WallTime(0), Vec::new());
        forwarded.body = format!("The receiver vault does not accept it: 503\n\n{}", forwarded.body);
        let forwarded = serde_json::to_string(&forwarded).expect("JSON");
        let other = r#"{"kind":"incident_opened","body":"x"}"#;
        let text = format!("# kept\n\n{a}\n{sent}\n{other}\n{forwarded}\n");
        assert_eq!(Anchor::parse_all(&text), Ok(vec![a.clone(), a, b]));
        assert_eq!(Anchor::parse_all("\n5:beef\n"), Err(2));
        assert_eq!(Anchor::parse_all("{\"kind\":\"anchor\",\"body\":\"\"}"), Err(1));
        assert_eq!(Anchor::parse_all(&format!("0:{}", "a".repeat(64))), Err(1), "records begin with 1");
    }

    #[test]
    fn detects_rewritten_and_truncated_journals() {
        let checksums: Vec<String> = ["a", "b", "c"].map(|digit| digit.repeat(64)).to_vec();
        let results = verify_anchors(vec![anchor(4, "d"), anchor(1, "a"), anchor(3, "9"), anchor(1, "a")], &checksums);
        let results: Vec<_> = results.into_iter().map(|(anchor, status)| (anchor.record, status)).collect();
        assert_eq!(results, [(1, AnchorStatus::Fits), (3, AnchorStatus::WrittenAnew), (4, AnchorStatus::CutOff)]);
    }
}
