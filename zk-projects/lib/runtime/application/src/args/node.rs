//! The options for an Ethereum node. Their names and variables are Foundry's.

use std::num::{NonZeroU32, NonZeroU64};
use std::path::Path;
use std::sync::Once;
use std::time::Duration;

use chain::{Chain, Finality, Network, Node, NodeOptions, Snapshot};
use clap::Args;
use http_client::Url;

use super::setting::{Setting, parse};
use super::{DEFAULT_DIRECTORY, ProfileArgs};
use crate::{Amount, Error, Result, notice};

const HEADING: &str = "Ethereum node";

/// The options that choose a node.
#[derive(Debug, Clone, Default, Args)]
#[group(skip)]
pub struct NodeArgs {
    /// URL of a JSON-RPC node
    #[arg(short, long, value_name = "URL", help_heading = HEADING)]
    #[arg(env = "ETH_RPC_URL", hide_env_values = true)]
    rpc_url: Option<Setting>,
    /// Chain that the node must be on, such as sepolia
    #[arg(long, value_name = "NAME|ID", help_heading = HEADING)]
    #[arg(env = "CHAIN", hide_env_values = true)]
    chain: Option<Setting>,
}

impl NodeArgs {
    /// Returns the latest block of the chain of the profile in `directory`. Without a directory,
    /// reads the given node, or else the default profile.
    ///
    /// # Errors
    ///
    /// If there is no such chain, or it cannot be read.
    pub fn snapshot(&self, directory: Option<&Path>) -> Result<Snapshot> {
        let default = Path::new(DEFAULT_DIRECTORY);
        if directory.is_none() && (self.url()?.is_some() || !default.exists()) {
            return Ok(self.connect()?.snapshot(Finality::Latest)?);
        }

        let mut profile = ProfileArgs::in_directory(directory.unwrap_or(default));
        profile.node = self.clone();
        profile.reader()?.latest()
    }

    /// Connects to the node, only for reading.
    pub(super) fn connect(&self) -> Result<Node> {
        let missing = || Error::new("no node is given: pass --rpc-url URL, or set ETH_RPC_URL");
        let options = NodeOptions {
            chain: self.network()?,
            ..NodeOptions::default()
        };

        let url = self.url()?.ok_or_else(missing)?;
        Ok(Node::connect(&url, None, options)?)
    }

    pub(crate) fn url(&self) -> Result<Option<Url>> {
        parse(self.rpc_url.as_ref(), str::parse)
    }

    pub(crate) fn network(&self) -> Result<Option<Network>> {
        parse(self.chain.as_ref(), str::parse)
    }

    /// Returns whether the command line asks for a node. Variables do not count.
    #[must_use]
    pub fn is_explicit(&self) -> bool {
        let mut settings = self.rpc_url.iter().chain(&self.chain);
        settings.any(Setting::is_explicit)
    }

    /// Warns once if a variable asks for a node, although `directory` has the built-in chain.
    pub(crate) fn warn_if_ignored(&self, directory: &Path) {
        static WARNING: Once = Once::new();

        let mut settings = self.rpc_url.iter().chain(&self.chain);
        if let Some(Setting { source, .. }) = settings.find(|setting| setting.is_set()) {
            let directory = directory.display();
            WARNING.call_once(|| {
                notice(format_args!(
                    "WARNING: {directory} uses the built-in chain, so {source} is ignored. To use a node, pass --rpc-url and another --dir."
                ));
            });
        }
    }
}

/// The options for sending transactions to a node.
#[derive(Debug, Clone, Default, Args)]
#[group(skip)]
pub(crate) struct TransactionArgs {
    /// Number of block confirmations to wait for. Default: 1
    #[arg(long, value_name = "N", help_heading = HEADING, hide_env = true)]
    confirmations: Option<NonZeroU32>,
    /// Time to wait for a transaction. Default: 120
    #[arg(long, value_name = "SECONDS", help_heading = HEADING)]
    #[arg(env = "ETH_TIMEOUT", hide_env_values = true)]
    timeout: Option<Setting>,
    /// Gas limit per transaction
    #[arg(long, value_name = "GAS", help_heading = HEADING)]
    #[arg(env = "ETH_GAS_LIMIT", hide_env_values = true)]
    gas_limit: Option<Setting>,
    /// Maximum fee per gas, such as 3gwei
    #[arg(long, value_name = "WEI", help_heading = HEADING)]
    #[arg(env = "ETH_GAS_PRICE", hide_env_values = true)]
    gas_price: Option<Setting>,
    /// After switching providers: also broadcast the pending transactions that went to the old
    /// one. Never use it after a rehearsal on a fork
    #[arg(long, help_heading = HEADING, hide_env = true)]
    rebroadcast: bool,
}

impl TransactionArgs {
    pub(crate) fn options(&self, chain: Option<Network>) -> Result<NodeOptions> {
        let defaults = NodeOptions::default();
        let widen = |number: NonZeroU32| u64::from(number.get());
        let seconds = parse(self.timeout.as_ref(), str::parse)?.map(widen);

        Ok(NodeOptions {
            chain,
            confirmations: self.confirmations.map_or(defaults.confirmations, widen),
            timeout: seconds.map_or(defaults.timeout, Duration::from_secs),
            gas_limit: parse(self.gas_limit.as_ref(), str::parse)?.map(NonZeroU64::get),
            gas_price: parse(self.gas_price.as_ref(), Amount::parse_wei)?.map(|price| price.0),
            rebroadcast: self.rebroadcast,
            ..defaults
        })
    }
}
