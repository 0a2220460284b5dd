//! The state machines of the servers in labs 2B to 2D. They check what the servers apply and
//! install.

use serde_json::{Value, json};

use super::Lab;
use super::answer::{Answer, Apply, Install, long_command};
use super::cluster::{Cluster, Source};
use super::rules;
use crate::StageResult;

/// In lab 2D, a state machine takes a snapshot after this many entries.
const SNAPSHOT_INTERVAL: u64 = 10;

/// The commands that were proposed and applied in the whole cluster.
#[derive(Default)]
pub(super) struct Committed {
    proposed: Vec<Value>,
    /// The command of each entry from index 1 on, with the answer that applied it first.
    entries: Vec<(Value, Source)>,
    /// The index at which two servers have applied different commands.
    pub disputed_index: Option<u64>,
}

impl Committed {
    /// Returns the index at which a server has applied `command`.
    pub(super) fn index_of(&self, command: &Value) -> Option<u64> {
        let position = self
            .entries
            .iter()
            .position(|(applied, _)| applied == command);
        position.map(|position| position as u64 + 1)
    }

    /// Returns the state after the entry at `index`: the number of commands so far, and the last
    /// one.
    fn state(&self, index: u64) -> Option<Value> {
        let entries = self.entries.get(..index as usize)?.iter();
        let commands: Vec<_> = entries
            .filter_map(|(command, _)| command.as_str())
            .collect();
        Some(json!({"commands": commands.len(), "last": commands.last().unwrap_or(&"")}))
    }
}

impl Cluster<'_> {
    /// Proposes a new command to a server, and returns the command.
    pub(super) fn propose(&mut self, id: u64) -> StageResult<Value> {
        let name = format!("c{}", self.committed.proposed.len() + 1);
        let command = json!(if self.lab == Lab::Snapshots {
            long_command(&name)
        } else {
            name
        });
        self.committed.proposed.push(command.clone());
        self.deliver(id, json!({"event": "propose", "command": command}))?;
        Ok(command)
    }

    /// Carries out the fields `install` and `apply` of an answer, and takes a snapshot if one is
    /// due.
    pub(super) fn update_state_machine(
        &mut self,
        source: Source,
        answer: &Answer,
    ) -> StageResult<()> {
        if let Some(install) = &answer.install {
            self.install(source, install)?;
        }

        let server = self.server(source.id);
        if server.applied < server.installed {
            let expected = format!(
                "`install` with at least the index {}, as before the crash",
                server.installed
            );
            let got = format!("server {} starts after entry {}", source.id, server.applied);
            return Err(self.failure(&[source], &expected, &got, &rules::RESTORE));
        }

        for entry in &answer.apply {
            self.apply(source, entry)?;
        }

        let server = self.server(source.id);
        let index = server.applied;
        if self.lab == Lab::Snapshots && index >= server.snapshot + SNAPSHOT_INTERVAL {
            self.server_mut(source.id).snapshot = index;
            let state = self.committed.state(index);
            self.deliver(
                source.id,
                json!({"event": "snapshot", "index": index, "state": state}),
            )?;
        }
        Ok(())
    }

    fn install(&mut self, source: Source, Install { index, state }: &Install) -> StageResult<()> {
        let applied = self.server(source.id).applied;
        let expected = match self.committed.state(*index) {
            _ if *index < applied => {
                format!("no snapshot before entry {applied}, which the server has applied")
            }
            None => "a snapshot of entries that a server has applied".to_owned(),
            Some(wanted) if wanted != *state => format!("the state {wanted}"),
            Some(_) => {
                let server = self.server_mut(source.id);
                server.applied = *index;
                server.snapshot = *index;
                server.installed = *index;
                return Ok(());
            }
        };

        let got = format!(
            "server {} installs {state} as the snapshot up to entry {index}",
            source.id
        );
        Err(self.failure(&[source], &expected, &got, &rules::INSTALL))
    }

    fn apply(&mut self, source: Source, Apply { index, command }: &Apply) -> StageResult<()> {
        let got = format!("server {} applies {command} as entry {index}", source.id);
        let next = self.server(source.id).applied + 1;
        if *index != next {
            return Err(self.failure(
                &[source],
                &format!("entry {next} as the next entry"),
                &got,
                &rules::APPLY,
            ));
        }
        self.server_mut(source.id).applied = next;

        if let Some((first, by)) = self.committed.entries.get(next as usize - 1) {
            if first == command {
                return Ok(());
            }
            let expected = format!(
                "{first}, which server {} has applied as entry {index}",
                by.id
            );
            let sources = [*by, source];
            self.committed.disputed_index = Some(next);
            return Err(self.failure(&sources, &expected, &got, &rules::SAME_COMMAND));
        }

        let is_new =
            self.committed.proposed.contains(command) && self.committed.index_of(command).is_none();
        if !is_new && !command.is_null() {
            let expected = "null, or a proposed command that is not in an earlier entry";
            return Err(self.failure(&[source], expected, &got, &rules::SAME_COMMAND));
        }
        self.committed.entries.push((command.clone(), source));
        Ok(())
    }
}
