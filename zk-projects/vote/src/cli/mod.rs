//! The command `zk-prove vote`.

mod decryption_log;
mod demo;
mod deploy;
mod election;
mod page;
mod texts;

use std::fmt;
use std::io::Write;
use std::path::{Path, PathBuf};

use application::{
    Application, DemoReport, Profile, ProfileArgs, Error, Report, Result, ask_secret, json,
    read_secret,
};
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use command_line::print_to_stderr;
use gadgets::identity::Identity;
use gadgets::nullifier;
use serde::Serialize;
use zeroize::Zeroizing;

use self::deploy::Deploy;
use self::election::Election;
use crate::contract::Published;
use crate::record::Record;

const EXAMPLES: &str = r"Examples:
  zk-prove vote deploy --question 'Move the meeting?' --option yes --option no \
    --voters 2 --trustees 1
  ZK_PROVE_CHOICE=yes zk-prove vote cast --member voter-1.secret
  ZK_PROVE_CHOICE=no zk-prove vote cast --member voter-2.secret
  zk-prove vote tally --trustee trustee-1.key
  zk-prove vote audit --page result.html";

const TRUSTEE_EXAMPLES: &str = r"Examples:
  zk-prove vote new-trustee --trustee tia.key >> trustees.txt
  zk-prove vote deploy --question 'Move the meeting?' --option yes --option no \
    --voters 2 --trustee-list trustees.txt
  zk-prove vote join --trustee tia.key";

/// The variable with a voter's choice. The choice is never an argument, because other users of the
/// machine can see arguments.
const CHOICE: &str = "ZK_PROVE_CHOICE";

/// Hold a secret vote whose result anyone can check
#[derive(Debug, Parser)]
#[command(name = "vote", after_help = EXAMPLES)]
enum Command {
    /// As a trustee: create your key, and print its public part for the organiser
    #[command(after_help = TRUSTEE_EXAMPLES)]
    NewTrustee {
        /// File to create for the key; only you can read it
        #[arg(long, value_name = "FILE")]
        trustee: PathBuf,
    },
    /// Create a vote. It opens when all trustees have joined. If the command is interrupted, repeat
    /// it
    Deploy(Box<Deploy>),
    /// As a trustee: take part in creating the key of a vote. Run it again when all trustees have
    /// run it once
    #[command(after_help = TRUSTEE_EXAMPLES)]
    Join {
        #[command(flatten)]
        vote: VoteArgs,
        /// File with the trustee's key
        #[arg(long, value_name = "FILE")]
        trustee: PathBuf,
    },
    /// Encrypt your choice, and send it with a proof. The choice is read from ZK_PROVE_CHOICE, or
    /// from the terminal
    Cast {
        #[command(flatten)]
        vote: VoteArgs,
        /// File with the voter's secret
        #[arg(long, value_name = "FILE")]
        member: PathBuf,
    },
    /// Close a vote whose time is over, or in which all voters have voted
    Close(VoteArgs),
    /// As a trustee: publish your share of the decryption. The last share that is needed also
    /// publishes the result
    Tally {
        #[command(flatten)]
        vote: VoteArgs,
        /// File with the trustee's key
        #[arg(long, value_name = "FILE")]
        trustee: PathBuf,
    },
    /// Show a vote, and compare its voters and trustees with your lists. Verify its key and its
    /// ballots, and after the tally its counts
    Audit {
        #[command(flatten)]
        vote: VoteArgs,
        /// File to create: a page with the result, which can repeat the audit in a browser without
        /// a network
        #[arg(long, value_name = "FILE")]
        page: Option<PathBuf>,
        /// File with the voters' leaves. Check that exactly these people could vote
        #[arg(long, value_name = "FILE")]
        voter_list: Option<PathBuf>,
        /// File with the trustees' public keys. Check that exactly these people are trustees
        #[arg(long, value_name = "FILE")]
        trustee_list: Option<PathBuf>,
    },
}

#[derive(Debug, Args)]
struct VoteArgs {
    #[command(flatten)]
    place: ProfileArgs,
    /// Name of the vote. A directory can have several votes
    #[arg(long = "vote", value_name = "NAME", default_value = "first")]
    name: String,
}

/// The command `zk-prove vote`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::NewTrustee { trustee } => deploy::new_trustee(&trustee),
            Command::Deploy(deploy) => deploy.run(),
            Command::Join { vote, trustee } => {
                let key = read_secret(&trustee)?;
                vote.run(|election| {
                    election.join(&key)?;
                    if election.have_all_joined() {
                        election.confirm(&key)?;
                        print_to_stderr("You have confirmed the key. Your next step is the tally.");
                    } else {
                        print_to_stderr("Run this command again when all trustees have joined.");
                    }
                    Report::new(&Status::of(election))
                })
            }
            Command::Cast { vote, member } => cast(&vote, &read_secret(&member)?),
            Command::Close(vote) => vote.run(|election| {
                election.close()?;
                Report::new(&Status::of(election))
            }),
            Command::Tally { vote, trustee } => {
                let key = read_secret(&trustee)?;
                vote.run(|election| {
                    election.share(&key, |record| decryption_log::remember_totals(&key, record))?;
                    election.tally()?;
                    Report::new(&Status::of(election))
                })
            }
            Command::Audit {
                vote,
                page,
                voter_list,
                trustee_list,
            } => vote.run(|election| {
                if let Some(path) = voter_list {
                    deploy::check_voters(&path, &election.published.record)?;
                    print_to_stderr("The voters are those in your list.");
                }
                if let Some(path) = trustee_list {
                    deploy::check_trustees(&path, &election.published.record.trustees)?;
                    print_to_stderr("The trustees are those in your list.");
                }
                if page.is_none() && election.published.record.counts.is_empty() {
                    if election.have_all_joined() {
                        election.audit_ballots()?;
                    }
                    return Report::new(&Status::of(election));
                }
                let verifiers = election.audit()?;
                if let Some(path) = page {
                    write_page(
                        &path,
                        &page::render(&election.published, &verifiers, election.is_insecure())?,
                    )?;
                }
                Report::new(&Status {
                    audited: true,
                    ..Status::of(election)
                })
            }),
        }
    }

    fn demo(&self, profile: &mut Profile, _: &Path) -> Result<DemoReport> {
        demo::run(profile)
    }
}

impl VoteArgs {
    fn run(&self, command: impl FnOnce(&mut Election<'_>) -> Result<Report>) -> Result<Report> {
        self.place
            .run(|profile| command(&mut Election::find(profile, &self.name)?))
    }
}

fn cast(vote: &VoteArgs, voter: &Identity) -> Result<Report> {
    // Ask before the directory is locked, because the voter may take a while.
    let reader = vote.place.reader()?;
    let chain = reader.chain()?;
    let (_, published) = election::locate(&chain, &vote.name)?;
    election::check_genuine(&reader, &chain, &vote.name, &published.setup)?;
    let nullifier = nullifier::scoped(voter.secret(), published.record.scope());
    if published
        .record
        .ballots
        .iter()
        .any(|ballot| ballot.values.nullifier == nullifier)
    {
        let receipt = page::receipt(nullifier);
        return Err(Error::new(format_args!(
            "you have already voted. The result page will list your ballot as {receipt}"
        )));
    }
    let status = Status::at(&published, chain.block().timestamp);
    if status.seconds_left.is_none_or(|seconds| seconds == 0) {
        return Err(Error::new(format_args!(
            "the vote is not open, so nothing was sent.\n{status}"
        )));
    }
    print_to_stderr(status.to_string().trim_end());
    let choice = choose(&published.record)?;
    vote.run(|election| {
        // A new directory may have a vote with the same name and other options.
        reader.check_directory()?;
        let ballot = election.ballot(voter, choice)?;
        let (call, _) = election.prove(&ballot)?;
        let (gas, ballot) = (election.cast(&call)?, page::receipt(nullifier));
        Ok(Report::from_parts(
            format!(
                "Your ballot is counted ({gas} gas). The result page will list it as {ballot}."
            ),
            &json!({ "ballot": ballot, "gas": gas }),
        ))
    })
}

/// Returns the index of the option that the voter chooses.
fn choose(record: &Record) -> Result<usize> {
    let options = record.options.join(" | ");
    let typed = match std::env::var(CHOICE) {
        Ok(text) => {
            print_to_stderr(format_args!("Your choice is taken from {CHOICE}."));
            Zeroizing::new(text)
        }
        Err(_) => ask_secret("Your choice (not shown): ").map_err(|error| {
            Error::new(format_args!(
                "cannot ask for your choice ({error}): set {CHOICE} to one of {options}"
            ))
        })?,
    };
    let typed = Zeroizing::new(typed.trim().to_lowercase());
    let found = record
        .options
        .iter()
        .position(|option| option.to_lowercase() == *typed);
    found.ok_or_else(|| {
        Error::new(format_args!(
            "your choice is not one of {options}; nothing was sent"
        ))
    })
}

/// Writes a new file. Removes it again if it is incomplete.
fn write_page(path: &Path, html: &str) -> Result<()> {
    let mut file = std::fs::File::create_new(path).map_err(Error::file(path))?;
    let written = file.write_all(html.as_bytes());
    written.map_err(|error| {
        let _ = std::fs::remove_file(path);
        Error::file(path)(error)
    })?;
    print_to_stderr(format_args!(
        "Wrote {}. It contains no secret, so you can publish it.",
        path.display()
    ));
    Ok(())
}

/// The state of a vote.
#[derive(Serialize)]
struct Status {
    question: String,
    options: Vec<String>,
    voters: u32,
    ballots: usize,
    duration_s: u32,
    /// Seconds until the end; `None` after `close`.
    seconds_left: Option<u64>,
    /// True until all trustees have joined and confirmed.
    waits_for_trustees: bool,
    shares: usize,
    threshold: u8,
    /// The trustees' public keys.
    trustees: Vec<String>,
    /// Number of trustees that have published their part of the key.
    joined: usize,
    /// The votes for each option; empty before the tally.
    counts: Vec<u64>,
    audited: bool,
}

impl Status {
    fn of(election: &Election<'_>) -> Self {
        Self::at(&election.published, election.now())
    }

    fn at(published: &Published, now: u64) -> Self {
        let record = &published.record;
        let end = published.end.filter(|_| !published.is_closed);
        Self {
            question: record.question.clone(),
            options: record.options.clone(),
            voters: record.voters,
            ballots: record.ballots.len(),
            seconds_left: end.map(|end| end.saturating_sub(now)),
            duration_s: published.setup.duration,
            waits_for_trustees: published.end.is_none(),
            shares: record.shares.len(),
            threshold: record.threshold,
            trustees: record
                .trustees
                .iter()
                .copied()
                .map(deploy::public_key_text)
                .collect(),
            joined: record.dealings.len(),
            counts: record.counts.clone(),
            audited: false,
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            voters,
            ballots,
            shares,
            threshold,
            ..
        } = self;
        writeln!(out, "{}", self.question)?;
        let (trustees, joined) = (self.trustees.len(), self.joined);
        if self.waits_for_trustees || self.seconds_left.is_some() {
            let options = self.options.join(" | ");
            writeln!(
                out,
                "Options: {options}. Voters: {voters}. Duration: {} s. Any {threshold} of {trustees} trustees can decrypt.",
                self.duration_s
            )?;
            return match self.seconds_left {
                None if joined < trustees => writeln!(
                    out,
                    "Trustees that have run `zk-prove vote join`: {joined} of {trustees}."
                ),
                None => writeln!(
                    out,
                    "All trustees have joined. Those who have not confirmed the key must run `zk-prove vote join` again."
                ),
                Some(0) => writeln!(
                    out,
                    "The time is over. The trustees can run `zk-prove vote tally`."
                ),
                Some(seconds) => {
                    writeln!(out, "The vote is open for {} min.", seconds.div_ceil(60))
                }
            };
        }
        let width = self
            .options
            .iter()
            .map(|name| name.chars().count())
            .max()
            .unwrap_or(0);
        for (option, count) in self.options.iter().zip(&self.counts) {
            let bar = "#".repeat((count * 30).div_ceil(*ballots.max(&1) as u64) as usize);
            writeln!(out, "  {option:width$}  {count:>4}  {bar}")?;
        }
        writeln!(
            out,
            "The vote is closed: {ballots} of {voters} voters took part."
        )?;
        if self.counts.is_empty() {
            writeln!(
                out,
                "{shares} of the {threshold} required trustees have run `zk-prove vote tally`."
            )?;
        }
        if self.audited {
            writeln!(
                out,
                "All proofs are valid, and the counts are the decrypted sum of the ballots."
            )?;
        }
        Ok(())
    }
}
