//! `lesson`: the command line for learners.

mod compare;
mod embedded;
mod hint;
mod input;
mod new;
mod plan;
mod repair;
mod report;
mod story;
mod test;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Tests the programs that you write for the keyproof course.
///
/// Without a command, it builds your program and runs the stages of your lesson, from the current
/// one up to the first failure.
#[derive(Parser)]
#[command(name = "lesson", args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
#[group(skip)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    test: test::Arguments,
}

const EXAMPLES: &str = "\
Examples:
  lesson new my-database           create a repository for the first lesson
  lesson                           test the program in the current directory
  lesson --watch                   test it again after each change
  lesson --lesson 2 -- ./my-kvs    test a program without a repository

Exit codes: 0 all stages passed, 1 a stage failed, 2 a stage could not run or another error occurred";

#[derive(Subcommand)]
enum Command {
    /// Create a repository with starter code
    New(new::Arguments),
    /// Add the next program to your portfolio, or return to an earlier one
    Start(new::StartArguments),
    /// Show a hint for the last failure: first a question, then the idea, then the solution
    Hint(hint::Arguments),
    /// Benchmark your store against the project's under the same workload
    Compare(compare::Arguments),
    /// Show one simulated run of Raft or Percolator, as text or as a web page
    Story(story::Arguments),
    /// Complete your own input for a circuit with its commitment and its Merkle path
    Input(input::Arguments),
    /// Run the stages of all finished lessons, and print a page about the results
    #[command(after_help = "Example:\n  lesson report > REPORT.md")]
    Report,
    /// Show your progress on one screen
    List(plan::ListArguments),
    /// Tick off a reading or a task that has no stages
    Done(plan::DoneArguments),
    /// Show the calendar of the course, with hours, prerequisites and your progress
    Plan(plan::Arguments),
    /// Find and fix a bug in a copy of keyproof
    Repair(repair::Arguments),
}

fn main() -> ExitCode {
    // The lessons also work without the cleaner.
    let _cleaner = lesson::start_cleaner();
    let arguments: Arguments = command_line::parse();
    lesson::course::set_fallback(embedded::unpack);

    let result =
        lesson::project::check_current_directory().and_then(|()| match arguments.command {
            None if arguments.test.program.is_empty() && repair::is_in_copy() => repair::check(),
            None => test::run(&arguments.test),
            Some(Command::Hint(_)) if repair::is_in_copy() => repair::hint(),
            Some(Command::New(arguments)) => new::run(&arguments),
            Some(Command::Start(arguments)) => new::start(&arguments),
            Some(Command::Hint(arguments)) => hint::run(&arguments),
            Some(Command::Compare(arguments)) => compare::run(&arguments),
            Some(Command::Story(arguments)) => story::run(&arguments),
            Some(Command::Input(arguments)) => input::run(&arguments),
            Some(Command::Report) => report::run(),
            Some(Command::List(arguments)) => plan::list(&arguments),
            Some(Command::Done(arguments)) => plan::done(&arguments),
            Some(Command::Plan(arguments)) => plan::run(&arguments),
            Some(Command::Repair(arguments)) => repair::run(&arguments),
        });

    result.unwrap_or_else(|error| {
        command_line::print_to_stderr(format_args!("error: {error}"));
        ExitCode::from(2)
    })
}
