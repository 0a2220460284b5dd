//! The events of a simulated run. They are put into words only if the run fails or is a story.

use std::rc::Rc;

use serde_json::Value;

use super::answer::{Answer, Role, without_padding};
use super::cluster::Source;
use super::observed::Observed;
use crate::viewer::{Network, Run, Step};

/// The viewer cuts off the JSON of an event or an answer after this many characters.
const JSON_LENGTH: usize = 700;

/// All events, each with the answer that a server gave to it.
#[derive(Default)]
pub(super) struct Timeline {
    records: Vec<Record>,
    /// The answers that had no effect, because the server lost power before their write finished.
    lost: Vec<Source>,
}

enum Record {
    Exchange {
        source: Source,
        event: Value,
        answer: Rc<Answer>,
    },
    /// The server ended, hung, or printed something that is not an answer.
    Unanswered {
        id: u64,
        event: Value,
    },
    Crash {
        ms: u64,
        id: u64,
    },
    Network {
        ms: u64,
        text: String,
        network: Network,
    },
}

impl Timeline {
    /// Adds an event of a server with its answer.
    pub(super) fn add_exchange(&mut self, source: Source, event: Value, answer: Rc<Answer>) {
        self.records.push(Record::Exchange {
            source,
            event,
            answer,
        });
    }

    /// Adds an event to which server `id` gave no valid answer. It is always marked.
    pub(super) fn add_unanswered(&mut self, id: u64, event: &Value) {
        let event = event.clone();
        self.records.push(Record::Unanswered { id, event });
    }

    /// Adds the power cut of server `id`.
    pub(super) fn add_crash(&mut self, ms: u64, id: u64) {
        self.records.push(Record::Crash { ms, id });
    }

    /// Adds a change of the network, which `text` describes.
    pub(super) fn add_network(&mut self, ms: u64, text: &str, network: Network) {
        let text = text.to_owned();
        self.records.push(Record::Network { ms, text, network });
    }

    /// Records that a power cut has prevented an answer from taking effect.
    pub(super) fn lose(&mut self, source: Source) {
        self.lost.push(source);
    }

    /// Returns the run for the viewer, and marks the steps with the answers `marked`.
    pub(super) fn run(&self, title: String, marked: &[Source]) -> Run {
        let mut observed = Observed::default();
        let step = |record: &Record| match record {
            Record::Exchange {
                source,
                event,
                answer,
            } => Step {
                is_marked: marked.contains(source),
                ..self.exchange_step(&mut observed, *source, event, answer)
            },
            Record::Unanswered { id, event } => Step {
                effects: "gives no valid answer".into(),
                is_marked: true,
                ..event_step(*id, event, "(no valid answer)")
            },
            Record::Crash { ms, id } => {
                observed.crash(*id);
                Step {
                    server: observed.state(*id),
                    ..fault_step(*ms, &format!("server {id}"), "loses power")
                }
            }
            Record::Network { ms, text, network } => Step {
                network: Some(network.clone()),
                ..fault_step(*ms, "network", text)
            },
        };

        Run {
            title,
            steps: self.records.iter().map(step).collect(),
            ..Run::default()
        }
    }

    /// Returns one line for each event.
    pub(super) fn lines(&self) -> Vec<String> {
        let run = self.run(String::new(), &[]);
        run.steps.iter().map(line).collect()
    }

    fn exchange_step(
        &self,
        observed: &mut Observed,
        source: Source,
        event: &Value,
        answer: &Answer,
    ) -> Step {
        let id = source.id;
        let is_new_role = observed.enter_role(id, answer);

        let mut effects = Vec::new();
        if is_new_role {
            effects.push(format!("{} in term {}", answer.role, answer.term));
        }

        let log_before = observed.state(id).map(|server| server.log);
        if self.lost.contains(&source) {
            effects.push("the answer is lost in the power cut".into());
        } else {
            effects.extend(decisions(answer));
            effects.extend(observed.learn(id, event, answer));
            effects.extend(outputs(answer));
        }

        let server = observed.state(id);
        let has_new_log = server.as_ref().map(|server| &server.log) != log_before.as_ref();
        let is_vote = event["message"]["type"] == "RequestVoteReply";
        let is_of_interest = has_new_log || is_vote || event["event"] == "propose";

        let answer_json = serde_json::to_string(answer).unwrap_or_default();
        Step {
            id: (!answer.reply.is_empty()).then(|| source.step_id()),
            effects: shorten(&effects.join("; ")),
            is_routine: effects.is_empty() && !is_of_interest,
            is_landmark: is_new_role && answer.role == Role::Leader,
            server,
            ..event_step(id, event, &answer_json)
        }
    }
}

/// Returns the line of the file `timeline.txt` for a step.
pub(super) fn line(step: &Step) -> String {
    let Step {
        ms, event, effects, ..
    } = step;
    match &step.node {
        None => format!("{ms:>6}  {event}"),
        Some(node) if effects.is_empty() => format!("{ms:>6}  {node}  {event}"),
        Some(node) => format!("{ms:>6}  {node}  {event}  => {effects}"),
    }
}

/// Returns the lines of the last `count` steps that had an effect, and of the earlier faults and
/// changes of leader, which often explain them.
pub(super) fn summary(steps: &[Step], count: usize) -> Vec<String> {
    /// A cluster that never settles has more changes of leader than a terminal has lines.
    const MAX_LANDMARKS: usize = 30;

    let mut newest_first = steps.iter().rev().filter(|step| has_effect(step));
    let mut shown = Vec::from_iter(newest_first.by_ref().take(count));
    let earlier = newest_first.filter(|step| step.is_landmark);
    shown.extend(earlier.take(MAX_LANDMARKS));

    shown.into_iter().rev().map(line).collect()
}

/// Returns true if a step belongs in the text of a story or a failure.
pub(super) fn has_effect(step: &Step) -> bool {
    step.is_landmark || !step.effects.is_empty() || step.event.starts_with("propose")
}

/// Returns the step for an event of server `id`, without its effects.
fn event_step(id: u64, event: &Value, answer: &str) -> Step {
    let sender = event["from"].as_u64().map(|id| format!("server {id}"));
    let client = event["client"].as_u64().map(|_| "clients".to_owned());
    Step {
        ms: event["now"].as_u64().unwrap_or_default(),
        from: sender.or(client),
        node: Some(format!("server {id}")),
        event: shorten(&describe(event)),
        exchange: Some([shorten(&event.to_string()), shorten(answer)]),
        ..Step::default()
    }
}

fn shorten(text: &str) -> String {
    format!("{:.JSON_LENGTH$}", without_padding(text))
}

fn fault_step(ms: u64, actor: &str, text: &str) -> Step {
    Step {
        ms,
        event: format!("{actor:9} {text}"),
        is_landmark: true,
        ..Step::default()
    }
}

/// Returns the votes and the rejections of an answer, in words.
fn decisions(answer: &Answer) -> impl Iterator<Item = String> {
    answer.send.iter().filter_map(|sent| {
        let message = &sent.message;
        match message["type"].as_str()? {
            "RequestVoteReply" if message["voteGranted"] == true => Some("votes for it".into()),
            "RequestVoteReply" => Some("refuses".into()),
            "AppendEntriesReply" if message["success"] == false => Some("refuses".into()),
            _ => None,
        }
    })
}

/// Returns what an answer writes, installs, applies and replies, in words.
fn outputs(answer: &Answer) -> Vec<String> {
    let keys = |is_null: bool| {
        let changes = answer.write.iter();
        let keys = changes.filter(|(_, value)| value.is_null() == is_null);
        list(keys.map(|(key, _)| key.clone()))
    };
    let installed = answer.install.iter().map(|it| it.index.to_string());
    let applied = answer.apply.iter();
    let applied = applied.map(|entry| format!("{}={}", entry.index, entry.command));
    let replies = answer.reply.iter();
    let replies = replies.map(|reply| format!("{} to client {}", reply.result, reply.client));

    let outputs = [
        ("writes", keys(false)),
        ("removes", keys(true)),
        ("installs snapshot", list(installed)),
        ("applies", list(applied)),
        ("replies", list(replies)),
    ];
    let present = outputs.into_iter().filter(|(_, items)| !items.is_empty());
    present
        .map(|(verb, items)| format!("{verb} {items}"))
        .collect()
}

/// Joins the items, and shortens a long list.
fn list(items: impl Iterator<Item = String>) -> String {
    let items: Vec<_> = items.collect();
    match items.len() {
        0..=6 => items.join(", "),
        length => format!("{} and {} more", items[..4].join(", "), length - 4),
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
    let kind = message["type"].as_str().unwrap_or("message");
    let mut text = format!("{kind} from {from}:");

    for (name, value) in message.as_object().into_iter().flatten() {
        // A program with one type for all messages prints these fields in every message.
        let owner = match name.as_str() {
            "voteGranted" => "RequestVoteReply",
            "success" => "AppendEntriesReply",
            "entries" => "AppendEntries",
            _ => kind,
        };
        match value {
            _ if owner != kind => {}
            Value::Array(entries) if name == "entries" => {
                let previous = message["prevLogIndex"].as_u64().unwrap_or_default();
                text += &match entries.len() as u64 {
                    0 => " no entries".to_owned(),
                    count => {
                        let first = previous.saturating_add(1);
                        let last = previous.saturating_add(count);
                        format!(" entries={first}..={last}")
                    }
                };
            }
            Value::Number(_) | Value::Bool(_) => text += &format!(" {name}={value}"),
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::script::append;
    use super::*;

    #[test]
    fn message_names_the_indexes_of_its_entries() {
        let text = |entries| describe_message(&json!(2), &append(3, (8, 1), entries, 0));

        assert!(text(&[(3, "a"), (3, "b")]).contains(" entries=9..=10 "));
        assert!(text(&[]).contains(" no entries "));
    }

    #[test]
    fn summary_keeps_a_fault_long_before_the_end() {
        let reply = Step {
            node: Some("server 1".into()),
            effects: "replies".into(),
            ..Step::default()
        };
        let mut steps = vec![reply; 100];
        steps[3] = fault_step(0, "network", "splits");

        let lines = summary(&steps, 5);

        assert_eq!(lines.len(), 6);
        assert!(lines[0].contains("splits"));
    }
}
