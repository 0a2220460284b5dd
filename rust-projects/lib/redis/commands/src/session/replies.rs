//! Constructors for the replies that describe the server.

use resp::Reply;

/// Returns `text` as a reply of the RESP3 type "verbatim string".
pub(super) fn text(text: String) -> Reply {
    Reply::Verbatim {
        format: *b"txt",
        text: text.into(),
    }
}

/// Returns named fields as a map.
pub(crate) fn map(fields: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    let pairs = fields.into_iter();
    Reply::Map(
        pairs
            .map(|(name, value)| (Reply::bulk(name), value))
            .collect(),
    )
}
