//! A small web server and a stylesheet for the applications' pages. [`Url`] is the client for their
//! services.
//!
//! # What it guarantees
//!
//! A [`Site`] listens only on loopback, unless it has a TLS certificate. Its Content Security
//! Policy forbids cross-origin resources and framing (clickjacking). [`Origin::admits`] rejects
//! cross-site request forgery (CSRF) and DNS rebinding. Request size, request duration and the
//! number of connections are limited.
//!
//! # Limits
//!
//! One client can occupy all connections. Put a public site behind a reverse proxy.

mod client;
mod download;
mod server;

pub use client::{ClientError, Url};
pub use download::Download;
pub use hyper::header;
pub use hyper::{Method, StatusCode};
pub use server::{ListenArgs, ServerError, Site};

use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HOST, HeaderName, LOCATION, ORIGIN};
use hyper::http::uri::Authority;

const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// A request with its whole body.
pub type Request = hyper::Request<Bytes>;
/// A response with its whole body.
pub type Response = hyper::Response<Bytes>;

/// The style sheet of all pages.
pub const STYLE: &str = include_str!("style.css");

/// Media type of a page.
pub const HTML: &str = "text/html; charset=utf-8";
/// Media type of a script.
pub const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// Media type of a style sheet.
pub const CSS: &str = "text/css; charset=utf-8";
/// Media type of plain text.
pub const TEXT: &str = "text/plain; charset=utf-8";
/// Media type of a JSON document.
pub const JSON: &str = "application/json";
/// Media type of other files.
pub const BINARY: &str = "application/octet-stream";

/// The address of a site as browsers write it: scheme, host, and the port unless it is the default.
/// It has no slash at the end.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a>(pub &'a str);

impl Origin<'_> {
    /// Returns whether a request is addressed to this site, and does not come from a page of
    /// another site. Browsers name the page's site in each request that may change something.
    #[must_use]
    pub fn admits(self, request: &Request) -> bool {
        let host = self.0.split_once("://").map(|(_, host)| host);
        let from = header_text(request, &ORIGIN);
        header_text(request, &HOST) == host && from.is_none_or(|from| from == self.0)
    }

    /// Like [`Self::admits`], but also admits a program that uses a loopback address instead of the
    /// site's name. Use it only for requests that need no cookie.
    #[must_use]
    pub fn admits_api(self, request: &Request) -> bool {
        let host = header_text(request, &HOST).and_then(|host| host.parse::<Authority>().ok());
        let is_loopback = host.is_some_and(|host| LOOPBACK.contains(&host.host()));
        self.admits(request) || (is_loopback && !request.headers().contains_key(ORIGIN))
    }

    /// Returns the response to a request that [`Self::admits`] refuses. A site at `NAME.localhost`
    /// redirects a visitor who typed only `localhost` or a loopback address.
    #[must_use]
    pub fn refusal(self, request: &Request) -> Response {
        if let Some((_, port)) = self.0.split_once(".localhost")
            && let Some(host) = header_text(request, &HOST)
            && host
                .strip_suffix(port)
                .is_some_and(|host| LOOPBACK.contains(&host))
            && request.method() == Method::GET
        {
            return redirect(self.0);
        }

        let text = format!(
            "This site answers only at {}, and only to its own pages.\n",
            self.0
        );
        with_status(StatusCode::FORBIDDEN, respond(TEXT, text))
    }
}

/// Returns the value of a header. A value that is not ASCII is returned as an empty text.
fn header_text<'r>(request: &'r Request, name: &HeaderName) -> Option<&'r str> {
    let value = request.headers().get(name)?;
    Some(value.to_str().unwrap_or_default())
}

/// Returns a response with the status 200.
#[must_use]
pub fn respond(media_type: &str, body: impl Into<Bytes>) -> Response {
    with_header(CONTENT_TYPE, media_type, Response::new(body.into()))
}

/// Returns an error response with one line of text for the user.
#[must_use]
pub fn error(status: StatusCode, text: impl std::fmt::Display) -> Response {
    with_status(status, respond(TEXT, format!("{text}\n")))
}

/// Changes the status of a response.
#[must_use]
pub fn with_status(status: StatusCode, mut response: Response) -> Response {
    *response.status_mut() = status;
    response
}

/// Adds a header to a response.
///
/// # Panics
///
/// If `value` contains a control character.
#[must_use]
pub fn with_header(name: HeaderName, value: &str, mut response: Response) -> Response {
    let value = value.parse().expect("the caller passes printable text");
    response.headers_mut().append(name, value);
    response
}

/// Returns a response that leads the browser to `target`, which must be printable text.
#[must_use]
pub fn redirect(target: &str) -> Response {
    let response = with_header(LOCATION, target, respond(TEXT, ""));
    with_status(StatusCode::SEE_OTHER, response)
}

/// Returns the response for a path that does not exist.
#[must_use]
pub fn not_found() -> Response {
    error(StatusCode::NOT_FOUND, "There is no such page.")
}

/// The files of the prover for browsers. The program supplies them, because they are built from the
/// applications.
#[derive(Debug)]
pub struct BrowserProver {
    /// The prover as WebAssembly.
    pub wasm: &'static [u8],
    /// The JavaScript module that calls `wasm`.
    pub instance_js: &'static str,
    /// The name and the text of each other module.
    pub modules: &'static [(&'static str, &'static str)],
}

/// Returns `/style.css`, or a file of `prover` below `/prover/`. Returns [`not_found`] for other
/// paths.
#[must_use]
pub fn shared_file(path: &str, prover: &BrowserProver) -> Response {
    match path {
        "/style.css" => respond(CSS, STYLE),
        "/prover/prover.wasm" => respond("application/wasm", prover.wasm),
        "/prover/instance.js" => respond(JAVASCRIPT, prover.instance_js),
        _ => {
            let wanted = path.strip_prefix("/prover/");
            let module = prover
                .modules
                .iter()
                .find(|(name, _)| Some(*name) == wanted);
            module.map_or_else(not_found, |(_, text)| respond(JAVASCRIPT, *text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_for_or_from_another_site_are_refused() {
        let own = "http://a.localhost:8001";
        for (host, from, pages, api) in [
            ("a.localhost:8001", None, true, true),
            ("a.localhost:8001", Some(own), true, true),
            ("rebound.example:8001", None, false, false),
            ("127.0.0.1:8001", None, false, true),
            (
                "127.0.0.1:8001",
                Some("https://other.example"),
                false,
                false,
            ),
            (
                "a.localhost:8001",
                Some("http://a.localhost:9000"),
                false,
                false,
            ),
            ("a.localhost:8001", Some("null"), false, false),
        ] {
            let headers = [(HOST, host)]
                .into_iter()
                .chain(from.map(|from| (ORIGIN, from)));
            let request = headers.fold(hyper::Request::builder(), |request, (name, value)| {
                request.header(name, value)
            });
            let request = request.body(Bytes::new()).unwrap();
            assert_eq!(Origin(own).admits(&request), pages, "{host} {from:?}");
            assert_eq!(Origin(own).admits_api(&request), api, "{host} {from:?}");
        }
    }
}
