//! The address of a cluster.

use std::fmt;
use std::str::FromStr;

/// The namespace that is used if the address does not name one.
const DEFAULT_NAMESPACE: &str = "default";
/// Maximum length of a namespace in bytes. Each key in the cluster contains the namespace, and TiKV
/// limits the length of keys.
const MAX_NAMESPACE_BYTES: usize = 128;

/// The address of a cluster, `tikv://HOST:PORT[,HOST:PORT...][/NAMESPACE]`: nodes that serve as the
/// placement driver, and a namespace of keys. Applications with different namespaces do not see
/// each other's data.
///
/// For TLS, append `?ca=FILE&cert=FILE&key=FILE`: the PEM files with the certificate of the
/// cluster's CA, the client's certificate, and its key. They are read again for each new
/// connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    nodes: Vec<String>,
    namespace: String,
    pub(crate) tls: Option<Box<TlsFiles>>,
}

/// The paths of the files for mutual TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    pub(crate) ca: String,
    pub(crate) cert: String,
    pub(crate) key: String,
}

impl TlsFiles {
    fn parse(query: &str) -> Result<Box<Self>, AddressError> {
        let parts: Vec<_> = query.split('&').collect();
        let path = |name| {
            let path = parts.iter().find_map(|part| part.strip_prefix(name));
            let path = path.filter(|path| !path.is_empty() && parts.len() == 3);
            path.map(str::to_owned).ok_or(AddressError::Tls)
        };
        Ok(Box::new(Self {
            ca: path("ca=")?,
            cert: path("cert=")?,
            key: path("key=")?,
        }))
    }
}

/// The reason why a text is not an address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The text does not begin with [`Address::SCHEME`].
    #[error("`{0}` is not the address of a cluster, such as tikv://127.0.0.1:2379")]
    Scheme(String),
    /// A node is not written as HOST:PORT.
    #[error("`{0}` is not an address of the form HOST:PORT, such as 127.0.0.1:2379")]
    Node(String),
    /// A node is listed twice.
    #[error("node {0} is listed twice")]
    Twice(String),
    /// The namespace has a forbidden character or an empty part, or is too long.
    #[error(
        "`{0}` is not a valid namespace: expected names of letters, digits, `.`, `_` and `-`, separated by `/`, with at most {MAX_NAMESPACE_BYTES} bytes in all"
    )]
    Namespace(String),
    /// The text after `?` does not name the three files for TLS.
    #[error("expected ?ca=FILE&cert=FILE&key=FILE; in a shell, put the address in quotes")]
    Tls,
}

impl Address {
    /// The beginning of every address.
    pub const SCHEME: &'static str = "tikv://";

    /// Returns HOST:PORT of each node, in the order given.
    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    /// Returns the namespace.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }
}

fn node(text: &str) -> Result<String, AddressError> {
    let wrong = || AddressError::Node(text.to_owned());
    let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;

    let is_bracketed = host.starts_with('[') && host.ends_with(']') && host.len() > 2;
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    let is_host = if is_bracketed {
        host[1..host.len() - 1]
            .bytes()
            .all(|byte| is_name(byte) || byte == b':')
    } else {
        !host.is_empty() && host.bytes().all(is_name)
    };
    let is_port = port.bytes().all(|byte| byte.is_ascii_digit())
        && port.parse::<u16>().is_ok_and(|port| port > 0);

    if is_host && is_port {
        Ok(text.to_owned())
    } else {
        Err(wrong())
    }
}

fn namespace(text: &str) -> Result<String, AddressError> {
    let is_part = |part: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        !part.is_empty() && part.bytes().all(is_allowed)
    };
    if text.len() <= MAX_NAMESPACE_BYTES && text.split('/').all(is_part) {
        Ok(text.to_owned())
    } else {
        Err(AddressError::Namespace(text.to_owned()))
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let rest = text
            .strip_prefix(Self::SCHEME)
            .ok_or_else(|| AddressError::Scheme(text.to_owned()))?;
        let (rest, tls) = match rest.split_once('?') {
            Some((rest, query)) => (rest, Some(TlsFiles::parse(query)?)),
            None => (rest, None),
        };
        let (nodes_text, name) = rest.split_once('/').unwrap_or((rest, DEFAULT_NAMESPACE));

        let mut nodes = Vec::new();
        for text in nodes_text.split(',') {
            let node = node(text)?;
            if nodes.contains(&node) {
                return Err(AddressError::Twice(node));
            }
            nodes.push(node);
        }

        let namespace = namespace(name)?;
        Ok(Self {
            nodes,
            namespace,
            tls,
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.nodes.join(",");
        write!(f, "{}{nodes}/{}", Self::SCHEME, self.namespace)?;
        match self.tls.as_deref() {
            Some(TlsFiles { ca, cert, key }) => write!(f, "?ca={ca}&cert={cert}&key={key}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Address, AddressError> {
        text.parse()
    }

    #[test]
    fn address_is_parsed_into_nodes_and_a_namespace() {
        let address = parse("tikv://127.0.0.1:2379,[::1]:2380,node-3.example:2381/notes/mine");
        let address = address.unwrap();
        let nodes = ["127.0.0.1:2379", "[::1]:2380", "node-3.example:2381"];
        assert_eq!(address.nodes(), nodes);
        assert_eq!(address.namespace(), "notes/mine");
        assert_eq!(parse(&address.to_string()).unwrap(), address);
        let plain = parse("tikv://localhost:2379").unwrap();
        assert_eq!(plain.namespace(), "default");
    }

    #[test]
    fn tls_needs_all_three_files() {
        let address = parse("tikv://a:1?key=/k&ca=/a&cert=c").unwrap();
        assert_eq!(
            address.to_string(),
            "tikv://a:1/default?ca=/a&cert=c&key=/k"
        );
        for query in ["", "ca=a", "ca=a&cert=c&key=", "ca=a&cert=c&key=k&x=y"] {
            assert_eq!(
                parse(&format!("tikv://a:1?{query}")),
                Err(AddressError::Tls)
            );
        }
    }

    #[test]
    fn error_says_which_part_of_an_address_is_invalid() {
        let scheme = |text: &str| Err(AddressError::Scheme(text.into()));
        let node = |text: &str| Err(AddressError::Node(text.into()));
        let space = |text: &str| Err(AddressError::Namespace(text.into()));
        assert_eq!(parse("127.0.0.1:2379"), scheme("127.0.0.1:2379"));
        assert_eq!(parse("TIKV://a:1"), scheme("TIKV://a:1"));
        assert_eq!(parse("tikv://"), node(""));
        assert_eq!(parse("tikv://host"), node("host"));
        assert_eq!(parse("tikv://host:"), node("host:"));
        assert_eq!(parse("tikv://host:0"), node("host:0"));
        assert_eq!(parse("tikv://host:65536"), node("host:65536"));
        assert_eq!(parse("tikv://host:+1"), node("host:+1"));
        assert_eq!(parse("tikv://::1:2379"), node("::1:2379"));
        assert_eq!(parse("tikv://[]:2379"), node("[]:2379"));
        assert_eq!(parse("tikv://user@host:1"), node("user@host:1"));
        assert_eq!(parse("tikv://a:1,,b:2"), node(""));
        assert_eq!(
            parse("tikv://a:1,b:2,a:1"),
            Err(AddressError::Twice("a:1".into()))
        );
        assert_eq!(parse("tikv://a:1/"), space(""));
        assert_eq!(parse("tikv://a:1//b"), space("/b"));
        assert_eq!(parse("tikv://a:1/a b"), space("a b"));
        let long = "x".repeat(129);
        assert_eq!(parse(&format!("tikv://a:1/{long}")), space(&long));
        assert_eq!(parse("tikv://a:1/b/"), space("b/"));
    }
}
