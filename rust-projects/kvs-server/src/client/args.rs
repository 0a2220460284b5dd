//! The command line of `kvs-client`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Parser, Subcommand};
use resp_server::DEFAULT_ADDR;

const EXAMPLES: &str = "\
Examples:
  kvs-client set greeting hello
  kvs-client get greeting
  kvs-client scan 'user:*' --limit 10
  kvs-client get k --tls-ca ca.crt --user app --password-file password
  kvs-client export backup.jsonl && kvs-client import backup.jsonl

Exit codes: 0 done, 1 failed (also if `rm` does not find the key), 2 wrong command line.";

/// Talks to a kvs-server.
#[derive(Debug, Parser)]
#[command(name = "kvs-client", version, after_help = EXAMPLES, arg_required_else_help = true)]
pub struct Args {
    /// The command to run.
    #[command(subcommand)]
    pub action: Action,

    /// Address of the server: HOST:PORT, or the path of a Unix socket
    #[arg(long, global = true, value_name = "ADDRESS", default_value = DEFAULT_ADDR)]
    pub addr: String,

    /// Port of the server, instead of the port of --addr
    #[arg(short, long, global = true, value_name = "N")]
    pub port: Option<u16>,

    /// File with the password in its first line; only its owner may have access
    #[arg(long, global = true, value_name = "FILE")]
    pub password_file: Option<PathBuf>,

    /// User to log in as [default: default]
    #[arg(long, global = true, value_name = "NAME")]
    pub user: Option<String>,

    /// Use TLS, and trust the CA certificates in this PEM file
    #[arg(long, global = true, value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,

    /// Certificate chain to show to the server, in PEM
    #[arg(long, global = true, value_name = "FILE", requires_all = ["tls_ca", "tls_key"])]
    pub tls_cert: Option<PathBuf>,

    /// Private key of --tls-cert, in PEM
    #[arg(long, global = true, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,

    /// Time to wait for a reply, in seconds
    #[arg(long, global = true, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    pub timeout_s: u64,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Action {
    /// Set a key to a value
    #[command(
        allow_negative_numbers = true,
        after_help = "Examples:
  kvs-client set greeting hello
  kvs-client set page \"$(cat page.html)\"
  kvs-client set -- flag --verbose      after -- nothing is an option"
    )]
    Set {
        /// The key.
        key: OsString,
        /// The value.
        value: OsString,
    },
    /// Print the value of a string, or `Key not found`
    #[command(after_help = "Example:
  kvs-client get greeting

If the key does not exist, `Key not found` is printed, and the exit code is 0.
For the other types, use `kvs-client scan KEY --json` or redis-cli.")]
    Get {
        /// The key.
        key: OsString,
    },
    /// Remove a key
    #[command(visible_alias = "del", aliases = ["delete", "remove"], after_help = "Example:
  kvs-client rm greeting

If the key does not exist, `Key not found` goes to standard error, and the exit code is 1.")]
    Rm {
        /// The key.
        key: OsString,
    },
    /// Print keys, one per line
    #[command(after_help = "Examples:
  kvs-client scan
  kvs-client scan 'user:*' --limit 10
  kvs-client scan 'user:?' --json | jq .value")]
    Scan {
        /// Print only matching keys: * any bytes, ? one byte, [a-z] one byte of a set
        #[arg(value_name = "MATCH")]
        pattern: Option<OsString>,
        /// Maximum number of keys to print
        #[arg(long, value_name = "N")]
        limit: Option<usize>,
        /// Print pairs as JSON lines, in the format of `import`
        #[arg(long)]
        json: bool,
    },
    /// Import pairs from a file of JSON lines
    ///
    /// Each line is {"db": N, "key": "...", "value": "...", "expires_at_ms": N}, where db and
    /// expires_at_ms are optional. Bytes that are not UTF-8 are written as key_base64 and
    /// value_base64. A value that is not a string is written as dump_base64, the reply of DUMP.
    /// The whole file is checked before anything is stored.
    #[command(after_help = "Examples:
  kvs-client import pairs.jsonl
  kvs-client export - --addr 10.0.0.1:4000 | kvs-client import -")]
    Import {
        /// File to import; - for standard input, which is checked line by line
        file: PathBuf,
    },
    /// Export the pairs of all databases to a file of JSON lines
    #[command(after_help = "Examples:
  kvs-client export pairs.jsonl
  kvs-client export --match 'user:*' - | gzip > users.jsonl.gz

The export is not a snapshot: it may contain some writes made while it runs, and miss others. For a snapshot, stop the server
and use `kvs-admin backup`.")]
    Export {
        /// File to write, replaced only when the export is complete; - for standard output
        file: PathBuf,
        /// Export only matching keys
        #[arg(long = "match", value_name = "MATCH")]
        pattern: Option<OsString>,
    },
}
