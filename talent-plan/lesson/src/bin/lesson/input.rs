//! `lesson input`: completes the learner's own input for a circuit.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use lesson::{Error, Lesson, lessons};

#[derive(clap::Args)]
#[command(
    after_help = r#"Standard input is a JSON object with the values that you choose. The command computes the hashes that
follow from them, and takes the rest from the lesson's example. A text that is not a number stands for
its bytes. `leaves` lists a whole Merkle tree, with `null` for your own leaf.

Examples:
  echo '{"password": "correct horse", "key": 7}' | lesson input password > mine.json
  echo '{"secret": 42, "leaves": [11, 22, null, 44]}' | lesson input membership > mine.json"#
)]
pub(crate) struct Arguments {
    /// A lesson on a circuit, such as password or membership
    #[arg(value_parser = lessons::find)]
    lesson: &'static Lesson,
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    if io::stdin().is_terminal() {
        eprintln!("Type a JSON object with the values of your choice, and then press Ctrl-D.");
    }
    let chosen = serde_json::from_reader(io::stdin()).map_err(|error| {
        let line = error.line();
        format!("standard input is not a JSON object (line {line}); see `lesson input --help`")
    })?;

    let input = lessons::complete_input(arguments.lesson, &chosen)?;
    for rule in input.broken_rules {
        eprintln!("warning: a correct circuit rejects this input: {rule}");
    }

    writeln!(command_line::stdout(), "{:#}", input.json)?;
    Ok(ExitCode::SUCCESS)
}
