//! Key-value pairs as JSON lines: the format of `kvs-client import`, `kvs-client export` and
//! `kvs-admin dump`.
//!
//! ```text
//! {"key":"greeting","value":"hello","expires_at_ms":1893456000000}
//! {"key_base64":"/w==","value":"a key that is not UTF-8"}
//! {"db":1,"key":"page","value":"a key in database 1"}
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};

use crate::Database;

/// Maximum length of a value that is written as text, in bytes. JSON needs six bytes for a zero
/// byte, so a large bitmap could not be imported.
const MAX_TEXT_BYTES: usize = 16 << 20;

/// A key and its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pair {
    /// The database of the key. The field `db` is left out for database 0.
    pub database: Database,
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// Expiry time in milliseconds since 1970; `None` if the key does not expire.
    pub expires_at_ms: Option<u64>,
}

/// Reasons why a line is not a pair.
#[derive(Debug, thiserror::Error)]
pub enum PairError {
    /// The line is not JSON, or has unknown fields.
    #[error("{}", within_line(.0))]
    Json(#[from] serde_json::Error),
    /// The key or the value is missing, or is given both as text and in base64.
    #[error("expected exactly one of the fields `{0}` and `{0}_base64`")]
    EitherOr(&'static str),
    /// The number of the database is too large.
    #[error("the field `db` is {0}, but it must be between 0 and 15")]
    Database(u8),
    /// A field is not valid base64.
    #[error("the value of field `{0}_base64` is not valid base64")]
    Base64(&'static str),
}

/// Formats the error without its line number, which is always 1; the caller adds the number of the
/// line in the file.
fn within_line(error: &serde_json::Error) -> String {
    error
        .to_string()
        .replacen(" at line 1 column ", " at column ", 1)
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    db: Option<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
}

impl Pair {
    /// Parses one line of JSON.
    ///
    /// # Errors
    /// [`PairError`] if the line is not a valid pair.
    pub fn from_json(line: &[u8]) -> Result<Self, PairError> {
        let line: Line = serde_json::from_slice(line)?;
        let number = line.db.unwrap_or(0);
        Ok(Self {
            database: Database::new(number).ok_or(PairError::Database(number))?,
            key: either("key", line.key, line.key_base64)?,
            value: either("value", line.value, line.value_base64)?,
            expires_at_ms: line.expires_at_ms,
        })
    }

    /// Returns the pair as a JSON line, without the line break. Key and value are in base64 only if
    /// they are not UTF-8, or are longer than 16 MiB.
    pub fn to_json(&self) -> String {
        self.line(|bytes| match str::from_utf8(bytes) {
            Ok(text) if text.len() <= MAX_TEXT_BYTES => (Some(text.to_owned()), None),
            _ => in_base64(bytes),
        })
    }

    /// Returns the pair as a JSON line, without the line break. Key and value are always in base64.
    pub fn to_base64_json(&self) -> String {
        self.line(in_base64)
    }

    fn line(&self, form: impl Fn(&[u8]) -> (Option<String>, Option<String>)) -> String {
        let (key, key_base64) = form(&self.key);
        let (value, value_base64) = form(&self.value);
        let line = Line {
            db: Some(self.database.number()).filter(|&number| number != 0),
            key,
            key_base64,
            value,
            value_base64,
            expires_at_ms: self.expires_at_ms,
        };
        serde_json::to_string(&line).expect("strings and numbers are always valid JSON")
    }
}

fn in_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    (None, Some(BASE64.encode(bytes)))
}

fn either(
    name: &'static str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Vec<u8>, PairError> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into_bytes()),
        (None, Some(base64)) => BASE64.decode(base64).map_err(|_| PairError::Base64(name)),
        _ => Err(PairError::EitherOr(name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noncanonical_base64_is_refused() {
        let value = |text: &str| {
            Pair::from_json(format!(r#"{{"key":"k","value_base64":"{text}"}}"#).as_bytes())
                .map(|pair| pair.value)
        };
        assert_eq!(value("Zm9vYg==").unwrap(), b"foob");
        for wrong in [
            "Z", "Zg", "Zg=", "Zh==", "Z===", "====", "Zg==Zg==", "Z g=", "Zm9=",
        ] {
            assert!(value(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn any_key_value_pair_can_be_read_back_from_its_json() {
        for (key, value, expires_at_ms) in [
            (&b"key"[..], &b"value"[..], None),
            (b"", b"", Some(1)),
            (b"\xff\0", b"line\nbreak\r\n\"quoted\"", Some(u64::MAX)),
            ("ключ".as_bytes(), b"\xc3\x28", None),
        ] {
            let pair = Pair {
                database: Database::new(key.len() as u8).unwrap(),
                key: key.to_vec(),
                value: value.to_vec(),
                expires_at_ms,
            };
            let line = pair.to_json();
            assert!(!line.contains('\n'));
            assert_eq!(Pair::from_json(line.as_bytes()).unwrap(), pair);
            let line = pair.to_base64_json();
            assert!(!line.contains(r#""key":"#) && !line.contains(r#""value":"#));
            assert_eq!(Pair::from_json(line.as_bytes()).unwrap(), pair);
        }
    }

    #[test]
    fn long_bitmap_is_written_in_base64() {
        let pair = Pair {
            database: Database::default(),
            key: b"k".to_vec(),
            value: vec![0; (16 << 20) + 1],
            expires_at_ms: None,
        };
        assert!(pair.to_json().starts_with(r#"{"key":"k","value_base64":"#));
    }

    #[test]
    fn invalid_json_is_reported_with_column_but_without_line() {
        let error = Pair::from_json(br#"{"key":"a","value":1}"#).unwrap_err();
        assert_eq!(
            error.to_string(),
            "invalid type: integer `1`, expected a string at column 20"
        );
    }

    #[test]
    fn line_without_exactly_one_key_value_pair_is_refused() {
        for line in [
            "",
            "key",
            "[]",
            r#"{"db":16,"key":"a","value":"b"}"#,
            r#"{"key":"a"}"#,
            r#"{"key":"a","value":1}"#,
            r#"{"key":"a","key_base64":"YQ==","value":"b"}"#,
            r#"{"key":"a","value":"b","expires":1}"#,
            r#"{"key":"a","value":"b","expires_at_ms":-1}"#,
            r#"{"key":"a","value_base64":"b"}"#,
            r#"{"key":"a","value":"b"} {"key":"c","value":"d"}"#,
        ] {
            assert!(Pair::from_json(line.as_bytes()).is_err(), "{line}");
        }
    }
}
