//! The calls that a user has given to relayers. Each one is kept until its outcome is final.

use std::collections::BTreeSet;

use application::{Profile, Result, notice};
use chain::Contract;
use serde::{Deserialize, Serialize};

use crate::call::{Call, CallState};
use crate::{FOLDER, read_or_default};

const FILE: &str = "posted.json";

#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The description of [`crate::Route::submit`].
    pub(crate) what: String,
    pub(crate) call: Call,
    /// True if the user was told the outcome.
    pub(crate) is_reported: bool,
}

impl Entry {
    /// Returns the message about `state`, unless the user already knows it.
    fn unreported_message(&self, state: CallState<'_>) -> Option<String> {
        let what = first_line(&self.what);
        Some(match state {
            CallState::Open if self.is_reported => format!(
                "WARNING: a reorganisation of the chain has undone {what}, so its outcome is unknown. {ADVICE}."
            ),
            CallState::Open => format!("The outcome of {what} is still unknown. {ADVICE}."),
            _ if self.is_reported => return None,
            CallState::Included(event) => {
                format!("Settled: {what} took effect in block {}.", event.block)
            }
            CallState::Superseded(event) => format!(
                "Settled: a relayer can no longer send {what}, because another call replaced it in block {}.",
                event.block
            ),
        })
    }
}

pub(crate) const ADVICE: &str = "The relayer can still send it. It is safe to repeat the same command, also with another relayer";

/// Returns the part of a description that may be printed.
pub(crate) fn first_line(what: &str) -> &str {
    what.lines().next().unwrap_or_default()
}

pub(crate) fn read(profile: &Profile) -> Result<Vec<Entry>> {
    read_or_default(&profile.reader().directory().join(FOLDER).join(FILE))
}

pub(crate) fn write(profile: &Profile, entries: &[Entry]) -> Result<()> {
    profile.write_file(FOLDER, FILE, &serde_json::to_vec(entries)?)
}

/// Prints to standard error what became of the calls of `contract` that earlier commands gave to
/// relayers. [`crate::RouteArgs::route`] does this too.
///
/// # Errors
///
/// If the chain or the profile cannot be read.
pub fn settle(profile: &mut Profile, contract: Contract) -> Result<()> {
    // Ask even without earlier calls, so that the node does not learn whether there are any.
    let last_final = profile.finalized()?.block().number;
    let events = profile.latest()?.events(contract)?;

    let entries = read(profile)?.into_iter();
    let (own, mut kept): (Vec<_>, Vec<_>) =
        entries.partition(|entry| entry.call.to() == contract.address);
    if own.is_empty() {
        return Ok(());
    }

    let mut messages = BTreeSet::new();
    for mut entry in own {
        let state = entry.call.state(&events);
        messages.extend(entry.unreported_message(state));
        entry.is_reported = !matches!(state, CallState::Open);
        match state {
            CallState::Included(event) | CallState::Superseded(event)
                if event.block <= last_final => {}
            _ => kept.push(entry),
        }
    }

    messages.into_iter().for_each(notice);
    write(profile, &kept)
}
