//! The arguments of the command line.

pub(crate) mod ceremony;
pub(crate) mod keys;
pub(crate) mod snarkjs;

use std::path::PathBuf;
use std::sync::OnceLock;

use clap::{Parser, Subcommand, ValueEnum};
use proof::solidity;

use crate::applications;
use crate::source;

const EXAMPLES: &str = "Examples:
  zk-prove demo
  zk-prove mixer --help
  zk-prove prove --help

Exit codes: 0 done or accepted, 1 failed or rejected, 2 wrong command line, 3 the transaction took effect despite an error, or its outcome is unknown. `audit` has its own.
Keys, notes and passwords are read from files or prompts, never from arguments. Only the owner may have access to such a file; this is not checked for a keystore and its password, for a witness, or by the commands `groth16` and `wtns`.";

/// zk-SNARKs, from a circuit to a verifier contract (Groth16 over BN254 or BLS12-381)
#[derive(Debug, Parser)]
#[command(name = "zk-prove", version, after_help = EXAMPLES, arg_required_else_help = true)]
#[command(help_template = help_template(), mut_subcommands = if_chosen)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,

    /// Print the result as JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

/// The command that the first argument names, or `--version`. Building and visiting the options of
/// all commands would take as long as a small proof.
static CHOSEN: OnceLock<String> = OnceLock::new();

/// Returns false if the arguments name another command than `name`.
pub(crate) fn may_be_chosen(name: &str) -> bool {
    CHOSEN.get().is_none_or(|chosen| chosen == name)
}

/// Parses the arguments of this process, or exits.
pub(crate) fn parse() -> Arguments {
    let program = std::env::args_os().take(1);
    let rest = snarkjs::normalize(std::env::args_os().skip(1).collect());
    let first = rest.iter().find(|argument| *argument != "--json");
    if let Some(first) = first.and_then(|first| first.to_str())
        && (first == "--version" || Command::has_subcommand(first))
    {
        CHOSEN.get_or_init(|| first.to_owned());
    }
    command_line::parse_from(program.chain(rest).collect())
}

/// Completes a command that may be chosen, and empties any other.
fn if_chosen(command: clap::Command) -> clap::Command {
    match command.get_name() {
        name if may_be_chosen(name) => share_examples(command),
        name => clap::Command::new(name.to_owned()),
    }
}

/// Returns the layout of the main help page. clap itself has only one heading for all commands.
fn help_template() -> String {
    if CHOSEN.get().is_some() {
        return String::new();
    }

    let first_application = applications::APPLICATIONS.first().map(|entry| entry.name);
    let mut page = "{about}\n\n{usage-heading} {usage}\n".to_owned();

    let all = Command::augment_subcommands(clap::Command::default());
    for command in all
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
    {
        let name = command.get_name();
        let about = command.get_about().unwrap_or_default();
        page += match name {
            "demo" => "\nStart here:\n",
            _ if Some(name) == first_application => {
                "\nApplications, on the built-in chain or an Ethereum node:\n"
            }
            "setup" => {
                "\nProofs of a built-in statement, or of your arkworks, Circom or Noir circuit:\n"
            }
            "groth16" => "\nAs in snarkjs:\n",
            "halo2" => "\nOther proof systems, which are built separately:\n",
            "new" => "\nTools:\n",
            _ => "",
        };
        page += &format!("  {name:<14} {about}\n");
    }

    page + "  completions    Print completions for a shell\n\nOptions:\n{options}{after-help}"
}

/// Gives a command's examples to those of its subcommands that have none.
fn share_examples(command: clap::Command) -> clap::Command {
    let examples = command.get_after_help().cloned().unwrap_or_default();
    command.mut_subcommands(|inner| match inner.get_after_help() {
        Some(_) => share_examples(inner),
        None => share_examples(inner.after_help(examples.clone())),
    })
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the applications, and see what each of them hides
    Demo(crate::demo::Demo),
    #[command(flatten)]
    Application(applications::ApplicationCommand),
    /// Run a relayer, which pays the gas for users' anonymous calls
    #[command(after_help = crate::commands::relay::EXAMPLES)]
    Relay(Box<crate::commands::relay::Relay>),
    /// Create a circuit's proving and verification keys
    ///
    /// By default this is a single-party trusted setup, for development only: its creator could
    /// keep the toxic waste and forge proofs. For a secure key, hold a multi-party ceremony (see
    /// `zk-prove powersoftau --help`), and pass its result with --zkey.
    #[command(after_help = keys::EXAMPLES)]
    Setup(keys::Setup),
    /// Create a proof
    #[command(after_help = keys::EXAMPLES)]
    Prove(keys::Prove),
    /// Verify a proof; exit code 1 if it is invalid
    #[command(after_help = keys::CONTRACT_EXAMPLES)]
    Verify(keys::Verify),
    /// Deploy the verifier contract of a key
    ///
    /// It needs no Solidity compiler. A repeated command prints the address of the same contract.
    /// On a node, the default of --dir is a directory in zk-verifiers for the node's chain.
    #[command(after_help = keys::CONTRACT_EXAMPLES)]
    Deploy(Box<keys::Deploy>),
    /// Search for underconstrained signals and other soundness bugs
    Audit(crate::commands::audit::Audit),
    /// Describe a circuit or a file, or list the built-in statements
    #[command(after_help = "Examples:\n  zk-prove inspect\n  zk-prove inspect mixer")]
    Inspect {
        #[arg(help = format!("{}. Or a key, witness, proof or .ptau file", source::HELP))]
        circuit: Option<PathBuf>,
    },
    /// Export a verifier contract, calldata or constraints
    #[command(subcommand, after_help = keys::EXAMPLES)]
    Export(Export),
    /// Print a random input of a built-in statement, for tests only
    #[command(after_help = keys::EXAMPLES)]
    ExampleInput {
        /// Name of the statement, as in `zk-prove inspect`
        name: String,
    },
    /// Prove and verify with .zkey and .wtns files
    #[command(subcommand, after_help = snarkjs::EXAMPLES)]
    Groth16(snarkjs::Groth16),
    /// Compute or check a witness
    #[command(subcommand, after_help = snarkjs::EXAMPLES)]
    Wtns(snarkjs::Wtns),
    /// Describe constraints, or export them as JSON
    #[command(subcommand, after_help = snarkjs::R1CS_EXAMPLES)]
    R1cs(snarkjs::R1cs),
    /// Trusted setup, phase 1: powers of tau, for all circuits
    #[command(subcommand, name = "powersoftau", alias = "ptau", after_help = ceremony::EXAMPLES)]
    Ptau(ceremony::Ptau),
    /// Trusted setup, phase 2: one circuit's key, and its exports
    #[command(subcommand, after_help = ceremony::EXAMPLES)]
    Zkey(ceremony::Zkey),
    /// Halo2: membership and recursion, with a universal setup
    Halo2(crate::external::Forwarded),
    /// RISC Zero: prove a Rust program's execution; no trusted setup
    Zkvm(crate::external::Forwarded),
    /// Benchmark the proof systems, and write a comparison page
    #[command(after_help = crate::compare::EXAMPLES)]
    Compare(crate::compare::Compare),
    /// Create a Rust project with your own arkworks circuit
    #[command(after_help = crate::commands::new::EXAMPLES)]
    New(crate::commands::new::Arguments),
    /// Serve a page that proves in your browser
    #[command(after_help = "Example:\n  zk-prove browser    # then open the printed address")]
    Browser(web::ListenArgs),
    /// Answer one request of the JavaScript package keyproof-prover
    #[command(
        subcommand,
        hide = true,
        after_help = "Example:\n  zk-prove js-package protocol"
    )]
    JsPackage(crate::commands::package::Request),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Export {
    /// Print the verifier contract, in Solidity
    Solidity(keys::Solidity),
    /// Print a proof as calldata of a verifier contract
    Calldata {
        #[command(flatten)]
        files: keys::ProofFiles,
        /// Interface of the contract
        #[arg(long, value_enum, default_value_t)]
        abi: Abi,
    },
    /// Write the constraints as a .r1cs file, for a ceremony or for snarkjs
    #[command(after_help = ceremony::EXAMPLES)]
    R1cs {
        #[arg(help = source::HELP)]
        circuit: PathBuf,
        /// File to write
        out: PathBuf,
    },
}

#[derive(Debug, Clone, Copy, Default, ValueEnum)]
pub(crate) enum Abi {
    /// `verify(proof, inputs)` and `verifyUnpacked`, which revert unless the proof is valid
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

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    /// clap wraps longer lines, which then cannot be pasted.
    #[test]
    fn examples_fit_a_terminal_of_80_columns() {
        let mut commands = vec![super::Arguments::command()];
        while let Some(command) = commands.pop() {
            let help = command.get_after_help().unwrap_or_default().to_string();
            assert!(
                help.contains("Example") || command.is_disable_help_flag_set(),
                "{command}"
            );
            let mut examples = help.lines().filter(|line| line.starts_with("  "));
            assert_eq!(examples.find(|line| line.len() > 80), None);
            commands.extend(command.get_subcommands().cloned());
        }
    }
}
