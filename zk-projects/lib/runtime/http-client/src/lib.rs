//! A blocking HTTP and HTTPS client that redacts the secret parts of URLs.
//!
//! It trusts the system's certificates, or those of `SSL_CERT_FILE`. It reaches remote hosts
//! through the HTTP or SOCKS proxy of `ALL_PROXY`, `HTTPS_PROXY` or `HTTP_PROXY`, if one is set,
//! and never falls back to a direct connection.

mod proxy;

use std::fmt;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use ureq::http::Uri;
use ureq::http::uri::Authority;
use ureq::tls::{Certificate, TlsConfig};
use ureq::{Agent, Body, RequestBuilder, Timeout};

pub use self::proxy::proxy_setting;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Tor may have to build a circuit first.
const PROXY_CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REDIRECTS: u32 = 5;
/// Maximum number of characters of a server's text that a message shows.
const MAX_SHOWN: usize = 300;
/// Length from which a part of a URL may be a key.
const MIN_KEY_BYTES: usize = 6;

/// An HTTP or HTTPS URL. `Display` and `Debug` show only its scheme, host and port, because the
/// other parts often contain an API key. It is serialized completely.
#[derive(Clone, PartialEq, Eq)]
pub struct Url {
    text: String,
    parsed: Box<Uri>,
}

impl Url {
    /// Appends `/` and `segment` to the path.
    ///
    /// # Panics
    ///
    /// If `segment` contains a character that is not allowed in a URL.
    #[must_use]
    pub fn join(&self, segment: &str) -> Self {
        let path_end = self.text.find(['?', '#']).unwrap_or(self.text.len());
        let (base, query) = self.text.split_at(path_end);
        let joined = format!("{}/{segment}{query}", base.trim_end_matches('/'));
        joined.parse().expect("the segment is valid")
    }

    /// Returns whether connections are encrypted.
    #[must_use]
    pub fn is_https(&self) -> bool {
        self.parsed.scheme_str() == Some("https")
    }

    /// Returns whether the host is this computer.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        let host = self.host().trim_matches(['[', ']']);
        host.rsplit('.').next() == Some("localhost")
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Returns whether the host is an onion service, whose connections Tor authenticates and
    /// encrypts. A [`Client`] reaches it only through a proxy.
    #[must_use]
    pub fn is_onion(&self) -> bool {
        let top_level = self.host().trim_end_matches('.').rsplit('.').next();
        top_level.is_some_and(|label| label.eq_ignore_ascii_case("onion"))
    }

    fn host(&self) -> &str {
        self.parsed.host().unwrap_or_default()
    }

    /// Removes the parts of this URL that could be keys from a text, which a server may have
    /// echoed.
    #[must_use]
    pub fn redact(&self, text: &str) -> String {
        let parts = self.text.split(['/', '?', '&', '=', ':', '@', '#']);
        let keys = parts.filter(|part| part.len() >= MIN_KEY_BYTES && *part != self.host());
        keys.fold(text.to_owned(), |text, key| text.replace(key, "..."))
    }
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const INVALID: &str = "expected a URL that begins with http:// or https://";

        // As in Foundry, `localhost:8545` needs no scheme.
        if text.starts_with("localhost:") || text.starts_with("127.0.0.1:") {
            return format!("http://{text}").parse();
        }

        let url = Self {
            text: text.to_owned(),
            parsed: Box::new(text.parse().map_err(|_| INVALID)?),
        };

        let has_scheme = matches!(url.parsed.scheme_str(), Some("http" | "https"));
        let authority = url.parsed.authority().ok_or(INVALID)?;
        if !has_scheme || !has_valid_port(authority) || url.host().is_empty() {
            return Err(INVALID);
        }
        Ok(url)
    }
}

/// Returns false for a port that the parser ignores, such as 99999.
fn has_valid_port(authority: &Authority) -> bool {
    authority.port().is_some() || authority.as_str().ends_with(authority.host())
}

impl fmt::Display for Url {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.parsed.scheme_str().unwrap_or_default();
        write!(out, "{scheme}://{}", self.host())?;
        if let Some(port) = self.parsed.port() {
            write!(out, ":{port}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

impl Serialize for Url {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Url {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// A server's reply, with any status.
#[derive(Debug)]
pub struct Response {
    /// The HTTP status, such as 200.
    pub status: u16,
    /// The whole body.
    pub body: Vec<u8>,
    /// The pause that the header `Retry-After` asks for.
    pub retry_after: Option<Duration>,
}

/// A request that got no complete reply.
#[derive(Debug, thiserror::Error)]
#[error("{} {url}{route}: {cause}", if *.may_have_arrived { "no valid reply from" } else { "cannot connect to" })]
pub struct Error {
    url: Url,
    route: &'static str,
    cause: String,
    may_have_arrived: bool,
}

impl Error {
    fn new(url: &Url, error: &ureq::Error) -> Self {
        use ureq::Error::{
            BodyExceedsLimit, ConnectProxyFailed, ConnectionFailed, HostNotFound, InvalidProxyUrl,
            Io,
        };

        let (cause, may_have_arrived) = match error {
            HostNotFound => ("unknown host".into(), false),
            InvalidProxyUrl => (
                "expected an address such as socks5://127.0.0.1:9050".into(),
                false,
            ),
            ConnectionFailed => ("connection failed".into(), false),
            ConnectProxyFailed(_) => ("the proxy refused the connection".into(), false),
            ureq::Error::Timeout(step) => (
                "timeout".into(),
                !matches!(step, Timeout::Resolve | Timeout::Connect),
            ),
            // `Client::read` gives ureq a limit that is one byte higher than the caller's.
            BodyExceedsLimit(limit) => (
                format!("the reply is longer than {} bytes", limit - 1),
                true,
            ),
            Io(error) => match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(cause @ rustls::Error::InvalidCertificate(_)) => (
                    format!("{cause} (SSL_CERT_FILE names the certificates to trust)"),
                    false,
                ),
                Some(rustls::Error::InvalidMessage(_)) => {
                    ("the server does not use HTTPS".into(), true)
                }
                _ if error.kind() == ErrorKind::ConnectionRefused => {
                    (error.kind().to_string(), false)
                }
                // The standard library has no kind for this error.
                _ if error.to_string().contains("failed to lookup") => {
                    ("unknown host".into(), false)
                }
                _ => (error.to_string(), true),
            },
            // The messages of other errors can contain the URL.
            _ => ("the server does not follow the protocol".into(), true),
        };

        let route = match proxy_setting(url) {
            Some(_) => " through the proxy in ALL_PROXY, HTTPS_PROXY or HTTP_PROXY",
            None => "",
        };
        Self {
            url: url.clone(),
            route,
            cause: printable(&cause),
            may_have_arrived,
        }
    }

    /// Returns false if the server has certainly not received the request.
    #[must_use]
    pub fn may_have_arrived(&self) -> bool {
        self.may_have_arrived
    }
}

/// A client that keeps its connections open.
#[derive(Debug, Clone)]
pub struct Client {
    timeout: Duration,
    max_bytes: u64,
    plain: OnceLock<Agent>,
    /// Separate, because loading the certificates takes longer than a request to a local node.
    with_tls: OnceLock<Agent>,
}

impl Client {
    /// Creates a client with limits for the total time of a request and for the size of a reply.
    #[must_use]
    pub fn new(timeout: Duration, max_bytes: u64) -> Self {
        Self {
            timeout,
            max_bytes,
            plain: OnceLock::new(),
            with_tls: OnceLock::new(),
        }
    }

    /// Sends a GET request. Follows redirects only from HTTPS to HTTPS.
    ///
    /// # Errors
    ///
    /// If there is no complete reply within the limits.
    pub fn get(&self, url: &Url) -> Result<Response, Error> {
        let request = self.agent(url).get(&*url.parsed);
        let redirects = if url.is_https() { MAX_REDIRECTS } else { 0 };
        self.read(url, configure(request, url, redirects)?.call())
    }

    /// Sends a POST request with a JSON body. Does not follow redirects.
    ///
    /// # Errors
    ///
    /// If there is no complete reply within the limits.
    pub fn post(&self, url: &Url, json: &[u8]) -> Result<Response, Error> {
        let request = self
            .agent(url)
            .post(&*url.parsed)
            .content_type("application/json");
        let redirects = 0;
        self.read(url, configure(request, url, redirects)?.send(json))
    }

    fn agent(&self, url: &Url) -> &Agent {
        let config = || {
            Agent::config_builder()
                .http_status_as_error(false)
                .timeout_connect(Some(CONNECT_TIMEOUT))
                .timeout_global(Some(self.timeout))
        };

        if url.is_https() {
            self.with_tls
                .get_or_init(|| config().https_only(true).tls_config(tls()).build().into())
        } else if proxy::configured().is_some() {
            // The proxy itself may need TLS.
            self.plain
                .get_or_init(|| config().tls_config(tls()).build().into())
        } else {
            self.plain.get_or_init(|| config().build().into())
        }
    }

    fn read(
        &self,
        url: &Url,
        reply: Result<ureq::http::Response<Body>, ureq::Error>,
    ) -> Result<Response, Error> {
        let (head, body) = reply.map_err(|error| Error::new(url, &error))?.into_parts();
        // ureq also refuses a body of exactly the limit.
        let body = body
            .into_with_config()
            .limit(self.max_bytes.saturating_add(1))
            .read_to_vec()
            .map_err(|error| Error::new(url, &error))?;

        let pause = head.headers.get("retry-after");
        let seconds = pause.and_then(|pause| pause.to_str().ok()?.parse().ok());
        Ok(Response {
            status: head.status.as_u16(),
            body,
            retry_after: seconds.map(Duration::from_secs),
        })
    }
}

fn configure<B>(
    request: RequestBuilder<B>,
    url: &Url,
    redirects: u32,
) -> Result<RequestBuilder<B>, Error> {
    let config = request.config().max_redirects(redirects).proxy(None);

    let config = match proxy_setting(url) {
        Some(address) => {
            let proxy = proxy::parse(&address).map_err(|error| Error::new(url, &error))?;
            config
                .proxy(Some(proxy))
                .timeout_connect(Some(PROXY_CONNECT_TIMEOUT))
        }
        // A DNS server would learn the name, and could answer with any address (RFC 7686).
        None if url.is_onion() => {
            return Err(Error {
                url: url.clone(),
                route: "",
                cause: "an onion service needs Tor: set ALL_PROXY=socks5://127.0.0.1:9050, and keep the host out of NO_PROXY".into(),
                may_have_arrived: false,
            });
        }
        // An exempt host could redirect to one that is not.
        None if proxy::configured().is_some() => config.max_redirects(0),
        None => config,
    };
    Ok(config.build())
}

fn tls() -> TlsConfig {
    let roots = rustls_native_certs::load_native_certs().certs;
    let roots = roots
        .iter()
        .map(|root| Certificate::from_der(root).to_owned());

    #[expect(deprecated, reason = "we do without post-quantum key exchange")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    TlsConfig::builder()
        .root_certs(roots.into())
        .unversioned_rustls_crypto_provider(provider)
        .build()
}

/// Shortens a server's text, and replaces the characters with which it could control a terminal.
#[must_use]
pub fn printable(text: &str) -> String {
    let harmless = |c: char| {
        if c.is_ascii_graphic() || c.is_alphanumeric() {
            c
        } else {
            ' '
        }
    };
    text.trim().chars().take(MAX_SHOWN).map(harmless).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_shows_only_its_origin() {
        let url: Url = "https://me:secret1@node.example:8443/v3/secret2?key=secret3"
            .parse()
            .unwrap();
        assert_eq!(format!("{url:?}"), "https://node.example:8443");
        assert!(!url.redact(&url.text).contains("secret"));
        assert!(
            url.join("quote")
                .text
                .ends_with("/secret2/quote?key=secret3")
        );
    }

    #[test]
    fn invalid_urls_are_refused() {
        for text in [
            "",
            "sepolia",
            "ws://a",
            "http://",
            "http://a:99999",
            "http://a b",
        ] {
            assert!(text.parse::<Url>().is_err(), "{text}");
        }
        assert!("localhost:8545".parse::<Url>().unwrap().is_loopback());
    }
}
