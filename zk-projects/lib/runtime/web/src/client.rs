//! Requests to a server that may be hostile, such as a relayer.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use hyper::StatusCode;

/// Time for a whole request.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The address of a server: HTTPS, or HTTP on this machine or to an onion service. It is printed
/// without its path, which may contain a secret.
#[derive(Debug, Clone)]
pub struct Url(http_client::Url);

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// There was no connection, so the server has not seen the request.
    #[error("{0}")]
    Unreachable(String),
    /// The server replied with an error.
    #[error("the server replied with status {}: \"{text}\"", status.as_u16())]
    Refused {
        /// A status other than 2xx.
        status: StatusCode,
        /// The start of the reply, without control characters.
        text: String,
    },
    /// The reply is missing, incomplete or too large. The server may have handled the request.
    #[error("{0}")]
    NoReply(String),
}

impl From<http_client::Error> for ClientError {
    fn from(error: http_client::Error) -> Self {
        if error.may_have_arrived() {
            Self::NoReply(error.to_string())
        } else {
            Self::Unreachable(error.to_string())
        }
    }
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        const FORM: &str = "expected a URL, such as https://example.com or http://127.0.0.1:8004";
        let url: http_client::Url = text.parse().map_err(|_| FORM)?;

        // Only browsers are sure to resolve NAME.localhost. Our services also answer without NAME.
        if let Some((name, rest)) = text.split_once(".localhost:")
            && name
                .strip_prefix("http://")
                .is_some_and(|name| !name.contains(['/', '@', '?']))
        {
            return format!("http://localhost:{rest}").parse();
        }

        if url.is_https() || url.is_loopback() || url.is_onion() {
            Ok(Self(url))
        } else {
            Err("a server on another machine needs https://")
        }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

impl Url {
    /// Appends `name` to the path.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        Self(self.0.join(name))
    }

    /// Downloads at most `max_bytes`.
    ///
    /// # Errors
    ///
    /// [`ClientError`].
    pub fn get(&self, max_bytes: usize) -> Result<Vec<u8>, ClientError> {
        body(http_client::Client::new(TIMEOUT, max_bytes as u64).get(&self.0)?)
    }

    /// Posts a JSON document once, and returns a reply of at most `max_bytes`.
    ///
    /// # Errors
    ///
    /// [`ClientError`].
    pub fn post(&self, json: impl AsRef<[u8]>, max_bytes: usize) -> Result<Vec<u8>, ClientError> {
        body(http_client::Client::new(TIMEOUT, max_bytes as u64).post(&self.0, json.as_ref())?)
    }
}

fn body(response: http_client::Response) -> Result<Vec<u8>, ClientError> {
    let status = StatusCode::from_u16(response.status).unwrap_or(StatusCode::BAD_GATEWAY);
    if status.is_success() {
        return Ok(response.body);
    }

    let text = http_client::printable(String::from_utf8_lossy(&response.body).trim());
    Err(ClientError::Refused { status, text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_local_site_needs_no_dns() {
        let url: Url = "http://vote.localhost:8006/".parse().unwrap();
        assert_eq!(url.to_string(), "http://localhost:8006");
    }

    #[test]
    fn only_loopback_and_onion_services_need_no_https() {
        for (text, is_valid) in [
            ("https://example.com/key", true),
            ("http://127.0.0.1:8004", true),
            ("http://[::1]:8004", true),
            ("http://vote.localhost:8004", true),
            ("http://localhost.example.com", false),
            ("http://abc.onion:8004", true),
            ("http://abc.onion.example.com", false),
            ("http://abc.onion@example.com", false),
            ("ftp://localhost", false),
        ] {
            assert_eq!(text.parse::<Url>().is_ok(), is_valid, "{text}");
        }
    }
}
