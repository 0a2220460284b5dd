//! The commands that have the names, arguments and defaults of snarkjs, except those of a
//! [ceremony](super::ceremony).

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

pub(crate) const EXAMPLES: &str = "Examples:
  zk-prove wtns calculate my_js/my.wasm input.json witness.wtns
  zk-prove wtns check my.r1cs witness.wtns
  zk-prove groth16 prove my.zkey witness.wtns proof.json public.json
  zk-prove groth16 fullprove input.json my_js/my.wasm my.zkey
  zk-prove groth16 verify verification_key.json public.json proof.json";

pub(crate) const EXPORT_EXAMPLES: &str = "Examples:
  zk-prove zkey export verificationkey my.zkey verification_key.json
  zk-prove zkey export solidityverifier my.zkey verifier.sol
  zk-prove zkey export soliditycalldata public.json proof.json";

pub(crate) const R1CS_EXAMPLES: &str = "Examples:
  zk-prove r1cs info my.r1cs
  zk-prove r1cs export json my.r1cs my.json";

/// Each command, and its other names. As in snarkjs, the case of all names is ignored.
const NAMES: &[(&str, &[&str])] = &[
    ("powersoftau new", &["ptn"]),
    ("powersoftau contribute", &["ptc"]),
    ("powersoftau beacon", &["ptb"]),
    ("powersoftau prepare phase2", &["pt2"]),
    ("powersoftau verify", &["ptv"]),
    ("zkey contribute", &["zkc"]),
    ("zkey beacon", &["zkb"]),
    ("zkey verify", &["zkey verify r1cs", "zkv", "zkvr"]),
    ("zkey export verificationkey", &["zkev"]),
    ("zkey export solidityverifier", &["zkesv"]),
    ("zkey export soliditycalldata", &["zkesc", "generatecall"]),
    ("wtns calculate", &["wc", "groth16 witness"]),
    ("wtns check", &["wchk"]),
    ("groth16 setup", &["g16s", "zkn", "zkey new"]),
    ("groth16 prove", &["g16p", "zpw"]),
    ("groth16 fullprove", &["g16f", "g16i"]),
    ("groth16 verify", &["g16v"]),
    ("r1cs info", &["ri", "info"]),
    ("r1cs export json", &["rej"]),
];

/// The commands that are left to snarkjs, and their other names.
const DELEGATED: &[(&str, &[&str])] = &[
    ("powersoftau export challenge", &["ptec"]),
    ("powersoftau challenge contribute", &["ptcc"]),
    ("powersoftau import response", &["ptir"]),
    ("powersoftau convert", &["ptcv"]),
    ("powersoftau truncate", &["ptt"]),
    ("powersoftau export json", &["ptej"]),
    ("r1cs print", &["rp", "print"]),
    ("wtns debug", &["wd"]),
    ("wtns export json", &["wej"]),
    ("zkey export bellman", &["zkeb"]),
    ("zkey bellman contribute", &["zkbc"]),
    ("zkey import bellman", &["zkib"]),
    ("zkey verify init", &["zkvi"]),
    ("zkey export json", &["zkej"]),
    ("plonk", &["pks", "pkp", "pkf", "pkv"]),
    ("fflonk", &["ffs", "ffp", "fff", "ffv"]),
    ("file info", &["fi"]),
];

/// Returns the name of the command in `arguments`, if only snarkjs implements it.
pub(crate) fn delegated_command(arguments: &[OsString]) -> Option<&'static str> {
    find_command(DELEGATED, arguments).map(|(command, _)| command)
}

/// Rewrites the spellings of snarkjs that clap cannot express. `arguments` follow the program's
/// name. Those of other commands are returned unchanged.
pub(crate) fn normalize(arguments: Vec<OsString>) -> Vec<OsString> {
    let Some((command, rest)) = find_command(NAMES, &arguments) else {
        return arguments;
    };

    let words = command.split(' ').map(OsString::from);
    words
        .chain(rest.iter().filter_map(normalize_option))
        .collect()
}

/// Returns the command of `table` that `arguments` name, and the remaining arguments.
fn find_command(
    table: &[(&'static str, &[&str])],
    arguments: &[OsString],
) -> Option<(&'static str, Vec<OsString>)> {
    let is_option = |argument: &&OsString| argument.as_encoded_bytes().starts_with(b"-");
    let (options, named) = arguments.split_at(arguments.iter().take_while(is_option).count());

    table.iter().find_map(|(command, aliases)| {
        let mut names = aliases.iter().chain([command]);
        let rest = names.find_map(|name| strip_name(named, name))?;
        Some((*command, [options, rest].concat()))
    })
}

/// Returns the arguments after the words of `name`, if they begin with these words.
fn strip_name<'a>(arguments: &'a [OsString], name: &str) -> Option<&'a [OsString]> {
    name.split(' ').try_fold(arguments, |arguments, word| {
        let (first, rest) = arguments.split_first()?;
        first.eq_ignore_ascii_case(word).then_some(rest)
    })
}

/// Gives a long option its second dash. Drops `--verbose`, because progress is shown without it.
fn normalize_option(argument: &OsString) -> Option<OsString> {
    match argument.to_str() {
        Some("-v" | "-verbose" | "--verbose") => None,
        Some(text) if text.starts_with("-name=") || text.starts_with("-entropy=") => {
            Some(format!("-{text}").into())
        }
        _ => Some(argument.clone()),
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Groth16 {
    /// Create the initial key of a circuit. It cannot be used before `zkey contribute`
    #[command(after_help = super::ceremony::EXAMPLES)]
    Setup {
        /// Constraints of the circuit
        #[arg(default_value = "circuit.r1cs")]
        r1cs: PathBuf,
        /// Prepared powers of tau
        #[arg(default_value = "powersoftau.ptau")]
        ptau: PathBuf,
        /// Key file to write
        #[arg(default_value = "circuit_0000.zkey")]
        out: PathBuf,
    },
    /// Create a proof from a witness, and verify it before it is written
    Prove {
        /// Proving key
        #[arg(default_value = "circuit_final.zkey")]
        zkey: PathBuf,
        /// Witness
        #[arg(default_value = "witness.wtns")]
        wtns: PathBuf,
        #[command(flatten)]
        out: ProofTargets,
    },
    /// Compute the witness of a Circom circuit, and create a proof from it
    Fullprove {
        /// Values of the input signals, in JSON; - for standard input
        #[arg(default_value = "input.json")]
        input: PathBuf,
        /// Witness generator from `circom --wasm`
        #[arg(default_value = "circuit.wasm")]
        wasm: PathBuf,
        /// Proving key
        #[arg(default_value = "circuit_final.zkey")]
        zkey: PathBuf,
        #[command(flatten)]
        out: ProofTargets,
    },
    /// Verify a proof; exit code 1 if it is invalid
    Verify {
        /// Verification key: a JSON file, a .zkey, or the directory that `setup` wrote
        #[arg(default_value = "verification_key.json")]
        vkey: PathBuf,
        /// Public inputs
        #[arg(default_value = "public.json")]
        public: PathBuf,
        /// Proof
        #[arg(default_value = "proof.json")]
        proof: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ProofTargets {
    /// File to write the proof to
    #[arg(default_value = "proof.json")]
    pub(crate) proof: PathBuf,
    /// File to write the public inputs to
    #[arg(default_value = "public.json")]
    pub(crate) public: PathBuf,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Wtns {
    /// Compute the witness of a Circom circuit; does not need Node.js
    Calculate {
        /// Witness generator from `circom --wasm`
        #[arg(default_value = "circuit.wasm")]
        wasm: PathBuf,
        /// Values of the input signals, in JSON; - for standard input
        #[arg(default_value = "input.json")]
        input: PathBuf,
        /// File to write the witness to; only you can read it
        #[arg(default_value = "witness.wtns")]
        wtns: PathBuf,
    },
    /// Check that a witness satisfies all constraints; exit code 1 if it does not
    Check {
        /// Constraints of the circuit
        #[arg(default_value = "circuit.r1cs")]
        r1cs: PathBuf,
        /// Witness
        #[arg(default_value = "witness.wtns")]
        wtns: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum R1cs {
    /// Print the numbers of constraints, wires and inputs
    Info {
        /// Constraints of the circuit
        #[arg(default_value = "circuit.r1cs")]
        r1cs: PathBuf,
        /// The same file, as early versions of snarkjs took it
        #[arg(
            short = 'r',
            short_alias = 'c',
            long = "r1cs",
            hide = true,
            conflicts_with = "r1cs"
        )]
        legacy: Option<PathBuf>,
    },
    /// Convert constraints to another format
    #[command(subcommand)]
    Export(R1csExport),
}

#[derive(Debug, Subcommand)]
pub(crate) enum R1csExport {
    /// Write the constraints as JSON
    Json {
        /// Constraints of the circuit
        #[arg(default_value = "circuit.r1cs")]
        r1cs: PathBuf,
        /// File to write
        #[arg(default_value = "circuit.json")]
        out: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
#[command(rename_all = "lower")]
pub(crate) enum ZkeyExport {
    /// Write the verification key of a proving key
    VerificationKey {
        /// Proving key
        #[arg(default_value = "circuit_final.zkey")]
        zkey: PathBuf,
        /// File to write
        #[arg(default_value = "circuit_vk.json")]
        out: PathBuf,
    },
    /// Write the contract `Groth16Verifier`, with the function `verifyProof`
    SolidityVerifier {
        /// Proving key
        #[arg(default_value = "circuit_final.zkey")]
        zkey: PathBuf,
        /// File to write
        #[arg(default_value = "verifier.sol")]
        out: PathBuf,
    },
    /// Print a proof as the arguments of `verifyProof`
    SolidityCalldata {
        /// Public inputs
        #[arg(default_value = "public.json")]
        public: PathBuf,
        /// Proof
        #[arg(default_value = "proof.json")]
        proof: PathBuf,
    },
}
