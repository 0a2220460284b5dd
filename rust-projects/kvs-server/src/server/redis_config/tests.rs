use std::path::PathBuf;

use command_line::secrets::Secret;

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
        ("port 1", "CONF --addr 127.0.0.1:2", "127.0.0.1:2"),
        (
            "port 0\nunixsocket s",
            "CONF --addr 127.0.0.1:2",
            "127.0.0.1:2",
        ),
        ("addr 127.0.0.1:2", "CONF --port 1", "127.0.0.1:1"),
        ("addr 127.0.0.1:2\nport 1", "CONF", "127.0.0.1:1"),
        ("addr 0.0.0.0:2,./a", "CONF --bind ::1", "[::1]:2 ./a"),
        (
            "addr 127.0.0.1:2,./a",
            "CONF --unixsocket s",
            "127.0.0.1:2 s",
        ),
        ("port 1", "--port 2 --include CONF", "127.0.0.1:2"),
        (
            &format!("{TLS}\nport 0\ntls-port 1"),
            "CONF --addr 127.0.0.1:2",
            "127.0.0.1:2",
        ),
        (
            &format!("{TLS}\nport 0\ntls-port 1"),
            "CONF --port 2",
            "127.0.0.1:2",
        ),
        (
            &format!("{TLS}\nport 1"),
            "CONF --tls-port 2",
            "127.0.0.1:2",
        ),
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
        ("--user app on >s3cret (~a +get)", "Selectors"),
        ("--user app on >s3cret db=1", "databases"),
        ("--user app on >my s3cret", "rule 3"),
        ("--user app on >s3cret -flushal", "Unknown command"),
        ("--user app on --user app off", "same user"),
        ("--user app on --store tikv://127.0.0.1:1/a", "ACL SETUSER"),
        ("--aclfile missing.acl", "missing.acl"),
        ("--rename-command FLUSHAL ''", "no such command"),
        ("--tls-key-file-pass --s3cret", "decrypt"),
        ("--tls-groups prime256v1", "P-256"),
        ("--tls-ciphers HIGH:!AES128", "ECDHE-RSA-AES256-GCM-SHA384"),
        ("--preload-file rdb:/a", "kvs-admin copy"),
        ("--import-mode yes", "expire"),
        ("--requirepas s3cret", "did you mean `--requirepass`"),
        ("--requirepass:s3cret", "unknown option"),
        ("--tls-client-ca ca.crt", "did you mean `--client-tls-ca`"),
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
        ("--tls-protocols TLSv1.1", "TLSv1.3 or both"),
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

#[test]
fn all_errors_are_reported_at_once() {
    let conf = "repl-timeouts 1\nreplicaof a 1\ns3cret\nmaxmemory lots\ndatabases 99\nuser a b";
    let line = "CONF --replicas 3 --enable-all --maxmemory-policy allkeys-lfu";
    let error = parse(conf, line).unwrap_err();
    for part in [
        "line 1: unknown option `repl-timeouts`",
        "line 2: replicaof",
        "line 3: unknown option",
        "line 4: invalid value 'lots'",
        "line 5: databases",
        "line 6: user",
        "`--replicas`",
        "`--enable-all`",
        "allkeys-lfu",
        "9 errors",
    ] {
        assert!(error.contains(part), "no {part} in {error}");
    }
    assert!(!error.contains("s3cret"), "{error}");
}

#[test]
fn table_has_each_name_once() {
    let names = table::TABLE.iter().flat_map(|(names, _)| names.split(' '));
    let mut seen = std::collections::BTreeSet::new();
    for name in names {
        assert!(seen.insert(name) && !name.contains('*'), "{name}");
    }
}

#[test]
fn only_the_option_sync_turns_off_the_sync() {
    use crate::server::Sync;
    for (conf, line, expected) in [
        ("appendonly yes\nappendfsync no", "CONF", Sync::Always),
        ("", "--appendfsync everysec", Sync::Always),
        ("sync NEVER", "CONF --appendfsync always", Sync::Never),
    ] {
        assert_eq!(parse(conf, line).unwrap().sync, expected, "{conf} {line}");
    }
}

#[test]
fn names_and_keywords_may_be_in_upper_case() {
    let conf = "MAXMEMORY-POLICY VOLATILE-LRU\nemulate-cluster YES\nsupervised SYSTEMD";
    let clients = parse(conf, "CONF --MAXMEMORY 1GB").unwrap().clients;
    assert_eq!(clients.max_memory_policy.name(), "volatile-lru");
    assert_eq!(
        (clients.emulate_cluster, clients.max_memory),
        (true, 1 << 30)
    );
}

#[test]
fn command_line_beats_an_overlapping_setting_in_a_file() {
    let args = |conf, line| parse(conf, &format!("CONF {line}")).unwrap();

    assert_eq!(args("loglevel debug", "--log-level info").log_level, "info");
    assert_eq!(
        args("log-level debug", "--loglevel warning").log_level,
        "warn"
    );
    assert_eq!(
        args("proto-max-bulk-len 9", "--max-value-bytes 5").max_value_bytes,
        5
    );
    assert_eq!(
        args("max-value-bytes 5", "--proto-max-bulk-len 9").max_value_bytes,
        9
    );

    for line in [
        "--protected-mode yes",
        "--requirepass a",
        "--password-file f",
    ] {
        assert!(!args("without-password yes", line).clients.without_password);
    }
    let clients = args("tls-cert-file c\ntls-key-file k", "--tls-port 0").clients;
    assert_eq!(clients.client_tls_cert, None);
    let clients = args("tls-port 0", "--client-tls-cert c").clients;
    assert_eq!(clients.client_tls_cert, Some("c".into()));
    let clients = args("client-tls-ca a", "--tls-ca-cert-file b").clients;
    assert_eq!(clients.client_tls_ca, Some("b".into()));
}

#[test]
fn default_user_gets_the_password_with_the_highest_precedence() {
    const ALL: &str = "~* &* +@all";
    for (conf, line, expected) in [
        ("requirepass a", "--password-file f", "file"),
        ("password-file f", "--requirepass a", "a"),
        ("password-file f", "--requirepass ''", "file"),
        (&format!("user default on nopass {ALL}"), "", "none"),
        (
            &format!("requirepass a\nuser default on nopass {ALL}"),
            "",
            "a",
        ),
        (&format!("requirepass a\nuser default on >b {ALL}"), "", "b"),
        (&format!("user default on >b {ALL}"), "--requirepass a", "a"),
        (
            &format!("user default on >b {ALL}"),
            "--password-file f",
            "file",
        ),
        ("requirepass a", "--user default on >b -flushall", "b"),
        ("user default off >a", "--requirepass a", ""),
        ("user default on", "", ""),
    ] {
        let clients = parse(conf, &format!("CONF {line}")).unwrap().clients;
        let accepts = |way: &&str| match *way {
            "none" => !clients.has_password(),
            "file" => clients.password_file.is_some(),
            word => {
                clients
                    .password
                    .iter()
                    .any(|it| it.matches(word.as_bytes()))
                    || clients
                        .default_user
                        .iter()
                        .any(|it| it.accepts(word.as_bytes()))
            }
        };
        let ways = String::from_iter(["none", "file", "a", "b"].into_iter().filter(accepts));
        assert_eq!(ways, expected, "{conf} {line}");
    }
}
