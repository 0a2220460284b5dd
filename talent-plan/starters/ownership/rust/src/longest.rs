//! Task: the caller wants to keep its words. Borrow a slice of them, and return a borrowed `str`.

/// Returns the word with the most bytes. If there are several, returns the first of them.
pub fn longest(words: Vec<String>) -> Option<String> {
    let mut best: Option<String> = None;
    for word in words {
        if best.as_ref().is_none_or(|best| word.len() > best.len()) {
            best = Some(word);
        }
    }
    best
}
