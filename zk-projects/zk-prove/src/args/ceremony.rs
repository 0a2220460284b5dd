//! The command-line arguments of a ceremony.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use curves::CurveName;

use super::snarkjs::{EXPORT_EXAMPLES, ZkeyExport};
use crate::formats::curve_of;

pub(crate) const EXAMPLES: &str = "Examples:
  zk-prove powersoftau new bn128 9 0.ptau
  zk-prove powersoftau contribute 0.ptau 1.ptau --name ann
  zk-prove powersoftau prepare phase2 1.ptau final.ptau
  zk-prove export r1cs password password.r1cs
  zk-prove groth16 setup password.r1cs final.ptau 0.zkey
  zk-prove zkey contribute 0.zkey final.zkey --name ann
  zk-prove setup password --zkey final.zkey --ptau final.ptau";

/// The commands of phase 1: powers of tau, for all circuits.
#[derive(Debug, Subcommand)]
pub(crate) enum Ptau {
    /// Create a new powers-of-tau file. It is not secure until several people have contributed
    New {
        /// Curve of the circuits
        #[arg(value_enum, ignore_case = true)]
        curve: Curve,
        /// log2 of the largest number of constraints, 1 to 27
        #[arg(value_parser = clap::value_parser!(u32).range(1..=27))]
        power: u32,
        /// File to write. Default: `powersOfTauPOWER_0000.ptau`
        out: Option<PathBuf>,
    },
    /// Contribute randomness. Your secrets (the toxic waste) are wiped from memory
    Contribute {
        /// Current powers-of-tau file
        from: PathBuf,
        /// File to write, with your contribution
        out: PathBuf,
        #[command(flatten)]
        contributor: ContributorArgs,
    },
    /// Apply a random beacon, an unpredictable public value, as the last contribution
    Beacon {
        /// Current powers-of-tau file
        from: PathBuf,
        /// File to write, with the beacon
        out: PathBuf,
        #[command(flatten)]
        beacon: BeaconValue,
    },
    /// Compute the data that phase 2 needs
    #[command(subcommand)]
    Prepare(Prepare),
    /// Verify all contributions and powers; exit code 1 if the file is invalid
    Verify {
        /// Powers-of-tau file
        file: PathBuf,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Curve {
    /// BLS12-381, the default of circom: about 126 bits of security
    #[value(aliases = ["bls12-381", "bls12_381"])]
    Bls12381,
    /// BN254, for the built-in statements, Noir and circomlib's Poseidon: about 100 bits
    #[value(aliases = ["bn254", "altbn128", "alt_bn128"])]
    Bn128,
}

impl Ptau {
    /// Returns the curve that the command names, or that of its input.
    pub(crate) fn curve(&self) -> CurveName {
        match self {
            Self::New {
                curve: Curve::Bls12381,
                ..
            } => CurveName::Bls12_381,
            Self::New {
                curve: Curve::Bn128,
                ..
            } => CurveName::Bn254,
            Self::Contribute { from, .. }
            | Self::Beacon { from, .. }
            | Self::Prepare(Prepare::Phase2 { from, .. })
            | Self::Verify { file: from } => curve_of(&[from]),
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Prepare {
    /// Convert the powers to the Lagrange basis, which `groth16 setup` needs
    Phase2 {
        /// Powers-of-tau file
        from: PathBuf,
        /// File to write
        out: PathBuf,
    },
}

/// The commands of phase 2: the key of one circuit.
#[derive(Debug, Subcommand)]
pub(crate) enum Zkey {
    /// Contribute randomness. Your secret (the toxic waste) is wiped from memory
    Contribute {
        /// Current key
        from: PathBuf,
        /// File to write, with your contribution
        out: PathBuf,
        #[command(flatten)]
        contributor: ContributorArgs,
    },
    /// Apply a random beacon, an unpredictable public value, as the last contribution
    Beacon {
        /// Current key
        from: PathBuf,
        /// File to write, with the beacon
        out: PathBuf,
        #[command(flatten)]
        beacon: BeaconValue,
    },
    /// Verify a key against its circuit and powers of tau; exit code 1 if it is invalid
    Verify {
        /// Constraints of the circuit
        #[arg(default_value = "circuit.r1cs")]
        r1cs: PathBuf,
        /// Prepared powers of tau
        #[arg(default_value = "powersoftau.ptau")]
        ptau: PathBuf,
        /// Key to verify
        #[arg(default_value = "circuit_final.zkey")]
        zkey: PathBuf,
    },
    /// Export a verification key, a verifier contract, or calldata
    #[command(subcommand, after_help = EXPORT_EXAMPLES)]
    Export(ZkeyExport),
}

#[derive(Debug, Args)]
pub(crate) struct ContributorArgs {
    /// Name of the contribution, recorded in the file
    #[arg(long, short)]
    pub(crate) name: Option<String>,
    /// Ignored, because other users can see arguments. The operating system supplies the
    /// randomness
    #[arg(long, short, value_name = "TEXT")]
    pub(crate) entropy: Option<OsString>,
}

/// A public random value, which is the last contribution of a ceremony.
#[derive(Debug, Args)]
pub(crate) struct BeaconValue {
    /// Value in hexadecimal, such as the hash of a block that was announced in advance
    pub(crate) value: String,
    /// log2 of the number of hash iterations, 10 to 40
    #[arg(value_name = "N", value_parser = clap::value_parser!(u32).range(10..=40), default_value_t = 10)]
    pub(crate) iterations_log2: u32,
    /// Name of the contribution, recorded in the file
    #[arg(long, short)]
    pub(crate) name: Option<String>,
}
