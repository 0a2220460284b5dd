//! Recognises HTTP requests that a web page has caused. Any page can make the browser send requests to a port on the user's machine.

use std::net::{IpAddr, SocketAddr};

/// The body of the reply to a request for which [`is_from_web_page`] is true.
pub const WEB_PAGE_REFUSAL: &str = "requests of web pages are refused: enter the URL directly, with an IP address or localhost as the host\n";

/// Returns true if a web page may have caused an HTTP request. A URL that the user enters in the browser does not count.
///
/// `header` returns the value of a header by its name in lower case. If `is_loopback` is true, the header `Host` must also be an IP address
/// or `localhost`, because the owner of any other name can let it point to this machine (DNS rebinding).
pub fn is_from_web_page<'a>(header: impl Fn(&str) -> Option<&'a [u8]>, is_loopback: bool) -> bool {
    header("origin").is_some()
        || header("referer").is_some()
        || header("sec-fetch-site").is_some_and(|site| site != b"none")
        || is_loopback
            && header("host").is_some_and(|host| !str::from_utf8(host).is_ok_and(is_fixed_host))
}

fn is_fixed_host(host: &str) -> bool {
    let name = host.split_once(':').map_or(host, |(name, _port)| name);
    name.eq_ignore_ascii_case("localhost")
        || host.parse::<SocketAddr>().is_ok()
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}
