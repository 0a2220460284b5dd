//! The options that protect the ports for nodes and for TiKV clients.

use std::path::PathBuf;

use super::tls::{AddressError, TlsError, TlsFiles};

/// The rules for nodes, operators and TiKV clients. Without certificates, they connect on loopback
/// only.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Access {
    /// Serve TiKV clients although Redis clients must authenticate and there is no --tls-ca. Any
    /// local process can then access the TiKV keys
    #[arg(long, help_heading = "Security")]
    pub tikv_without_password: bool,
    /// File with the token that --token-file replaces; needed during token rotation, while other
    /// nodes still use it
    #[arg(long, value_name = "FILE", requires = "token_file")]
    #[arg(help_heading = "Security")]
    pub previous_token_file: Option<PathBuf>,
    /// Certificates for connections with other nodes and operators.
    #[command(flatten)]
    pub tls: TlsFiles,
}

/// An error in the options that control access. The text names the option to change.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// An address of `--peer` or `--join` is invalid, or needs certificates.
    #[error("--peer, --join or --advertise-peer-addr: {0}")]
    Address(#[from] AddressError),
    /// A file with certificates or a private key cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}
