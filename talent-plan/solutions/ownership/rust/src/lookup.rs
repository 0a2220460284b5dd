//! Says from which arguments a result borrows.

/// Returns the value in the first line of `text` that has the form `key=value`.
pub fn lookup<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

/// Like `lookup`, but returns `default` if the key is missing.
pub fn lookup_or<'a>(text: &'a str, key: &str, default: &'a str) -> &'a str {
    lookup(text, key).unwrap_or(default)
}
