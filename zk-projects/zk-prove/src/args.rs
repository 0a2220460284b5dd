//! The arguments of the command line.

pub(crate) mod ceremony;
pub(crate) mod keys;
pub(crate) mod noir;

use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};
use proof::solidity;

const EXAMPLES: &str = "\
Examples:
  zk-prove demo                                            # all applications, from key to contract
  zk-prove list
  zk-prove setup mixer --out keys                          # an insecure key for development
  (umask 077; zk-prove example-input mixer > input.json)   # contains secrets: other users must not read it
  zk-prove prove mixer --keys keys --input input.json --out proof
  zk-prove verify mixer --keys keys --proof proof/proof.json --public proof/public.json
  zk-prove setup --r1cs my.r1cs --out my-keys              # your own Circom circuit
  zk-prove groth16 prove --wasm my_js/my.wasm --input my.json --keys my-keys
  zk-prove inspect circuit.zkey

Exit codes: 0 done or accepted, 1 failed or refused, 2 wrong command line, 3 the transaction took effect but a later step failed.
Keys, notes and passwords are read from files or prompts, never from arguments. Only the owner may have access to such a file; the `groth16` commands do not check this.";

/// Proves and verifies statements in zero knowledge (Groth16 over BN254, with snarkjs' files).
#[derive(Debug, Parser)]
#[command(name = "zk-prove", version, after_help = EXAMPLES, arg_required_else_help = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,

    /// Print the result as JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the statements that can be proved, with their public inputs and sizes
    List,
    /// Print a random valid input as JSON. Use it as a template or for tests; never deposit money
    /// with its secrets
    #[command(alias = "sample")]
    ExampleInput {
        /// Name of the statement, as in `zk-prove list`
        app: String,
    },
    /// Create proving and verification keys. Without --zkey they are insecure and for development
    /// only
    ///
    /// The person who creates a key alone can forge proofs with it. For a secure key, several
    /// people contribute with `zk-prove ptau` and `zk-prove zkey`; `zk-prove export r1cs`
    /// writes the circuit that they need. --zkey then verifies and imports the result.
    #[command(after_help = keys::SETUP_EXAMPLES)]
    Setup(keys::Setup),
    /// Create a proof of a built-in statement, and verify it before it is written
    #[command(after_help = keys::PROVE_EXAMPLES)]
    Prove(keys::Prove),
    /// Verify a proof with the keys that `setup` wrote; exit code 1 if it is invalid
    #[command(after_help = keys::VERIFY_EXAMPLES)]
    Verify(keys::Verify),
    /// Export a verifier contract, calldata, constraints or a verification key
    #[command(subcommand)]
    Export(Export),
    /// Search a circuit for underconstrained signals, which let a prover cheat
    Audit(crate::commands::audit::Audit),
    /// Show the content of a file: .r1cs, .wtns, .zkey, .ptau, proof, public inputs or verification
    /// key
    Inspect {
        /// File to read
        file: PathBuf,
    },
    /// Phase 1 of a ceremony: powers of tau, for all circuits
    #[command(subcommand)]
    Ptau(ceremony::Ptau),
    /// Phase 2 of a ceremony: the key of one circuit
    #[command(subcommand)]
    Zkey(ceremony::Zkey),
    /// Prove and verify with the files of any circuit
    #[command(subcommand)]
    Groth16(Groth16),
    /// Serve a page that proves in your browser, with any key of snarkjs. Default port: 8003
    #[command(
        after_help = "Example:\n  zk-prove browser    # then open http://prover.localhost:8003, and choose a .zkey, a .wasm and input.json"
    )]
    Browser(web::ListenArgs),
    /// Prove programs in the language Noir
    #[command(subcommand, after_help = noir::EXAMPLES)]
    Noir(noir::Noir),
    /// Prove membership with Halo2, which needs no ceremony for the circuit; a separate program
    Halo2(crate::outside::Forwarded),
    /// Prove any number of changes of a tree in one proof, with Nova; a separate program
    Fold(crate::outside::Forwarded),
    /// Prove the result of a Rust program with RISC Zero, which needs no trusted setup; a separate
    /// program
    Zkvm(crate::outside::Forwarded),
    /// Measure all proof systems that are built, and write a page that compares them
    #[command(after_help = crate::compare::EXAMPLES)]
    Compare(crate::compare::Compare),
    /// Run the applications on a temporary local EVM and print times and gas
    Demo {
        /// Name of one application, as in `zk-prove list`. Default: all
        app: Option<String>,
    },
    /// Create a Rust project for a statement of your own: circuit, tests with attacks, contract and
    /// commands
    #[command(after_help = crate::commands::new::EXAMPLES)]
    New(crate::commands::new::Arguments),
    #[command(flatten)]
    Application(crate::applications::ApplicationCommand),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Export {
    /// Print the verifier contract of a key, in Solidity
    #[command(after_help = "Examples:
  zk-prove export solidity keys > Verifier.sol
  zk-prove export solidity my.zkey --abi snarkjs > Verifier.sol")]
    Solidity {
        /// Directory that `setup` wrote, a .zkey, or a verification_key.json
        key: PathBuf,
        /// Name of the contract. Default: Verifier, or Groth16Verifier with `--abi snarkjs`
        #[arg(long)]
        contract: Option<String>,
        /// Interface of the contract
        #[arg(long, value_enum, default_value_t)]
        abi: Abi,
        /// Statement whose public inputs name the contract's arguments. Default names: input0,
        /// input1, ...
        #[arg(long, value_name = "NAME", alias = "app")]
        statement: Option<String>,
        /// Mark the key as insecure in the contract. Keys that `setup` created are always marked
        #[arg(long, alias = "demo")]
        insecure: bool,
    },
    /// Print a proof as calldata of a verifier contract
    Calldata {
        /// Proof, such as proof.json
        proof: PathBuf,
        /// Public inputs, such as public.json
        public: PathBuf,
        /// Interface of the contract
        #[arg(long, value_enum, default_value_t)]
        abi: Abi,
    },
    /// Write the constraints of a statement as a .r1cs file
    R1cs {
        /// Name of the statement, as in `zk-prove list`
        app: String,
        /// File to write
        out: PathBuf,
    },
    /// Print the verification key of a proving key
    #[command(alias = "vkey")]
    VerificationKey {
        /// Proving key, a .zkey file
        zkey: PathBuf,
    },
}

#[derive(Debug, Clone, Copy, Default, ValueEnum)]
pub(crate) enum Abi {
    /// `verify(proof, inputs...)`, which reverts unless the proof is valid
    #[default]
    Reverting,
    /// `verifyProof(a, b, c, inputs) returns (bool)`, as in the contracts of snarkjs
    Snarkjs,
}

impl From<Abi> for solidity::Abi {
    fn from(abi: Abi) -> Self {
        match abi {
            Abi::Reverting => Self::Reverting,
            Abi::Snarkjs => Self::Snarkjs,
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Groth16 {
    /// Compute the witness of a Circom circuit; does not need Node.js
    Witness {
        /// Witness program of the circuit: the .wasm file that circom wrote
        wasm: PathBuf,
        /// Input file, in JSON
        input: PathBuf,
        /// File to create for the witness; only you can read it
        wtns: PathBuf,
    },
    /// Create a proof of a Circom circuit, and verify it before it is written
    #[command(after_help = keys::CIRCOM_EXAMPLES)]
    Prove(keys::CircomProve),
    /// Verify a proof; exit code 1 if it is invalid
    Verify {
        /// Verification key: a JSON file, a .zkey, or the directory that `setup` wrote
        vkey: PathBuf,
        /// Public inputs, such as public.json
        public: PathBuf,
        /// Proof, such as proof.json
        proof: PathBuf,
    },
}
