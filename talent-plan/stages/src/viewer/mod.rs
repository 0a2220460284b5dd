//! Builds a self-contained web page that steps through a simulated run.
//!
//! The page is `page.html`, with the style sheet, the script and the [`Run`] as JSON inside it.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::json;

use crate::{Failure, Stop};

const FILE: &str = "viewer.html";
/// The page has this many of the last steps, whatever they are.
const RECENT_STEPS: usize = 1500;
/// Earlier steps that changed something fill the page up to this number.
const MAX_STEPS: usize = 4000;

/// One event of a run, with the reaction to it.
#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Step {
    /// A name that is unique in the run, if a [`Request`] may refer to the step.
    pub(crate) id: Option<String>,
    /// The simulated time in milliseconds.
    pub(crate) ms: u64,
    /// The sender, if a message arrives.
    pub(crate) from: Option<String>,
    /// The node that handles the event; `None` for something that the simulator does.
    pub(crate) node: Option<String>,
    pub(crate) event: String,
    /// The node's reaction to the event, such as a vote or a write.
    pub(crate) effects: String,
    /// True for a step that changes nothing, such as a heartbeat.
    pub(crate) is_routine: bool,
    /// True for a fault or a new leader.
    pub(crate) is_landmark: bool,
    /// True for a step whose result breaks the rule. The cause may be much earlier.
    pub(crate) is_marked: bool,
    /// The event and the answer as the program saw and printed them.
    pub(crate) exchange: Option<[String; 2]>,
    /// The state of the affected Raft server after this step.
    pub(crate) server: Option<Server>,
    /// The state of the network after this step, if it has changed.
    pub(crate) network: Option<Network>,
}

/// The state of a Raft server, as far as its answers reveal it.
#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Server {
    pub(crate) id: u64,
    /// The role, or `down`.
    pub(crate) role: String,
    pub(crate) term: u64,
    /// The candidates that it has voted for in this term.
    pub(crate) votes: Vec<u64>,
    /// The index of the last entry in its snapshot.
    pub(crate) snapshot: u64,
    /// The term of that entry; `None` if no message has revealed it.
    pub(crate) snapshot_term: Option<u64>,
    /// The highest index that it has applied, or has announced as committed.
    pub(crate) committed: u64,
    pub(crate) log: Vec<Entry>,
    /// For a leader, the `prevLogIndex` that it has last sent to each follower.
    pub(crate) assumed: BTreeMap<u64, u64>,
}

/// An entry of a Raft log.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Entry {
    pub(crate) index: u64,
    /// `None` if no message has revealed it.
    pub(crate) term: Option<u64>,
    /// The command as JSON; `None` if no message has revealed it.
    pub(crate) command: Option<String>,
}

/// The faults of the network.
#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Network {
    /// The servers that can reach each other. Empty if there is no partition.
    pub(crate) groups: Vec<Vec<u64>>,
    /// True if it loses, delays and repeats messages.
    pub(crate) is_unreliable: bool,
}

/// A request of a client, from its first sending to its reply.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Request {
    pub(crate) client: u64,
    /// The command, with its result if it has one.
    pub(crate) label: String,
    pub(crate) sent_ms: u64,
    pub(crate) replied_ms: Option<u64>,
    /// The id of the step that produced the reply.
    pub(crate) step: Option<String>,
    /// True if its result contradicts that of another marked request.
    pub(crate) is_marked: bool,
}

/// All that the page shows, besides the failure.
#[derive(Default)]
pub(crate) struct Run {
    pub(crate) title: String,
    pub(crate) steps: Vec<Step>,
    pub(crate) requests: Vec<Request>,
    /// The index at which two servers have applied different commands.
    pub(crate) disputed_index: Option<u64>,
    /// The state that a correct server has at the last step, if a model knows it.
    pub(crate) correct: Option<Server>,
}

impl Run {
    /// Writes the page into `directory`, and tells the learner about it in `failure`.
    pub(crate) fn attach_to(self, failure: &mut Failure, directory: &Path) {
        // The failure is complete without the page.
        if let Ok(path) = self.write(failure, directory) {
            let line = format!("Step through this run in your browser: {}", path.display());
            failure.timeline.push(line);
        }
    }

    /// Like [`Self::attach_to`], for any reason to stop.
    pub(crate) fn attach_if_failed(self, mut stop: Stop, directory: &Path) -> Stop {
        if let Stop::Failed(failure) = &mut stop {
            self.attach_to(failure, directory);
        }
        stop
    }

    /// Writes the page into `directory`, and returns its path.
    pub(crate) fn write(self, failure: &Failure, directory: &Path) -> io::Result<PathBuf> {
        let path = directory.join(FILE);
        std::fs::write(&path, self.page(Some(failure)))?;
        Ok(path)
    }

    /// Returns the page as HTML.
    pub(crate) fn page(self, failure: Option<&Failure>) -> String {
        let all_steps = self.steps.len();
        let steps = without_repeated_states(shortened(self.steps));
        let failure = failure.map(
            |failure| json!({"why": failure.why, "expected": failure.expected, "got": failure.got}),
        );
        let run = json!({
            "title": self.title,
            "failure": failure,
            "omittedSteps": all_steps - steps.len(),
            "steps": steps,
            "requests": self.requests,
            "disputedIndex": self.disputed_index,
            "correct": self.correct,
        });

        // The texts contain the output of the learner's program, which must not end the element.
        let run = run.to_string().replace('<', "\\u003c");
        include_str!("page.html")
            .replace("/* style */", include_str!("page.css"))
            .replace("/* script */", include_str!("page.js"))
            .replace("/* run */", &run)
    }
}

/// Drops the oldest and least important steps of a long run.
fn shortened(steps: Vec<Step>) -> Vec<Step> {
    let mut kept = Vec::new();
    for step in steps.into_iter().rev() {
        let limit = if step.is_routine {
            RECENT_STEPS
        } else {
            MAX_STEPS
        };
        if kept.len() < limit || step.is_marked || step.node.is_none() {
            kept.push(step);
        }
    }

    kept.reverse();
    kept
}

/// Removes each server state that equals the previous one of the same server.
fn without_repeated_states(mut steps: Vec<Step>) -> Vec<Step> {
    let mut latest = HashMap::new();
    for step in &mut steps {
        let is_repeated =
            |server: &mut Server| latest.insert(server.id, server.clone()).as_ref() == Some(server);
        step.server.take_if(is_repeated);
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(event: &str) -> Step {
        Step {
            node: Some("server 1".into()),
            event: event.into(),
            ..Step::default()
        }
    }

    #[test]
    fn long_run_keeps_its_old_marked_step() {
        let mut steps = vec![step("filler"); 2 * MAX_STEPS];
        steps[1].is_marked = true;

        let kept = shortened(steps);

        assert_eq!(kept.len(), MAX_STEPS + 1);
        assert!(kept[0].is_marked);
    }

    #[test]
    fn output_of_the_program_cannot_add_markup() {
        let run = Run {
            steps: vec![step("</script><img src=x>")],
            ..Run::default()
        };

        let page = run.page(None);

        assert!(page.contains("img src=x") && !page.contains("<img"));
    }
}
