//! Suggestions for misspelled names.

/// Longer input is not a misspelling, and would be expensive to compare.
const MAX_NAME_BYTES: usize = 100;
const MIN_SIMILARITY: f64 = 0.8;

/// Returns the candidate that is most similar to `name`, if one is similar enough. Case, `-` and
/// `_` are ignored.
///
/// ```
/// use testkit_model::did_you_mean;
///
/// assert_eq!(did_you_mean("prodcue", ["Fetch", "Produce"]), Some("Produce"));
/// assert_eq!(did_you_mean("xyz", ["Fetch", "Produce"]), None);
/// ```
pub fn did_you_mean<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    if name.len() > MAX_NAME_BYTES {
        return None;
    }
    let normalize = |text: &str| text.replace(['-', '_'], "").to_ascii_lowercase();
    let name = normalize(name);
    candidates
        .into_iter()
        .map(|candidate| (strsim::jaro_winkler(&name, &normalize(candidate)), candidate))
        .filter(|(similarity, _)| *similarity >= MIN_SIMILARITY)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, candidate)| candidate)
}
