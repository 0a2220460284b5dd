//! Characters in a user's text that a terminal or a browser does not show.

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

/// Returns whether a reader could overlook this character.
#[must_use]
pub fn is_invisible(character: char) -> bool {
    match character {
        ' ' => false,
        // These fillers and selectors count as letters or accents, but show nothing. The last one
        // is an empty Braille cell.
        '\u{34f}'
        | '\u{115f}'..='\u{1160}'
        | '\u{17b4}'..='\u{17b5}'
        | '\u{180b}'..='\u{180f}'
        | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}'
        | '\u{ffa0}'
        | '\u{e0100}'..='\u{e01ef}'
        | '\u{2800}' => true,
        // `Other` has the control, format, private and unassigned characters.
        _ => matches!(
            character.general_category_group(),
            GeneralCategoryGroup::Other | GeneralCategoryGroup::Separator
        ),
    }
}

/// Returns `text` with escape sequences for its invisible characters and its backslashes.
///
/// Unlike [`str::escape_debug`], it keeps combining marks, which Hindi and Thai need.
#[must_use]
pub fn escape_invisible(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character == '\\' || is_invisible(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}
