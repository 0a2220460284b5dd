//! The command line and the configuration file of `redis-server`.
//!
//! Each directive in [`table`] is translated into options, logged as needless, or refused. As in
//! Redis, its last occurrence counts, and the command line comes after the files. Directives such
//! as `port` and `dir` are merely other names for our options.

mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;
use std::fmt::Display;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use command_line::ConfigLine;
use command_line::secrets::{MAX_BYTES, Secret};
use resp_server::{Address, ClientOptions};

use super::config::{Args, DEFAULT_LOG_LEVEL};
use table::{LISTS, Treatment, treatment};

/// The default port with a configuration file as the first argument.
const REDIS_PORT: u16 = 6379;
const DATABASES: u64 = 16;
/// The directives whose value is a password.
const PASSWORDS: [&str; 3] = ["requirepass", "masterauth", "primaryauth"];

/// Parses the arguments of `kvs-server`, which may be those of `redis-server`. The first one is the
/// program's name. Exits like [`command_line::parse`] if one of our own options is invalid.
///
/// # Errors
/// A message for the user if a directive of Redis is invalid, or cannot be honoured.
pub fn parse_args(arguments: Vec<OsString>) -> Result<Args, String> {
    let CommandLine {
        files,
        options,
        directives: given,
    } = CommandLine::split(arguments);

    let mut directives = Vec::new();
    let mut args: Args = command_line::parse_with_files(options, &files, |line| {
        let is_directive = treatment(&line.name).is_some();
        if is_directive {
            directives.push(Directive::from_line(line));
        }
        !is_directive
    });

    let mut directives: Vec<_> = Result::from_iter(directives)?;
    directives.extend(given);
    for directive in &directives {
        if let Some(Treatment::Needless(_)) = treatment(&directive.name) {
            directive.check_count()?;
        }
    }

    let default_port = (!files.is_empty()).then_some(REDIS_PORT);
    Directives::new(directives).apply(&mut args, default_port)?;
    Ok(args)
}

/// A command line, divided into its three kinds of arguments.
#[derive(Default)]
struct CommandLine {
    /// The configuration files before the first option.
    files: Vec<PathBuf>,
    /// The program's name, and the arguments for [`Args`].
    options: Vec<OsString>,
    directives: Vec<Directive>,
}

impl CommandLine {
    fn split(arguments: Vec<OsString>) -> Self {
        let mut line = Self::default();
        let mut arguments = VecDeque::from(arguments);
        line.options.extend(arguments.pop_front());

        let is_file = |word: &OsString| !is_option(word) && word != "completions" && word != "help";
        while let Some(file) = arguments.pop_front_if(|word| is_file(word)) {
            line.files.push(file.into());
        }

        while let Some(argument) = arguments.pop_front() {
            if let Some(words) = joined_words(&argument) {
                words
                    .into_iter()
                    .rev()
                    .for_each(|word| arguments.push_front(word));
                continue;
            }
            let Some(mut directive) = Directive::from_argument(&argument) else {
                line.options.push(argument);
                continue;
            };

            // A password may look like an option.
            if PASSWORDS.contains(&&directive.name[..]) && directive.values.is_empty() {
                let password = arguments.pop_front().map(OsString::into_encoded_bytes);
                directive.values.extend(password);
            }
            while let Some(value) = arguments.pop_front_if(|word| !is_option(word)) {
                directive.values.push(value.into_encoded_bytes());
            }
            line.directives.push(directive);
        }
        line
    }
}

/// Returns true for `--name` and `-p`, but not for values such as `-1` and `-::1`.
fn is_option(word: &OsString) -> bool {
    matches!(
        word.as_encoded_bytes(),
        [b'-', b'-' | b'a'..=b'z' | b'A'..=b'Z', ..]
    )
}

/// Splits an argument such as `--save 60 1`, which Redis reads like a line of its file. Returns
/// `None` for any other argument.
fn joined_words(argument: &OsString) -> Option<Vec<OsString>> {
    let bytes = argument.as_encoded_bytes();
    let separator = bytes.iter().find(|byte| b" =".contains(byte));
    if !bytes.starts_with(b"--") || separator != Some(&b' ') {
        return None;
    }

    let words = resp::split_words(bytes)?;
    let words = words.iter().map(|word| OsString::from_vec(word.to_vec()));
    Some(words.collect())
}

/// A directive of Redis. Messages never quote its values, which may be secret.
struct Directive {
    /// The name, in lower case.
    name: String,
    values: Vec<Vec<u8>>,
    /// The beginning of an error message about it.
    label: String,
}

impl Directive {
    fn from_line(line: &ConfigLine) -> Result<Self, String> {
        let label = format!("{}: {}", line.place, line.name);
        let words = resp::split_words(line.value.as_bytes())
            .ok_or_else(|| format!("{label}: a quote is not closed"))?;
        Ok(Self {
            name: line.name.clone(),
            values: words.iter().map(|word| word.to_vec()).collect(),
            label,
        })
    }

    /// Reads `--name` or `--name=value`. Returns `None` for any other argument.
    fn from_argument(argument: &OsString) -> Option<Self> {
        let mut parts = argument.to_str()?.strip_prefix("--")?.splitn(2, '=');
        let name = parts.next()?.to_ascii_lowercase();
        treatment(&name)?;

        Some(Self {
            label: format!("--{name}"),
            name,
            values: parts.map(Vec::from).collect(),
        })
    }

    /// Fails if a needless directive has swallowed other words, such as a password or a file.
    fn check_count(&self) -> Result<(), String> {
        let is_valid = match &self.name[..] {
            "save" => self
                .text()
                .split_whitespace()
                .all(|it| it.parse::<u64>().is_ok()),
            name => self.values.len() == 1 || LISTS.contains(&name),
        };
        let advice = "wrong number of values; a configuration file must come before all options";
        is_valid.then_some(()).ok_or_else(|| self.error(advice))
    }

    fn error(&self, why: impl Display) -> String {
        format!("{}: {why}", self.label)
    }

    /// Returns all values, separated by spaces.
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.values.join(&b' ')).into_owned()
    }

    /// Returns what `choices` pair with the value, ignoring case.
    fn choose<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T, String> {
        let text = self.text();
        let chosen = choices
            .iter()
            .find(|(name, _)| text.eq_ignore_ascii_case(name));
        chosen.map(|&(_, choice)| choice).ok_or_else(|| {
            let names = Vec::from_iter(choices.iter().map(|&(name, _)| name));
            self.error(format!("expected one of {}", names.join(", ")))
        })
    }

    fn number(&self) -> Result<u64, String> {
        resp_server::parse_size(&self.text()).map_err(|_| self.error("expected a number"))
    }
}

/// The last directive of each name.
struct Directives(BTreeMap<String, Directive>);

impl Directives {
    fn new(all: Vec<Directive>) -> Self {
        Self(all.into_iter().map(|it| (it.name.clone(), it)).collect())
    }

    /// Returns the directive `name`, unless it is missing or empty.
    fn get(&self, name: &str) -> Option<&Directive> {
        self.0.get(name).filter(|it| !it.text().is_empty())
    }

    fn apply(&self, args: &mut Args, default_port: Option<u16>) -> Result<(), String> {
        args.notes = self.check()?;

        self.set_password(args)?;
        self.set_tls(&mut args.clients)?;
        self.set_addresses(args, default_port)?;

        // Redis ignores the protected mode if there is a password.
        if let Some(mode) = self.get("protected-mode")
            && !mode.choose(&[("yes", true), ("no", false)])?
            && !args.clients.authenticates_clients()
        {
            args.clients.without_password = true;
        }

        if let Some(level) = self.get("loglevel") {
            let level = level.choose(&[
                ("debug", "debug"),
                ("verbose", "info"),
                ("notice", "info"),
                ("warning", "warn"),
                ("nothing", "off"),
            ])?;
            if args.log_level == DEFAULT_LOG_LEVEL {
                level.clone_into(&mut args.log_level);
            }
        }

        if let Some(limit) = self.get("proto-max-bulk-len") {
            if limit.number()? > args.max_value_bytes {
                return Err(
                    limit.error("it cannot exceed --max-value-bytes, which is at most 512mb")
                );
            }
            args.max_value_bytes = limit.number()?;
        }

        match self.get("databases") {
            Some(count) if count.number()? > DATABASES => Err(count.error(format!(
                "the server has {DATABASES} databases: use prefixes for keys, or a second server"
            ))),
            _ => Ok(()),
        }
    }

    /// Refuses the directives that cannot be honoured. Returns a line of the log for each kind of
    /// needless ones.
    fn check(&self) -> Result<Vec<String>, String> {
        let mut needless = BTreeMap::<_, Vec<_>>::new();
        for (name, directive) in &self.0 {
            match treatment(name) {
                Some(Treatment::Needless(reason)) => needless.entry(reason).or_default().push(name),
                Some(Treatment::Only(values, advice))
                    if !values.contains(&&directive.text().to_ascii_lowercase()[..]) =>
                {
                    return Err(directive.error(format!("this is not supported: {advice}")));
                }
                _ => {}
            }
        }

        let notes = needless.into_iter().map(|(reason, names)| {
            let names = Vec::from_iter(names.into_iter().map(String::as_str)).join(", ");
            format!("these directives of Redis are needless, because {reason}: {names}")
        });
        Ok(notes.collect())
    }

    fn set_password(&self, args: &mut Args) -> Result<(), String> {
        let Some(directive) = self.0.get("requirepass") else {
            return Ok(());
        };
        let password = match &directive.values[..] {
            [password] if password.is_empty() => return Ok(()),
            [password] => password,
            _ => return Err(directive.error("expected one password; quote it if it has spaces")),
        };
        if args.clients.password_file.is_some() {
            return Err(directive.error("it cannot be used with --password-file: remove one"));
        }

        let too_long = || directive.error(format!("it is longer than {MAX_BYTES} bytes"));
        args.clients.password = Some(Secret::new(password).ok_or_else(too_long)?);
        Ok(())
    }

    /// Redis can serve TLS and plaintext on two ports. We serve one of them on all TCP addresses.
    fn set_tls(&self, clients: &mut ClientOptions) -> Result<(), String> {
        let tls_port = self.get("tls-port");
        let has_certificate = clients.client_tls_cert.is_some();
        match tls_port {
            Some(directive) if directive.text() == "0" && has_certificate => {
                return Err(directive.error("a certificate turns TLS on: remove tls-cert-file too"));
            }
            Some(directive) if directive.text() != "0" => {
                let port = directive.text().parse();
                let port = port.map_err(|_| directive.error("expected a port"))?;
                if clients.port != Some(0) {
                    return Err(directive.error("all TCP addresses then use TLS, so set `port 0`"));
                }
                if !has_certificate {
                    return Err(directive.error("set tls-cert-file and tls-key-file too"));
                }
                clients.port = Some(port);
            }
            _ => {}
        }

        // As in Redis, clients need certificates by default. --client-tls-ca always requires them.
        let authentication = self.get("tls-auth-clients");
        let choices = [("yes", true), ("no", false), ("optional", false)];
        let is_required = authentication.map_or(Ok(true), |it| it.choose(&choices))?;
        if !is_required || clients.client_tls_ca.is_some() {
            return Ok(());
        }

        clients.client_tls_ca = self.get("tls-ca-cert-file").map(|it| it.text().into());
        match authentication.or(tls_port) {
            Some(directive) if has_certificate && clients.client_tls_ca.is_none() => {
                Err(directive.error("set tls-ca-cert-file, or `tls-auth-clients no`"))
            }
            _ => Ok(()),
        }
    }

    fn set_addresses(&self, args: &mut Args, default_port: Option<u16>) -> Result<(), String> {
        let clients = &mut args.clients;
        let socket = self.get("unixsocket");
        let bind = self.0.get("bind");

        // Without a file of Redis, port 0 asks for a free port.
        if default_port.is_some() && clients.port == Some(0) && socket.is_none() {
            return Err("`port 0` turns TCP off: set unixsocket or tls-port too".to_owned());
        }

        if !clients.addr.is_empty() {
            if bind.is_some() {
                let note = "the directive `bind` is needless, because --addr replaces it";
                args.notes.push(note.to_owned());
            }
        } else if socket.is_none() || clients.port != Some(0) {
            let default = ClientOptions::default().addr[0].with_port(default_port);
            clients.addr = match bind {
                Some(bind) => bound_addresses(bind, default.tcp().map_or(0, |addr| addr.port()))?,
                None => vec![default],
            };
        }

        clients
            .addr
            .extend(socket.map(|socket| Address::Unix(socket.text().into())));
        match bind {
            Some(bind) if clients.addr.is_empty() => Err(bind.error("no address is available")),
            _ => Ok(()),
        }
    }
}

/// Returns the addresses of the directive `bind`. An address with a leading `-` is optional.
fn bound_addresses(bind: &Directive, port: u16) -> Result<Vec<Address>, String> {
    let mut addresses = Vec::new();
    for word in bind.text().split_whitespace() {
        let host = word.strip_prefix('-').unwrap_or(word);
        let addr = match host {
            "*" => Ok((Ipv4Addr::UNSPECIFIED, port).into()),
            "::*" => Ok((Ipv6Addr::UNSPECIFIED, port).into()),
            _ if host.contains(':') => command_line::address(&format!("[{host}]:{port}")),
            _ => command_line::address(&format!("{host}:{port}")),
        };

        let is_available = |addr: &SocketAddr| UdpSocket::bind((addr.ip(), 0)).is_ok();
        if host == word || addr.as_ref().is_ok_and(is_available) {
            addresses.push(Address::Tcp(addr.map_err(|why| bind.error(why))?));
        }
    }
    Ok(addresses)
}
