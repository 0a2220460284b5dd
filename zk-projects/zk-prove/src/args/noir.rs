//! The arguments of `zk-prove noir`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Abi;

pub(crate) const EXAMPLES: &str = "\
Examples:
  nargo compile && chmod 600 Prover.toml
  zk-prove noir audit target/my.json --input Prover.toml
  zk-prove noir setup target/my.json --out keys
  zk-prove noir prove target/my.json --keys keys --input Prover.toml --out proof
  zk-prove noir export target/my.json --keys keys > Verifier.sol

These commands need a build with Noir: cargo build --release --bin zk-prove --features noir";

#[derive(Debug, Subcommand)]
#[cfg_attr(
    not(feature = "noir"),
    allow(dead_code, reason = "only the help uses the arguments")
)]
pub(crate) enum Noir {
    /// Show the parameters of a program, and the constraints for each opcode and source line
    #[command(after_help = "Example:\n  zk-prove noir describe target/my.json")]
    Describe(Artifact),
    /// Check whether a prover can forge the results of `unsafe` calls; exit code 1 if so
    #[command(after_help = "Example:\n  zk-prove noir audit target/my.json --input Prover.toml")]
    Audit {
        #[command(flatten)]
        program: Artifact,
        /// Valid inputs, near which the audit searches for a forged proof. Use test values: the
        /// report shows values computed from them
        #[arg(long, value_name = "FILE", visible_alias = "witness")]
        input: Option<PathBuf>,
    },
    /// Audit a program and create its keys. Without --zkey they are insecure and for development
    /// only
    #[command(after_help = "Examples:
  zk-prove noir setup target/my.json --out keys
  zk-prove noir setup target/my.json --zkey final.zkey --ptau prepared.ptau --out keys")]
    Setup {
        #[command(flatten)]
        program: Artifact,
        /// Key from a ceremony, which is verified first. `zk-prove noir r1cs` writes the circuit
        /// for the ceremony
        #[arg(long, value_name = "FILE", requires = "ptau")]
        zkey: Option<PathBuf>,
        /// Prepared powers of tau of the ceremony that created --zkey
        #[arg(long, value_name = "FILE", requires = "zkey")]
        ptau: Option<PathBuf>,
        /// Directory for the keys and their manifest; must not contain keys yet
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Run a program, create a proof, and verify it before it is written
    #[command(after_help = "Examples:
  zk-prove noir prove target/my.json --keys keys --input Prover.toml --out proof
  zk-prove noir prove target/my.json --keys keys --witness target/my.gz --out proof")]
    Prove {
        #[command(flatten)]
        program: Artifact,
        /// Directory that `noir setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Inputs in TOML or JSON, or the witness file of `nargo execute`; - for standard input.
        /// Only you may be able to read the file
        #[arg(long, value_name = "FILE", visible_alias = "witness")]
        input: PathBuf,
        /// Directory for proof.json and public.json
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Verify a proof, and check that the keys belong to the program; exit code 1 if the proof is
    /// invalid
    #[command(after_help = "Example:
  zk-prove noir verify target/my.json --keys keys --proof proof/proof.json --public proof/public.json")]
    Verify {
        #[command(flatten)]
        program: Artifact,
        /// Directory that `noir setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Proof, such as proof.json
        #[arg(long, value_name = "FILE")]
        proof: PathBuf,
        /// Public inputs, such as public.json
        #[arg(long, value_name = "FILE")]
        public: PathBuf,
    },
    /// Print the verifier contract in Solidity, with the names of the public parameters
    #[command(
        after_help = "Example:\n  zk-prove noir export target/my.json --keys keys > Verifier.sol"
    )]
    Export {
        #[command(flatten)]
        program: Artifact,
        /// Directory that `noir setup` wrote
        #[arg(long, value_name = "DIR")]
        keys: PathBuf,
        /// Name of the contract
        #[arg(long, value_name = "NAME", default_value = "Verifier")]
        contract: String,
        /// Interface of the contract
        #[arg(long, value_enum, default_value_t)]
        abi: Abi,
    },
    /// Write the constraints as a .r1cs file, for a ceremony or for snarkjs
    #[command(after_help = "Example:\n  zk-prove noir r1cs target/my.json my.r1cs")]
    R1cs {
        #[command(flatten)]
        program: Artifact,
        /// File to write
        out: PathBuf,
    },
    /// Create a temporary key and a proof, call the verifier contract on a local EVM, and print
    /// times and gas
    #[command(after_help = "Examples:
  zk-prove noir demo                                       # membership in a Merkle tree
  zk-prove noir demo target/my.json --input Prover.toml")]
    Demo {
        /// Compiled program with 1 to 6 public inputs. Default: the statement `merkle-proof`,
        /// written in Noir
        #[arg(requires = "input")]
        artifact: Option<PathBuf>,
        /// Inputs of the program, as for `noir prove`
        #[arg(
            long,
            value_name = "FILE",
            visible_alias = "witness",
            requires = "artifact"
        )]
        input: Option<PathBuf>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Artifact {
    /// Compiled program: the file target/NAME.json that `nargo compile` wrote
    pub(crate) artifact: PathBuf,
}
