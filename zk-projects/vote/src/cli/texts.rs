//! The rules for the question and the options of a vote. Voters must see all characters, or two
//! options could look the same.

use std::collections::BTreeSet;

use application::{Error, Result, is_invisible};

const MAX_TEXT_BYTES: usize = 500;

/// Checks the texts of a new vote, or of one that an organiser has deployed.
pub(super) fn check(question: &str, options: &[String]) -> Result<()> {
    for text in options.iter().map(String::as_str).chain([question]) {
        if let Some(character) = text.chars().find(|character| is_invisible(*character)) {
            return Err(Error::new(format_args!(
                "{text:?} contains the invisible character U+{:04X}: remove it",
                u32::from(character)
            )));
        }

        // A browser shows several blanks as one.
        if text.len() > MAX_TEXT_BYTES || text.split(' ').any(str::is_empty) {
            return Err(Error::new(format_args!(
                "{text:?}: expected 1 to {MAX_TEXT_BYTES} bytes, with single blanks only between words"
            )));
        }
    }

    let names: BTreeSet<String> = options.iter().map(|name| name.to_lowercase()).collect();
    if names.len() == options.len() {
        Ok(())
    } else {
        Err(Error::new("two options have the same name"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(question: &str, option: &str) -> bool {
        check(question, &["yes".to_owned(), option.to_owned()]).is_ok()
    }

    #[test]
    fn texts_with_invisible_characters_are_refused() {
        let invisible = "\n\u{1b}\u{a0}\u{ad}\u{200b}\u{200d}\u{202e}\u{2028}\u{2066}\u{3164}\u{fe0f}\u{feff}\u{e0041}";
        let texts = invisible.chars().map(|character| format!("y{character}es"));
        for text in texts.chain(["", "yes ", " yes", "not  now"].map(str::to_owned)) {
            assert!(
                !is_accepted("Move?", &text) && !is_accepted(&text, "no"),
                "{text:?}"
            );
        }
        assert!(!is_accepted("Move?", "YES"));
    }

    #[test]
    fn letters_accents_and_quotes_are_accepted() {
        for text in [
            "don't \"move\" \\",
            "gru\u{308}n",
            "größer",
            "नहीं",
            "反对",
            "👍",
        ] {
            assert!(is_accepted(text, text), "{text}");
        }
    }
}
