//! The list of applications. Their commands, `demo` and the commands for built-in
//! statements all come from this list.

use application::Application;
use clap::error::ErrorKind;
use clap::{ArgMatches, Command, FromArgMatches, Subcommand};

use crate::args::may_be_chosen;
use crate::commands::CommandStatus;
use crate::commands::browser::PROVER;
use crate::error::CliError;
use crate::output::Output;
use crate::statements::{BuiltIn, Proves};

/// An application and its statements.
pub(crate) struct Entry {
    /// The name of the application's command.
    pub(crate) name: &'static str,
    pub(crate) application: &'static dyn Application,
    pub(crate) statements: &'static [&'static dyn BuiltIn],
}

/// The applications of `zk-prove`, in the order in which the course in `talent-plan` covers them.
#[rustfmt::skip]
pub(crate) const APPLICATIONS: &[Entry] = &[
    Entry { name: "password", application: &password_verifier::cli::App, statements: &[
        &Proves::<password_verifier::Login>::new("log in with a password that the verifier never sees"),
    ] },
    Entry { name: "merkle", application: &merkle_proof::cli::App, statements: &[
        &Proves::<merkle_proof::Membership>::new("send a message as a member of a group, one on each subject"),
        &Proves::<merkle_proof::PublicMembership>::new("show that a public value is in a list"),
    ] },
    Entry { name: "mixer", application: &mixer::cli::App, statements: &[
        &Proves::<mixer::Withdraw>::new("withdraw from a pool of equal deposits without showing which was yours"),
    ] },
    Entry { name: "token", application: &token_transfer::cli::App, statements: &[
        &Proves::<token_transfer::JoinSplit>::new("transfer notes of a token without showing amounts or owners"),
    ] },
    Entry { name: "login", application: &login::cli::App { prover: &PROVER }, statements: &[
        &Proves::<login::Credential>::new("show a minimum age and a region, under a pseudonym"),
    ] },
    Entry { name: "vote", application: &vote::cli::App { prover: &PROVER }, statements: &[
        &Proves::<vote::Ballot>::new("cast an encrypted ballot as one of the voters"),
        &Proves::<vote::UntaggedBallot>::new("the same, only for votes and keys of release 0.5 or earlier"),
        &Proves::<vote::Decryption>::new("decrypt the total of a vote with a trustee's share of the key"),
    ] },
    Entry { name: "rollup", application: &rollup::cli::App, statements: &[
        &Proves::<rollup::Batch<16>>::new("apply 16 deposits, transfers and exits to the accounts of a rollup"),
        &Proves::<rollup::Batch<2>>::new("the same for 2 operations, with a smaller key"),
    ] },
    Entry { name: "light-client", application: &light_client::cli::App, statements: &[
        &Proves::<light_client::statement::Quorum>::new("show that more than two thirds of a committee have signed"),
    ] },
];

/// Returns the application with this name.
pub(crate) fn find(name: &str) -> Option<&'static Entry> {
    APPLICATIONS.iter().find(|entry| entry.name == name)
}

/// The command of an application, as the user entered it.
#[derive(Debug)]
pub(crate) struct ApplicationCommand {
    name: String,
    arguments: ArgMatches,
}

impl ApplicationCommand {
    /// Runs the command, and prints its result.
    pub(crate) fn run(&self, output: Output) -> Result<CommandStatus, CliError> {
        let entry = find(&self.name).expect("clap accepts only the commands in the list");
        if self.arguments.subcommand_name() == Some("demo") {
            return crate::demo::run_applications(std::slice::from_ref(entry), output);
        }

        output.finish(entry.application.run(&self.arguments)?)
    }
}

impl FromArgMatches for ApplicationCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let missing = || clap::Error::new(ErrorKind::MissingSubcommand);
        let (name, arguments) = matches.subcommand().ok_or_else(missing)?;
        Ok(Self {
            name: name.to_owned(),
            arguments: arguments.clone(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Subcommand for ApplicationCommand {
    fn augment_subcommands(command: Command) -> Command {
        let demo =
            Command::new("demo").about("Run an example on a temporary chain, and explain it");
        let entries = APPLICATIONS
            .iter()
            .filter(|entry| may_be_chosen(entry.name));
        command.subcommands(entries.map(|entry| {
            let command = entry.application.command().name(entry.name);
            command.subcommand(&demo)
        }))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        find(name).is_some()
    }
}
