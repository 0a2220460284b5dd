//! Large files that never change, such as proving keys.

use std::io::Read;

use flate2::Compression;
use flate2::bufread::GzEncoder;
use hyper::body::Bytes;
use hyper::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, VARY};

use crate::{BINARY, Request, Response, header_text, respond, with_header};

/// A file that is compressed once for all clients. Browsers keep it for a year, so its path must
/// contain its digest.
pub struct Download {
    plain: Bytes,
    compressed: Bytes,
}

impl From<Vec<u8>> for Download {
    fn from(plain: Vec<u8>) -> Self {
        let mut compressed = Vec::new();
        GzEncoder::new(&plain[..], Compression::default())
            .read_to_end(&mut compressed)
            .expect("reading from memory does not fail");

        Self {
            plain: plain.into(),
            compressed: compressed.into(),
        }
    }
}

impl Download {
    /// Returns the file. It is compressed if the client asks for gzip, as all browsers do.
    #[must_use]
    pub fn answer(&self, request: &Request) -> Response {
        let accepted = header_text(request, &ACCEPT_ENCODING).unwrap_or_default();
        let response = if accepted.split(',').any(|name| name.trim() == "gzip") {
            let response = respond(BINARY, self.compressed.clone());
            with_header(CONTENT_ENCODING, "gzip", response)
        } else {
            respond(BINARY, self.plain.clone())
        };

        let response = with_header(VARY, ACCEPT_ENCODING.as_str(), response);
        with_header(CACHE_CONTROL, "max-age=31536000, immutable", response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_compressed_only_for_clients_that_accept_it() {
        let plain = vec![7; 1000];
        let download = Download::from(plain.clone());

        for (accepted, is_compressed) in [("br, gzip", true), ("", false), ("gzip;q=0", false)] {
            let request = hyper::Request::builder().header(ACCEPT_ENCODING, accepted);
            let response = download.answer(&request.body(Bytes::new()).unwrap());

            assert_eq!(
                response.headers().contains_key(CONTENT_ENCODING),
                is_compressed
            );
            assert_eq!(*response.body() != plain, is_compressed);
        }
    }
}
