//! The trace of a run: a hash of all events and, if recorded, their descriptions.

use serde::Serialize;

use crate::random::mix;
use crate::{NodeId, Time};

/// The description of one event in a run.
#[derive(Clone, Debug, Serialize)]
pub struct Line {
    /// Number of the event in the run.
    pub event: u64,
    /// True time of the event in microseconds.
    pub time_us: u64,
    /// The server on which the event happened; 0 if the event does not belong to a single server.
    pub node: NodeId,
    /// Description of the event.
    pub what: String,
    /// State of the server after the event; `None` if the server is not running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
}

/// The hash of all events of a run, and their descriptions if they are recorded.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    hash: u64,
    lines: Option<Vec<Line>>,
}

impl Trace {
    /// Returns a trace that records the descriptions of all events.
    #[must_use]
    pub fn recording() -> Self {
        Self {
            hash: 0,
            lines: Some(Vec::new()),
        }
    }

    /// Returns the hash of all events so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the recorded descriptions.
    #[must_use]
    pub fn into_lines(self) -> Vec<Line> {
        self.lines.unwrap_or_default()
    }

    /// Adds the numbers that describe an event to the hash.
    pub fn mix(&mut self, numbers: &[u64]) {
        for number in numbers {
            self.hash = mix(self.hash.rotate_left(7) ^ number);
        }
    }

    /// Returns whether descriptions are recorded.
    #[must_use]
    pub fn is_recording(&self) -> bool {
        self.lines.is_some()
    }

    /// Adds the description of an event if descriptions are recorded. Otherwise the description is
    /// not even computed.
    pub fn line(
        &mut self,
        event: u64,
        time: Time,
        node: NodeId,
        text: impl FnOnce() -> (String, Option<String>),
    ) {
        if let Some(lines) = &mut self.lines {
            let (what, state) = text();
            let time_us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
            lines.push(Line {
                event,
                time_us,
                node,
                what,
                state,
            });
        }
    }
}
