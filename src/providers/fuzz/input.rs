//! Helpers for decoding the input of fuzz targets.

/// A parser under test.
pub type Target = fn(&[u8]);

/// Selects a target with the first byte and returns it with the remaining input.
pub fn choose<'a>(data: &'a [u8], targets: &[Target]) -> Option<(Target, &'a [u8])> {
    let (first, rest) = data.split_first()?;
    targets.get(usize::from(*first) % targets.len()).map(|target| (*target, rest))
}

/// Converts the input lossily to UTF-8, since string parsers never receive anything else.
pub fn lossy_text(data: &[u8]) -> String {
    String::from_utf8_lossy(data).into_owned()
}
