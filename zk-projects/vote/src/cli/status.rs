//! The report that most commands print.

use std::fmt;

use serde::Serialize;

use super::election::Election;
use super::lists;

/// Length of the bar of an option that has all votes, in characters.
const BAR_WIDTH: u64 = 30;

/// The state of a vote.
#[derive(Serialize)]
pub(super) struct Status {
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
    pub(super) audited: bool,
}

impl Status {
    pub(super) fn new(election: &Election<'_>) -> Self {
        let published = &election.published;
        let record = &published.record;
        let end = published.end.filter(|_| published.closed_in.is_none());
        Self {
            question: record.question.clone(),
            options: record.options.clone(),
            voters: record.voters,
            ballots: record.ballots.len(),
            seconds_left: end.map(|end| end.saturating_sub(election.now)),
            duration_s: published.setup.duration,
            waits_for_trustees: published.end.is_none(),
            shares: record.shares.len(),
            threshold: record.threshold,
            trustees: record
                .trustees
                .iter()
                .copied()
                .map(lists::public_key_text)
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

        let trustees = self.trustees.len();
        let joined = self.joined;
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
                Some(_) if *ballots == *voters as usize => writeln!(
                    out,
                    "All voters have voted. The trustees can run `zk-prove vote tally`."
                ),
                Some(seconds) => {
                    writeln!(out, "The vote is open for {} min.", seconds.div_ceil(60))
                }
            };
        }

        let widths = self.options.iter().map(|name| name.chars().count());
        let width = widths.max().unwrap_or(0);
        let total = self.ballots.max(1) as u64;
        for (option, count) in self.options.iter().zip(&self.counts) {
            let bar = "#".repeat((count * BAR_WIDTH).div_ceil(total) as usize);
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
