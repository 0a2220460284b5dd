//! Task: let `Words` borrow the text, and write the methods. A word must stay usable after the next
//! call, and after the `Words` is dropped. You need to change the struct and the signatures.

/// The words of a text. One or more spaces separate them.
pub struct Words {}

impl Words {
    pub fn new(_text: &str) -> Self {
        todo!()
    }

    /// Returns the next word, or `None` at the end of the text.
    pub fn next_word(&mut self) -> Option<&str> {
        todo!()
    }
}
