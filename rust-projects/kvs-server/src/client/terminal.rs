//! Output for a terminal. Keys, values and errors come from the server, and a terminal would execute the control characters in them.

use std::io::{self, Write};

/// A writer that replaces control characters by `\u001b` as in JSON, and invalid UTF-8 by `\xff`. Line feeds and tabs stay unchanged.
#[derive(Debug)]
pub struct Escaping<W>(pub W);

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for chunk in bytes.utf8_chunks() {
            for character in chunk.valid().chars() {
                if character.is_control() && !matches!(character, '\n' | '\t') {
                    write!(self.0, "\\u{:04x}", u32::from(character))?;
                } else {
                    write!(self.0, "{character}")?;
                }
            }
            write!(self.0, "{}", chunk.invalid().escape_ascii())?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
