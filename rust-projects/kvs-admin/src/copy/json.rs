//! Key-value pairs as JSON lines.
//!
//! ```text
//! {"key":"greeting","value":"hello","expires_at_ms":1893456000000}
//! {"key_base64":"/w==","value":"a key that is not UTF-8"}
//! {"db":1,"key":"page","value":"a key in database 1"}
//! {"key":"jobs","type":"list","dump_base64":"AQEBYQoA9bBSk43A5GI="}
//! ```
//!
//! A value that is not a string is the reply of DUMP. The field `type` is only for the reader.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use commands::rdb;
use commands::rdb::Value;
use commands::{Database, Pair};
use serde::{Deserialize, Serialize};

/// Maximum length of a value that is written as text, in bytes. JSON needs six bytes for a zero
/// byte, so a large bitmap could not be imported.
const MAX_TEXT_BYTES: usize = 16 << 20;

/// Reasons why a line is not a pair.
#[derive(Debug, thiserror::Error)]
pub(super) enum PairError {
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
    /// The line has two values.
    #[error("a line with the field `dump_base64` must not have a field `value` or `value_base64`")]
    TwoValues,
    /// The reply of DUMP is invalid.
    #[error("cannot decode the field `dump_base64`: {0}")]
    Dump(#[from] rdb::Error),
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
    r#type: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dump_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
}

/// Parses one line.
///
/// # Errors
/// [`PairError`] if the line is not a valid pair.
pub(super) fn parse(line: &[u8]) -> Result<Pair, PairError> {
    let line: Line = serde_json::from_slice(line)?;
    let number = line.db.unwrap_or(0);
    Ok(Pair {
        database: Database::new(number).ok_or(PairError::Database(number))?,
        key: decode_field("key", line.key, line.key_base64)?,
        value: match (line.value, line.value_base64, line.dump_base64) {
            (text, base64, None) => Value::String(decode_field("value", text, base64)?),
            (None, None, dump) => {
                Value::from_payload(&decode_field("dump", None, dump)?, usize::MAX)?
            }
            _ => return Err(PairError::TwoValues),
        },
        expires_at_ms: line.expires_at_ms,
    })
}

/// Returns `pair` as a line, without the line break. A key or a string is in base64 only if it is
/// not UTF-8, or is longer than 16 MiB.
pub(super) fn line(pair: &Pair) -> String {
    let mut line = Line {
        db: Some(pair.database.number()).filter(|&number| number != 0),
        expires_at_ms: pair.expires_at_ms,
        ..Line::default()
    };
    (line.key, line.key_base64) = text_or_base64(&pair.key);

    if let Value::String(string) = &pair.value {
        (line.value, line.value_base64) = text_or_base64(string);
    } else {
        line.r#type = Some(pair.value.type_name().to_owned());
        line.dump_base64 = Some(BASE64.encode(pair.value.to_payload()));
    }

    serde_json::to_string(&line).expect("strings and numbers are always valid JSON")
}

fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match str::from_utf8(bytes) {
        Ok(text) if text.len() <= MAX_TEXT_BYTES => (Some(text.to_owned()), None),
        _ => (None, Some(BASE64.encode(bytes))),
    }
}

/// Returns the bytes of the field `name`, which a line has either as text or in base64.
fn decode_field(
    name: &'static str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Bytes, PairError> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into()),
        (None, Some(base64)) => BASE64
            .decode(base64)
            .map(Bytes::from)
            .or(Err(PairError::Base64(name))),
        _ => Err(PairError::EitherOr(name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noncanonical_base64_is_refused() {
        let value = |text: &str| {
            parse(format!(r#"{{"key":"k","value_base64":"{text}"}}"#).as_bytes())
                .map(|pair| pair.value)
        };
        assert_eq!(value("Zm9vYg==").unwrap(), Value::String("foob".into()));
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
                key: key.into(),
                value: Value::String(value.into()),
                expires_at_ms,
            };
            let line = line(&pair);
            assert!(!line.contains('\n'));
            assert_eq!(parse(line.as_bytes()).unwrap(), pair);
        }
    }

    #[test]
    fn long_bitmap_is_written_in_base64() {
        let pair = Pair {
            database: Database::default(),
            key: "k".into(),
            value: Value::String(vec![0; (16 << 20) + 1].into()),
            expires_at_ms: None,
        };
        assert!(line(&pair).starts_with(r#"{"key":"k","value_base64":"#));
    }

    #[test]
    fn invalid_json_is_reported_with_column_but_without_line() {
        let error = parse(br#"{"key":"a","value":1}"#).unwrap_err();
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
            r#"{"key":"a","dump_base64":"YQ=="}"#,
            r#"{"key":"a","value":"b","dump_base64":"AQEBYQoA9bBSk43A5GI="}"#,
            r#"{"key":"a","value":"b"} {"key":"c","value":"d"}"#,
        ] {
            assert!(parse(line.as_bytes()).is_err(), "{line}");
        }
    }
}
