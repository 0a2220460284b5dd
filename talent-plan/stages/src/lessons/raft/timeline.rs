//! The events of a simulated run, in words.

use serde_json::Value;

use super::answer::{Answer, without_padding};
use super::cluster::Source;
use crate::diagram::Step;

/// All events, each with the answer that a server gave to it.
#[derive(Default)]
pub(super) struct Timeline {
    events: Vec<(Step, Option<Source>)>,
}

impl Timeline {
    /// Adds something that the simulator did.
    pub(super) fn note(&mut self, now: u64, actor: &str, text: &str) {
        let step = Step {
            ms: now,
            event: format!("{actor:9} {}", without_padding(text)),
            ..Step::default()
        };
        self.events.push((step, None));
    }

    /// Adds an event of a server with its answer. `is_new_state` says that the role or the term
    /// has changed.
    pub(super) fn event(
        &mut self,
        source: Source,
        event: &Value,
        answer: &Answer,
        is_new_state: bool,
    ) {
        let mut effects = Vec::new();
        if is_new_state {
            effects.push(format!("{} in term {}", answer.role, answer.term));
        }

        for sent in &answer.send {
            let message = &sent.message;
            match message["type"].as_str() {
                Some("RequestVoteReply") if message["voteGranted"] == true => {
                    effects.push("votes for it".into());
                }
                Some("RequestVoteReply") => effects.push("refuses".into()),
                Some("AppendEntriesReply") if message["success"] == false => {
                    effects.push("refuses".into());
                }
                _ => {}
            }
        }

        for (verb, is_null) in [("writes", false), ("removes", true)] {
            let changes = answer
                .write
                .iter()
                .filter(|(_, value)| value.is_null() == is_null);
            let keys = list(changes.map(|(key, _)| key.clone()));
            if !keys.is_empty() {
                effects.push(format!("{verb} {keys}"));
            }
        }

        if let Some(install) = &answer.install {
            effects.push(format!("installs snapshot {}", install.index));
        }
        if !answer.apply.is_empty() {
            let entries = answer
                .apply
                .iter()
                .map(|entry| format!("{}={}", entry.index, entry.command));
            effects.push(format!("applies {}", list(entries)));
        }
        if !answer.reply.is_empty() {
            let replies = answer
                .reply
                .iter()
                .map(|reply| format!("{} to client {}", reply.result, reply.client));
            effects.push(format!("replies {}", list(replies)));
        }

        let sender = event["from"].as_u64().map(|id| format!("server {id}"));
        let client = event["client"].as_u64().map(|_| "clients".to_owned());
        let step = Step {
            ms: event["now"].as_u64().unwrap_or_default(),
            from: sender.or(client),
            node: Some(format!("server {}", source.id)),
            event: without_padding(&describe(event)),
            effects: without_padding(&effects.join("; ")),
            is_routine: effects.is_empty() && event["event"] != "propose",
            is_marked: false,
        };
        self.events.push((step, Some(source)));
    }

    /// Returns one line for each event.
    pub(super) fn all(&self) -> impl Iterator<Item = String> {
        self.events.iter().map(|(step, _)| line(step))
    }

    /// Returns the lines of the events that changed something.
    pub(super) fn important(&self) -> Vec<String> {
        let important = self.events.iter().filter(|(step, _)| !step.is_routine);
        important.map(|(step, _)| line(step)).collect()
    }

    /// Returns all events for a diagram, and marks those with the answers `marked`.
    pub(super) fn steps(&self, marked: &[Source]) -> Vec<Step> {
        let mark = |(step, source): &(Step, Option<Source>)| Step {
            is_marked: source.is_some_and(|source| marked.contains(&source)),
            // The reader wants to count the votes, also those that decide nothing.
            is_routine: step.is_routine && !step.event.starts_with("RequestVoteReply"),
            ..step.clone()
        };
        self.events.iter().map(mark).collect()
    }
}

fn line(step: &Step) -> String {
    let Step {
        ms, event, effects, ..
    } = step;
    match &step.node {
        None => format!("{ms:>6}  {event}"),
        Some(node) if effects.is_empty() => format!("{ms:>6}  {node}  {event}"),
        Some(node) => format!("{ms:>6}  {node}  {event}  => {effects}"),
    }
}

/// Joins the items, and shortens a long list.
fn list(items: impl Iterator<Item = String>) -> String {
    let items: Vec<_> = items.collect();
    match items.len() {
        0..=3 => items.join(", "),
        length => format!("{} and {} more", items[..2].join(", "), length - 2),
    }
}

fn describe(event: &Value) -> String {
    match event["event"].as_str().unwrap_or_default() {
        "message" => describe_message(&event["from"], &event["message"]),
        "propose" => format!("propose {}", event["command"]),
        "snapshot" => format!("snapshot up to entry {}", event["index"]),
        "request" => format!(
            "request {} of client {}: {}",
            event["number"], event["client"], event["command"]
        ),
        other => other.to_owned(),
    }
}

fn describe_message(from: &Value, message: &Value) -> String {
    let mut text = format!(
        "{} from {from}:",
        message["type"].as_str().unwrap_or("message")
    );

    for (name, value) in message.as_object().into_iter().flatten() {
        // A program with one type for all messages prints these fields in every message.
        let is_unused = (name == "voteGranted" && message["type"] != "RequestVoteReply")
            || (name == "success" && message["type"] != "AppendEntriesReply");
        match value {
            _ if is_unused => {}
            Value::Array(items) => text += &format!(" {name}=[{}]", items.len()),
            Value::Number(_) | Value::Bool(_) => text += &format!(" {name}={value}"),
            _ => {}
        }
    }
    text
}
