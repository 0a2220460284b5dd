//! The proxy that the environment names. Unlike ureq's own choice, this one fails closed.

use std::env;

use ureq::{Proxy, ProxyProtocol};

use crate::Url;

/// In order of precedence. Each applies to both HTTP and HTTPS, so that no request bypasses it.
const VARIABLES: [&str; 6] = [
    "ALL_PROXY",
    "all_proxy",
    "HTTPS_PROXY",
    "https_proxy",
    "HTTP_PROXY",
    "http_proxy",
];

/// Returns the address of the proxy that connections to this host must use. It may be invalid, and
/// may contain a password. Only loopback and the hosts in `NO_PROXY` are exempt.
#[must_use]
pub fn proxy_setting(url: &Url) -> Option<String> {
    let is_exempt = || Proxy::try_from_env().is_some_and(|proxy| proxy.is_no_proxy(&url.parsed));
    // The system may send `NAME.localhost` to a DNS server.
    let is_local = url.is_loopback() && !url.host().ends_with(".localhost");
    configured().filter(|_| !is_local && !is_exempt())
}

pub(crate) fn configured() -> Option<String> {
    let mut values = VARIABLES.iter().filter_map(env::var_os);
    let value = values.find(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// Parses a proxy's address. The proxy always resolves host names, because a local DNS query would
/// reveal the server.
pub(crate) fn parse(address: &str) -> Result<Proxy, ureq::Error> {
    let proxy = Proxy::new(address)?;
    let authority = proxy
        .uri()
        .authority()
        .ok_or(ureq::Error::InvalidProxyUrl)?;
    if !crate::has_valid_port(authority) {
        return Err(ureq::Error::InvalidProxyUrl);
    }

    match proxy.protocol() {
        ProxyProtocol::Socks4 => Proxy::new(&format!("socks4a://{authority}")),
        ProxyProtocol::Socks5 => Proxy::new(&format!("socks5h://{authority}")),
        _ => Ok(proxy),
    }
}
