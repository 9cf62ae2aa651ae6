//! Finds secrets in a string, in all their encodings, in one pass.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use aho_corasick::AhoCorasick;
use memchr::memmem;

use super::encodings::{Unescaped, encodings, is_encoded};

/// The placeholder that replaces a secret.
pub(super) const REDACTED: &str = "[redacted]";
/// Minimum length of a secret that is redacted. Shorter ones are common words and numbers: redacting them would garble
/// the output and reveal the secret.
pub(super) const MIN_SECRET_LEN: usize = 4;
/// Secrets up to this length match only as whole words.
const MAX_WHOLE_WORD_LEN: usize = 7;
/// Minimum length of a secret's prefix that is redacted at a truncation point.
const MIN_PREFIX_LEN: usize = 4;
/// Strings of at least this length may have been truncated without an ellipsis.
const POSSIBLY_TRUNCATED_LEN: usize = 180;
/// Maximum distance before a truncation point that is searched for the prefix of a secret.
const MAX_PREFIX_LEN: usize = 1024;
/// Longer strings are truncated before they are searched.
const MAX_TEXT_LEN: usize = 256 * 1024;

/// The values that are redacted from text.
#[derive(Clone, Default)]
pub struct SecretSet {
    secrets: BTreeSet<String>,
    matcher: OnceLock<Arc<Matcher>>,
}

impl SecretSet {
    /// Adds a secret. Secrets that are too short are ignored.
    pub fn add(&mut self, secret: &str) {
        let secret = secret.trim();
        let is_short_number = secret.len() <= MAX_WHOLE_WORD_LEN && secret.bytes().all(|byte| byte.is_ascii_digit());
        if secret.len() >= MIN_SECRET_LEN && !is_short_number && self.secrets.insert(secret.to_owned()) {
            self.matcher = OnceLock::new();
        }
    }

    /// Adds all secrets of `other`.
    pub(super) fn merge(&mut self, b: Self) {
        self.secrets.extend(b.secrets);
        self.matcher = OnceLock::new();
    }

    /// Returns the number of secrets.
    pub fn len(&self) -> usize {
        self.secrets.len()
    }

    /// Returns true if the set has no secrets.
    pub fn is_empty(&self) -> bool {
        self.secrets.is_empty()
    }

    /// Returns `text` with the secrets redacted.
    pub fn clean<'a>(&self, text: &'a str) -> Cow<'a, str> {
        clean(std::slice::from_ref(self), text)
    }

    fn matcher(&self) -> Option<&Matcher> {
        if self.secrets.is_empty() {
            return None;
        }
        Some(self.matcher.get_or_init(|| Arc::new(Matcher::new(&self.secrets))))
    }
}

impl std::fmt::Debug for SecretSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} secrets", self.secrets.len())
    }
}

/// Returns `text` with the secrets of all `sets` redacted.
pub(super) fn clean<'a>(sets: &[SecretSet], text: &'a str) -> Cow<'a, str> {
    let text = match text.char_indices().nth(MAX_TEXT_LEN) {
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
        None => Cow::Borrowed(text),
    };
    let ranges = find(sets, &text);
    if ranges.is_empty() { text } else { Cow::Owned(replace_ranges(&text, ranges)) }
}

/// Returns the byte ranges of `text` that hold a secret of any of `sets`.
pub(super) fn find(sets: &[SecretSet], text: &str) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    let mut matchers = sets.iter().filter_map(SecretSet::matcher).peekable();
    if matchers.peek().is_none() {
        return ranges;
    }
    let views = Unescaped::levels(text);
    let cuts = truncation_points(text.as_bytes());
    let view_cuts: Vec<Vec<usize>> = views.iter().map(|view| self::truncation_points(&view.bytes)).collect();
    for matcher in matchers {
        matcher.find(text.as_bytes(), &cuts, |range| ranges.push(range));
        for (view, cuts) in views.iter().zip(&view_cuts) {
            matcher.find(&view.bytes, cuts, |range| ranges.push(view.original_range(&range)));
        }
    }
    ranges
}

/// Returns the offsets at which `text` was or may have been truncated, possibly in the middle of a secret.
fn truncation_points(text: &[u8]) -> Vec<usize> {
    let ellipses = memmem::find_iter(text, "…".as_bytes()).chain(memmem::find_iter(text, b"..."));
    ellipses.chain((text.len() >= POSSIBLY_TRUNCATED_LEN).then_some(text.len())).collect()
}

fn replace_ranges(text: &str, mut ranges: Vec<Range<usize>>) -> String {
    ranges.sort_by_key(|range| range.start);
    let (mut redacted, mut end) = (String::with_capacity(text.len()), 0);
    for range in ranges {
        if range.start > end || end == 0 {
            redacted.push_str(&text[end..text.floor_char_boundary(range.start).max(end)]);
            redacted.push_str(REDACTED);
        }
        end = text.ceil_char_boundary(range.end).max(end);
    }
    redacted.push_str(&text[end..]);
    redacted
}

struct Matcher {
    automaton: Option<AhoCorasick>,
    /// The match kind of each pattern, in the automaton's order.
    kinds: Vec<MatchKind>,
    /// The patterns, sorted so that a prefix at a truncation point can be found by binary search.
    patterns: Vec<Vec<u8>>,
    prefixes: HashSet<[u8; MIN_PREFIX_LEN]>,
}

#[derive(Clone, Copy)]
enum MatchKind {
    Anywhere,
    /// Matches only as a whole word.
    Word,
    /// The match extends over the surrounding encoded bytes.
    Encoded,
}

impl Matcher {
    fn new(secrets: &BTreeSet<String>) -> Self {
        let mut entries: Vec<(Vec<u8>, MatchKind)> = Vec::new();
        for secret in secrets {
            let plain_kind = if secret.len() > MAX_WHOLE_WORD_LEN { MatchKind::Anywhere } else { MatchKind::Word };
            entries.extend(
                encodings(secret)
                    .into_iter()
                    .map(|(pattern, encoded)| (pattern, if encoded { MatchKind::Encoded } else { plain_kind })),
            );
        }
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        let (patterns, kinds): (Vec<Vec<u8>>, Vec<MatchKind>) = entries.into_iter().unzip();
        // Fails only above two billion states.
        let automaton = AhoCorasick::new(&patterns).ok();
        let prefixes = patterns.iter().filter_map(|pattern| pattern.first_chunk().copied()).collect();
        Self { automaton, kinds, patterns, prefixes }
    }

    fn find(&self, text: &[u8], cuts: &[usize], mut on_match: impl FnMut(Range<usize>)) {
        let Some(automaton) = &self.automaton else { return on_match(0..text.len()) };
        for hit in automaton.find_overlapping_iter(text) {
            let (start, end) = (hit.start(), hit.end());
            let is_alphanumeric = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
            match self.kinds[hit.pattern()] {
                MatchKind::Anywhere => on_match(start..end),
                MatchKind::Word if is_alphanumeric(text[..start].last()) || is_alphanumeric(text.get(end)) => {}
                MatchKind::Word => on_match(start..end),
                MatchKind::Encoded => {
                    let before = text[..start].iter().rev().take_while(|byte| is_encoded(**byte)).count();
                    let after = text[end..].iter().take_while(|byte| is_encoded(**byte)).count();
                    on_match(start - before..end + after);
                }
            }
        }
        for &end in cuts {
            if let Some(start) = self.find_trailing_prefix(&text[..end]) {
                on_match(start..end);
            }
        }
    }

    /// Returns the start offset of a secret's prefix at the end of `text`, if there is one.
    fn find_trailing_prefix(&self, text: &[u8]) -> Option<usize> {
        let last = text.len().checked_sub(MIN_PREFIX_LEN)?;
        (text.len().saturating_sub(MAX_PREFIX_LEN)..=last).find(|start| {
            let rest = &text[*start..];
            rest.first_chunk().is_some_and(|first| self.prefixes.contains(first)) && {
                let index = self.patterns.partition_point(|pattern| pattern.as_slice() < rest);
                self.patterns.get(index).is_some_and(|pattern| pattern.starts_with(rest))
            }
        })
    }
}
