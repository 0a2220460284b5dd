//! Runs the commands.

pub(crate) mod audit;
pub(crate) mod browser;
mod ceremony;
mod contract;
mod export;
mod groth16;
mod inspect;
pub(crate) mod new;
#[cfg(feature = "noir")]
pub(crate) mod noir;
pub(crate) mod package;
mod r1cs;
pub(crate) mod relay;
mod statement;

use curves::with_curve;

use crate::args::{Arguments, Command};
use crate::error::CliError;
use crate::formats::curve_of;
use crate::output::{self, Output};
use crate::statements;

/// The outcome of a command, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CommandStatus {
    /// The command succeeded. A command that checks a file or a proof found it valid.
    Done,
    /// The audit found no fault, but has not proved or searched everything.
    Undecided,
    /// The command found that the checked file or proof is invalid.
    Rejected,
    /// The audit could not examine a circuit, and has printed the error.
    Failed,
}

impl CommandStatus {
    /// Returns the outcome of a command that checks a file or a proof.
    pub(crate) fn from_accepted(accepted: bool) -> Self {
        if accepted { Self::Done } else { Self::Rejected }
    }
}

/// Runs the command that the user entered.
pub(crate) fn run(arguments: Arguments) -> Result<CommandStatus, CliError> {
    let json = arguments.json;
    let output = Output { json };

    if let Some(warning) = command_line::DEBUG_BUILD_WARNING
        && is_compute_bound(&arguments.command)
        && !json
    {
        command_line::print_to_stderr(format_args!("zk-prove: {warning}"));
    }

    match arguments.command {
        Command::Browser(listen) => browser::serve(&listen),
        Command::ExampleInput { name } => output::text(&statements::find(&name)?.sample()),
        Command::Setup(arguments) => statement::setup(&arguments, output),
        Command::Prove(arguments) => statement::prove(&arguments, output),
        Command::Verify(arguments) => statement::verify(&arguments, output),
        Command::Deploy(arguments) => with_curve!(curve_of(&[&arguments.keys]), E => {
            output.finish(contract::deploy::<E>(&arguments)?)
        }),
        Command::Export(command) => export::run(command, output),
        Command::Audit(arguments) => Ok(audit::run(&arguments, output)),
        Command::Inspect { circuit } => inspect::run(circuit.as_deref(), output),
        Command::Ptau(command) => ceremony::ptau(command, output),
        Command::Zkey(command) => ceremony::zkey(command, output),
        Command::Groth16(command) => groth16::run(command, output),
        Command::Wtns(command) => groth16::wtns(command, output),
        Command::R1cs(command) => r1cs::run(command, output),
        Command::JsPackage(request) => package::run(request),
        Command::Halo2(rest) => Err(crate::external::run("halo2", &rest, json)),
        Command::Zkvm(rest) => Err(crate::external::run("zkvm", &rest, json)),
        Command::Compare(options) => crate::compare::run(&options, output),
        Command::Demo(demo) => crate::demo::run(&demo, output),
        Command::New(arguments) => new::run(&arguments, output),
        Command::Relay(relay) => relay.run(output),
        Command::Application(command) => command.run(output),
    }
}

/// Returns true for the commands whose speed users compare with that of other provers.
fn is_compute_bound(command: &Command) -> bool {
    matches!(
        command,
        Command::Demo(_)
            | Command::Setup(_)
            | Command::Prove(_)
            | Command::Groth16(_)
            | Command::Wtns(_)
            | Command::Ptau(_)
            | Command::Zkey(_)
            | Command::Halo2(_)
    )
}
