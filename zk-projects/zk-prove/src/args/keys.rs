//! The arguments of the commands that create and use keys.

use std::path::PathBuf;

use clap::Args;

pub(crate) const SETUP_EXAMPLES: &str = "\
Examples:
  zk-prove setup mixer --out keys
  zk-prove setup --r1cs my.r1cs --out keys
  zk-prove setup --r1cs my.r1cs --zkey final.zkey --ptau prepared.ptau --out keys";

pub(crate) const PROVE_EXAMPLES: &str = "\
Examples:
  zk-prove prove mixer --keys keys --input input.json --out proof

For a Circom circuit, use `zk-prove groth16 prove`.";

pub(crate) const VERIFY_EXAMPLES: &str = "\
Examples:
  zk-prove verify mixer --keys keys --proof proof/proof.json --public proof/public.json
  zk-prove verify --keys keys --proof proof.json --public public.json";

pub(crate) const CIRCOM_EXAMPLES: &str = "\
Examples:
  zk-prove groth16 prove --wasm my_js/my.wasm --input my.json --keys keys   # keys of `zk-prove setup --r1cs`
  zk-prove groth16 prove --wasm my_js/my.wasm --input my.json my.zkey       # like `snarkjs groth16 fullprove`
  zk-prove groth16 prove my.zkey witness.wtns                               # like `snarkjs groth16 prove`";

#[derive(Debug, Args)]
pub(crate) struct Setup {
    /// Name of the statement, as in `zk-prove list`; or use --r1cs
    #[arg(required_unless_present = "r1cs")]
    pub(crate) statement: Option<String>,
    /// Constraints of your own circuit: the file that `circom --r1cs` wrote
    #[arg(long, value_name = "FILE", conflicts_with = "statement")]
    pub(crate) r1cs: Option<PathBuf>,
    /// Key from a ceremony, which is verified first
    #[arg(long, value_name = "FILE", requires = "ptau")]
    pub(crate) zkey: Option<PathBuf>,
    /// Prepared powers of tau of the ceremony that created --zkey
    #[arg(long, value_name = "FILE", requires = "zkey")]
    pub(crate) ptau: Option<PathBuf>,
    /// Directory for the keys and their manifest; must not contain keys yet
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Prove {
    /// Name of the statement, as in `zk-prove list`
    pub(crate) statement: String,
    /// Directory that `setup` wrote
    #[arg(long, value_name = "DIR")]
    pub(crate) keys: PathBuf,
    /// Input file, in the format of `zk-prove example-input`; - for standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) input: PathBuf,
    /// Directory for proof.json and public.json
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Name of the statement to which the keys must belong, as in `zk-prove list`. Omit it for
    /// your own circuit
    pub(crate) statement: Option<String>,
    /// Directory that `setup` wrote
    #[arg(long, value_name = "DIR")]
    pub(crate) keys: PathBuf,
    /// Proof, such as proof.json
    #[arg(long, value_name = "FILE")]
    pub(crate) proof: PathBuf,
    /// Public inputs, such as public.json
    #[arg(long, value_name = "FILE")]
    pub(crate) public: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct CircomProve {
    /// Proving key, a .zkey file; or use --keys
    #[arg(required_unless_present = "keys")]
    pub(crate) zkey: Option<PathBuf>,
    /// Witness, a .wtns file; or use --wasm and --input
    #[arg(required_unless_present_any = ["wasm", "keys"], conflicts_with = "wasm")]
    pub(crate) wtns: Option<PathBuf>,
    /// Witness program of the circuit: the file that `circom --wasm` wrote
    #[arg(long, value_name = "FILE", requires = "input")]
    pub(crate) wasm: Option<PathBuf>,
    /// Values of the input signals, in JSON; - for standard input
    #[arg(long, value_name = "FILE", requires = "wasm")]
    pub(crate) input: Option<PathBuf>,
    /// Directory that `setup --r1cs` wrote
    #[arg(long, value_name = "DIR", requires = "wasm", conflicts_with = "zkey")]
    pub(crate) keys: Option<PathBuf>,
    /// Directory for proof.json and public.json
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) out: PathBuf,
}
