//! Borrows instead of taking ownership.

/// Returns the word with the most bytes. If there are several, returns the first of them.
pub fn longest(words: &[String]) -> Option<&str> {
    let mut best: Option<&str> = None;
    for word in words {
        if best.is_none_or(|best| word.len() > best.len()) {
            best = Some(word);
        }
    }
    best
}
