//! The arguments of the commands that create and use keys.

use std::path::PathBuf;

use alloy_primitives::Address;
use application::{NodeArgs, ProfileArgs, parse_address};
use clap::{Args, ValueEnum};
use proof::prove::Backend;

use crate::source;

pub(crate) const EXAMPLES: &str = "Examples:
  zk-prove setup mixer
  zk-prove example-input mixer | zk-prove prove mixer --input -
  zk-prove verify mixer
  zk-prove export solidity mixer > Verifier.sol
  zk-prove export calldata

For your own circuit, write its file in place of `mixer`:
  zk-prove prove my.r1cs --wtns my.wtns --prover arkworks";

pub(crate) const CONTRACT_EXAMPLES: &str = "Examples, after `setup` and `prove`:
  zk-prove verify --keys keys
  zk-prove deploy --keys keys --rpc-url $url --account me --broadcast
  zk-prove verify --keys keys --rpc-url $url --contract $address

Without a node, `deploy` and `verify --contract` use the built-in chain.";

#[derive(Debug, Args)]
pub(crate) struct Setup {
    #[arg(help = source::HELP)]
    pub(crate) circuit: PathBuf,
    /// Key from a ceremony, which is verified first
    #[arg(long, value_name = "FILE", requires = "ptau")]
    pub(crate) zkey: Option<PathBuf>,
    /// Prepared powers of tau of the ceremony that created --zkey
    #[arg(long, value_name = "FILE", requires = "zkey")]
    pub(crate) ptau: Option<PathBuf>,
    /// Directory for the keys and their manifest; must not contain keys yet
    #[arg(long, value_name = "DIR", default_value = "keys")]
    pub(crate) out: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Prove {
    #[arg(help = source::HELP)]
    pub(crate) circuit: PathBuf,
    /// Directory that `setup` wrote
    #[arg(long, value_name = "DIR", default_value = "keys")]
    pub(crate) keys: PathBuf,
    /// Inputs in JSON, in a file that only you can read; - for standard input. For Noir also
    /// Prover.toml, or the witness of `nargo execute`
    #[arg(long, value_name = "FILE", required_unless_present = "wtns")]
    pub(crate) input: Option<PathBuf>,
    /// Witness, such as that of an arkworks circuit, instead of --input
    #[arg(long, value_name = "FILE", conflicts_with = "input")]
    pub(crate) wtns: Option<PathBuf>,
    /// Implementation of Groth16; both use the same keys
    #[arg(long, value_enum, default_value_t)]
    pub(crate) prover: ProverName,
    /// Directory for proof.json and public.json
    #[arg(long, value_name = "DIR", default_value = "proof")]
    pub(crate) out: PathBuf,
}

#[derive(Debug, Clone, Copy, Default, ValueEnum)]
pub(crate) enum ProverName {
    /// This project's prover, which is faster
    #[default]
    Keyproof,
    /// ark-groth16, for BN254
    Arkworks,
}

impl From<ProverName> for Backend {
    fn from(name: ProverName) -> Self {
        match name {
            ProverName::Keyproof => Self::Keyproof,
            ProverName::Arkworks => Self::Arkworks,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    #[arg(help = format!("{}. If given, the keys must belong to it", source::HELP))]
    pub(crate) circuit: Option<PathBuf>,
    /// Directory that `setup` wrote
    #[arg(long, value_name = "DIR", default_value = "keys")]
    pub(crate) keys: PathBuf,
    #[command(flatten)]
    pub(crate) files: ProofFiles,
    /// Verifier contract from `deploy` that must accept the proof too. The call costs nothing
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    pub(crate) contract: Option<Address>,
    /// The --dir of `deploy`, if you chose one
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) node: NodeArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Deploy {
    /// Directory that `setup` wrote
    #[arg(long, value_name = "DIR", default_value = "keys")]
    pub(crate) keys: PathBuf,
    /// Broadcast the transaction. Default: a dry run that estimates its cost
    #[arg(long)]
    pub(crate) broadcast: bool,
    /// Accept a development key, whose creator can forge proofs. Not needed on chain 31337
    #[arg(long)]
    pub(crate) allow_insecure_keys: bool,
    #[command(flatten)]
    pub(crate) profile: ProfileArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ProofFiles {
    /// File with the proof
    #[arg(long, value_name = "FILE", default_value = "proof/proof.json")]
    pub(crate) proof: PathBuf,
    /// File with the public inputs
    #[arg(long, value_name = "FILE", default_value = "proof/public.json")]
    pub(crate) public: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Solidity {
    #[arg(help = format!("{}. Or only the key, as for --keys", source::HELP))]
    pub(crate) circuit: PathBuf,
    /// Directory that `setup` wrote, a .zkey, or a verification_key.json
    #[arg(long, value_name = "PATH", default_value = "keys")]
    pub(crate) keys: PathBuf,
    /// Name of the contract. Default: Verifier, or Groth16Verifier with `--abi snarkjs`
    #[arg(long, value_name = "NAME")]
    pub(crate) contract: Option<String>,
    /// Interface of the contract
    #[arg(long, value_enum, default_value_t)]
    pub(crate) abi: super::Abi,
    /// Mark the key as insecure in the contract. Keys that `setup` created are always marked
    #[arg(long)]
    pub(crate) insecure: bool,
}
