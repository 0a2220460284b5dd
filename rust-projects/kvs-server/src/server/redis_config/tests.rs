use clap::CommandFactory;

use super::*;

/// Parses a command line whose arguments are separated by spaces. `CONF` stands for a file with
/// the text `conf`, `''` for an empty argument, and `+` for a space within an argument.
fn parse(conf: &str, line: &str) -> Result<Args, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, conf).unwrap();

    let words = line.split_whitespace().map(|word| match word {
        "CONF" => file.path().into(),
        "''" => OsString::new(),
        _ => word.replace('+', " ").into(),
    });
    parse_args(["kvs-server".into()].into_iter().chain(words).collect())
}

#[test]
fn table_hides_none_of_our_options() {
    for option in Args::command().get_arguments() {
        let aliases = option.get_all_aliases().unwrap_or_default();
        for name in aliases.into_iter().chain(option.get_long()) {
            assert_eq!(treatment(name), None, "{name}");
        }
    }
}

#[test]
fn addresses_follow_the_last_directives() {
    const TLS: &str = "tls-cert-file c\ntls-key-file k\ntls-auth-clients no";
    for (conf, line, expected) in [
        ("", "", "127.0.0.1:4000"),
        ("", "--save 60 1 -p 7", "127.0.0.1:7"),
        ("", "CONF", "127.0.0.1:6379"),
        ("", "--port 1 --port+2", "127.0.0.1:2"),
        ("port 1\nPORT 2", "CONF", "127.0.0.1:2"),
        ("bind *", "--config CONF", "0.0.0.0:4000"),
        (
            "bind *\nport 1",
            "CONF --bind 10.0.0.1 --port 2",
            "10.0.0.1:2",
        ),
        ("bind *", "CONF --addr 127.0.0.1:4000", "127.0.0.1:4000"),
        ("bind ::1 -192.0.2.1", "CONF", "[::1]:6379"),
        ("unixsocket s", "CONF", "127.0.0.1:6379 s"),
        ("unixsocket s\nport 0", "CONF", "s"),
        (
            TLS,
            "CONF --port 0 --tls-port 9 --unixsocket s",
            "127.0.0.1:9 s",
        ),
    ] {
        let clients = parse(conf, line).unwrap().clients;
        let addresses = clients.addr.iter();
        let shown = addresses.map(|address| address.with_port(clients.port).to_string());
        assert_eq!(Vec::from_iter(shown).join(" "), expected, "{conf} {line}");
    }
}

#[test]
fn password_is_read_as_redis_reads_it() {
    for (conf, line, expected) in [
        ("", "--requirepass --save --appendonly yes", Some("--save")),
        ("", "--requirepass=a=b", Some("a=b")),
        ("requirepass \"a b\\x21\"", "CONF", Some("a b!")),
        ("", "--appendonly+yes+--requirepass+\"a+b\"", Some("a b")),
        ("", "--requirepass --a+b", Some("--a b")),
        ("", "--masterauth --a", None),
        ("requirepass =a#", "CONF", Some("=a#")),
        ("requirepass a", "CONF --requirepass ''", None),
    ] {
        let password = parse(conf, line).unwrap().clients.password;
        let found = password.as_ref().map(Secret::as_bytes);
        assert_eq!(found, expected.map(str::as_bytes), "{conf} {line}");
    }
}

#[test]
fn only_protected_mode_no_allows_clients_without_a_password() {
    for (line, expected) in [
        ("--bind 0.0.0.0", false),
        ("--protected-mode yes", false),
        ("--protected-mode NO", true),
        ("--protected-mode no --requirepass a", false),
    ] {
        let clients = parse("", line).unwrap().clients;
        assert_eq!(clients.without_password, expected, "{line}");
    }
}

#[test]
fn directive_that_cannot_be_honoured_names_the_alternative() {
    for (line, advice) in [
        ("--replicaof s3cret 6379", "kvs-node"),
        ("--cluster-enabled yes", "--emulate-cluster"),
        ("--user default on >s3cret", "ACL SETUSER"),
        ("--rename-command FLUSHALL s3cret", "-flushall"),
        ("--daemonize yes", "systemd"),
        ("--databases 17", "prefixes"),
        ("--requirepass", "one password"),
        ("--requirepass s3cret s3cret", "one password"),
        ("--requirepass s3cret --password-file f", "remove one"),
        ("--tls-port 1", "port 0"),
        ("--tls-port 1 --port 0", "tls-cert-file"),
        (
            "--tls-port 1 --port 0 --tls-cert-file c",
            "tls-ca-cert-file",
        ),
        ("--tls-protocols TLSv1.3", "1.2 and 1.3"),
        ("--tls-port 0 --tls-cert-file c", "remove tls-cert-file"),
        ("--loglevel loud", "notice"),
        ("--save 60 1 s3cret.conf --save 1 1", "before all options"),
        ("--appendonly yes requirepass s3cret", "number of values"),
        ("CONF --port 0", "unixsocket"),
    ] {
        let error = parse("", line).unwrap_err();
        assert!(error.contains(advice), "{line}: {error}");
        assert!(!error.contains("s3cret"), "{error}");
    }

    parse("daemonize yes", "CONF --daemonize no").unwrap();
}

#[test]
fn tls_auth_clients_decides_only_about_the_ca_of_redis() {
    let conf = "port 0\ntls-port 1\ntls-cert-file c\ntls-key-file k\ntls-ca-cert-file theirs";
    for (line, expected) in [
        ("CONF", Some("theirs")),
        ("CONF --tls-auth-clients no", None),
        (
            "CONF --tls-auth-clients no --client-tls-ca ours",
            Some("ours"),
        ),
        ("CONF --client-tls-ca ours", Some("ours")),
    ] {
        let clients = parse(conf, line).unwrap().clients;
        assert_eq!(clients.client_tls_ca, expected.map(PathBuf::from), "{line}");
    }
}
