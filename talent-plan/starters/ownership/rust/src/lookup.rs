//! Task: the results are right, but the signatures are not. The result of both functions must stay
//! usable after `key` is dropped, and `lookup_or` must return a `&str` instead of a copy.

/// Returns the value in the first line of `text` that has the form `key=value`.
pub fn lookup<'a>(text: &'a str, key: &'a str) -> Option<&'a str> {
    text.lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

/// Like `lookup`, but returns `default` if the key is missing.
pub fn lookup_or(text: &str, key: &str, default: &str) -> String {
    lookup(text, key).unwrap_or(default).to_owned()
}
