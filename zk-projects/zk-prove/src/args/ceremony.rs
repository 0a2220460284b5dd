//! The command-line arguments of a ceremony.

use std::path::PathBuf;

use clap::{Args, Subcommand};

pub(crate) const EXAMPLES: &str = "Examples:
  zk-prove ptau new 9 0.ptau
  zk-prove ptau contribute 0.ptau 1.ptau --name ann
  zk-prove ptau prepare 1.ptau final.ptau
  zk-prove export r1cs password password.r1cs
  zk-prove zkey new password.r1cs final.ptau 0.zkey
  zk-prove zkey contribute 0.zkey final.zkey --name ann
  zk-prove setup password --zkey final.zkey --ptau final.ptau";

/// The commands of phase 1: powers of tau, for all circuits.
#[derive(Debug, Subcommand)]
pub(crate) enum Ptau {
    /// Create a new powers-of-tau file. It is not secure until several people have contributed
    New {
        /// log2 of the largest number of constraints, 1 to 27
        #[arg(value_parser = clap::value_parser!(u32).range(1..=27))]
        power: u32,
        /// File to write
        out: PathBuf,
    },
    /// Add your random contribution. The random values are wiped from memory
    Contribute {
        /// Current powers-of-tau file
        from: PathBuf,
        /// File to write, with your contribution
        out: PathBuf,
        /// Name of the contribution, recorded in the file
        #[arg(long)]
        name: Option<String>,
    },
    /// Add a public random value that was unpredictable before, as the last contribution
    Beacon {
        /// Current powers-of-tau file
        from: PathBuf,
        /// File to write, with the beacon
        out: PathBuf,
        #[command(flatten)]
        beacon: BeaconValue,
    },
    /// Compute the data that phase 2 needs
    Prepare {
        /// Powers-of-tau file
        from: PathBuf,
        /// File to write
        out: PathBuf,
    },
    /// Verify all contributions and powers; exit code 1 if the file is invalid
    Verify {
        /// Powers-of-tau file
        file: PathBuf,
    },
}

/// The commands of phase 2: the key of one circuit.
#[derive(Debug, Subcommand)]
pub(crate) enum Zkey {
    /// Create the initial key of a circuit. It is not secure until several people have contributed
    New {
        /// Constraints of the circuit, a .r1cs file
        r1cs: PathBuf,
        /// Prepared powers of tau
        ptau: PathBuf,
        /// Key file to write
        out: PathBuf,
    },
    /// Add your random contribution. The random value is wiped from memory
    Contribute {
        /// Current key
        from: PathBuf,
        /// File to write, with your contribution
        out: PathBuf,
        /// Name of the contribution, recorded in the file
        #[arg(long)]
        name: Option<String>,
    },
    /// Add a public random value that was unpredictable before, as the last contribution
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
        /// Constraints of the circuit, a .r1cs file
        r1cs: PathBuf,
        /// Prepared powers of tau
        ptau: PathBuf,
        /// Key to verify
        zkey: PathBuf,
    },
}

/// A public random value, which is the last contribution of a ceremony.
#[derive(Debug, Args)]
pub(crate) struct BeaconValue {
    /// Value in hexadecimal, such as the hash of a block that was announced in advance
    pub(crate) value: String,
    /// log2 of the number of times that the value is hashed, 10 to 40
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(10..=40), default_value_t = 10)]
    pub(crate) iterations_log2: u32,
    /// The same number without the option's name, as snarkjs takes it
    #[arg(value_name = "N", value_parser = clap::value_parser!(u32).range(10..=40), conflicts_with = "iterations_log2")]
    pub(crate) positional_log2: Option<u32>,
    /// Name of the contribution, recorded in the file
    #[arg(long)]
    pub(crate) name: Option<String>,
}
