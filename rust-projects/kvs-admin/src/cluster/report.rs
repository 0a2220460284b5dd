//! Output of the `cluster` commands.

use std::fmt;
use std::path::Path;

use kvstore_raft::messages as pb;
use serde::Serialize;

/// The result of a command that has changed the members or the leader of a cluster.
#[derive(Debug, Serialize)]
pub(crate) struct Done {
    pub(crate) done: String,
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.done)
    }
}

/// The result of `unsafe-recover`.
#[derive(Debug, Serialize)]
pub(crate) struct RecoveryReport {
    data_dir: String,
    node: u64,
    members_before: Vec<u64>,
    last_index: u64,
}

impl RecoveryReport {
    pub(crate) fn new(dir: &Path, recovery: &kvstore_raft::RecoveryReport) -> Self {
        Self {
            data_dir: dir.display().to_string(),
            node: recovery.node,
            members_before: recovery.members.clone(),
            last_index: recovery.last,
        }
    }
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            node,
            members_before,
            last_index,
            ..
        } = self;
        write!(
            f,
            "node {node} is now the only voting member of a new cluster (before: {members_before:?}); its log ends at entry {last_index}. \
             Other nodes can join it only with empty data directories and new ids"
        )
    }
}

/// The state of a member, as the leader and the member itself report it.
#[derive(Debug, Serialize)]
pub(crate) struct Member {
    node: u64,
    /// Role of the member: leader, follower, candidate, precandidate or learner; `None` if the
    /// member did not answer.
    role: Option<String>,
    votes: bool,
    reachable: bool,
    peer_addr: String,
    client_addr: String,
    version: String,
    applied: Option<u64>,
    /// Index up to which the member's state is known to equal the leader's.
    agreed: Option<u64>,
    /// Number of the leader's log entries that the member has not acknowledged; `None` without a
    /// leader.
    behind: Option<u64>,
    silent_ms: Option<u64>,
    /// The evidence with which the member has stopped, if it cannot be trusted.
    untrusted: Option<String>,
}

impl Member {
    /// Combines the leader's `view` of `member` with the `replies` of all members that answered.
    fn new(view: &pb::StatusReply, member: &pb::Member, replies: &[pb::StatusReply]) -> Self {
        let own = replies.iter().find(|reply| reply.node == member.node);
        let untrusted = replies
            .iter()
            .flat_map(|reply| &reply.members)
            .filter(|known| known.node == member.node && own.is_none())
            .find_map(|known| known.untrusted.clone());

        // Only the leader knows the progress of the members' logs, but it misses a rollback.
        let leads = view.node == view.leader;
        let stored = own.map_or(member.matched, |own| own.last.min(member.matched));
        let behind = view.last.saturating_sub(stored);

        Self {
            node: member.node,
            role: own.map(|own| own.role.clone()),
            votes: member.votes,
            reachable: own.is_some(),
            peer_addr: member.peer_addr.clone(),
            client_addr: member.client_addr.clone(),
            version: member.version.clone(),
            applied: own.map(|own| own.applied),
            agreed: own.map(|own| own.agreed).filter(|&index| index > 0),
            behind: (leads && untrusted.is_none()).then_some(behind),
            silent_ms: leads.then_some(member.silent_ms),
            untrusted,
        }
    }

    /// Returns the member's role, or the reason why it has none.
    fn state(&self) -> &str {
        match (&self.role, &self.untrusted) {
            (Some(role), _) => role,
            (None, Some(_)) => "untrusted",
            (None, None) => "unreachable",
        }
    }
}

/// The result of `status`.
#[derive(Debug, Serialize)]
pub(crate) struct Status {
    name: String,
    cluster: String,
    /// Address of the node that answered.
    asked: String,
    node: u64,
    leader: Option<u64>,
    term: u64,
    last_index: u64,
    last_term: u64,
    committed_index: u64,
    members: Vec<Member>,
}

impl Status {
    /// Combines the `view` of the node at the address `asked` with the `replies` of all members
    /// that answered.
    pub(crate) fn new(view: &pb::StatusReply, asked: &str, replies: &[pb::StatusReply]) -> Self {
        let member = |member| Member::new(view, member, replies);
        Self {
            name: view.name.clone(),
            cluster: hex::encode(&view.cluster),
            asked: asked.to_owned(),
            node: view.node,
            leader: (view.leader != 0).then_some(view.leader),
            term: view.term,
            last_index: view.last,
            last_term: view.last_term,
            committed_index: view.committed,
            members: view.members.iter().map(member).collect(),
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leader = match self.leader {
            Some(leader) => format!("node {leader} leads"),
            None => "no leader is known".to_owned(),
        };
        writeln!(
            f,
            "cluster {} ({}): {leader} in term {}, last entry {} (term {}), committed {}",
            self.name,
            self.cluster,
            self.term,
            self.last_index,
            self.last_term,
            self.committed_index,
        )?;

        let number = |number: Option<u64>| number.map_or("-".to_owned(), |n| n.to_string());
        let mut rows = vec![
            [
                "node",
                "role",
                "votes",
                "applied",
                "behind",
                "agreed",
                "silent ms",
                "peer address",
                "client address",
                "version",
            ]
            .map(str::to_owned),
        ];

        rows.extend(self.members.iter().map(|member| {
            let or_dash = |text: &str| match text {
                "" => "-".to_owned(),
                text => text.to_owned(),
            };
            [
                member.node.to_string(),
                member.state().to_owned(),
                if member.votes { "yes" } else { "no" }.to_owned(),
                number(member.applied),
                number(member.behind),
                number(member.agreed),
                number(member.silent_ms),
                or_dash(&member.peer_addr),
                or_dash(&member.client_addr),
                or_dash(&member.version),
            ]
        }));

        table(f, &rows)?;
        for Member {
            node, untrusted, ..
        } in &self.members
        {
            if let Some(evidence) = untrusted {
                writeln!(
                    f,
                    "node {node} has stopped: {evidence}. Keep its data directory, and replace it"
                )?;
            }
        }
        Ok(())
    }
}

/// Prints a table whose columns are as wide as their contents.
fn table<const N: usize>(f: &mut fmt::Formatter<'_>, rows: &[[String; N]]) -> fmt::Result {
    for row in rows {
        let cells = row.iter().enumerate().map(|(column, cell)| {
            let width = rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
            format!("{cell:width$}")
        });
        let line = cells.collect::<Vec<_>>().join("  ");
        writeln!(f, "{}", line.trim_end())?;
    }
    Ok(())
}

/// The result of `backup`, `restore` or `verify`.
#[derive(Debug, Serialize)]
pub(crate) struct BackupReport {
    pub(crate) to: String,
    pub(crate) bytes: u64,
    pub(crate) index: u64,
    pub(crate) cluster: String,
    /// For a stale backup, the number of later entries in the node's log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unapplied_entries: Option<u64>,
    /// The end of the message, such as the next step for the operator.
    #[serde(skip)]
    pub(crate) remark: String,
}

impl fmt::Display for BackupReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            to,
            bytes,
            index,
            cluster,
            remark,
            ..
        } = self;
        write!(
            f,
            "{to}: {bytes} bytes, the state of cluster {cluster} after entry {index}{remark}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_of_members_has_aligned_columns() {
        let member = |node, matched| pb::Member {
            node,
            votes: true,
            peer_addr: "127.0.0.1:2379".to_owned(),
            matched,
            ..pb::Member::default()
        };
        let view = pb::StatusReply {
            name: "c".to_owned(),
            node: 1,
            leader: 1,
            role: "leader".to_owned(),
            last: 12,
            members: vec![member(1, 12), member(10, 2)],
            ..pb::StatusReply::default()
        };
        let text = Status::new(&view, "", std::slice::from_ref(&view)).to_string();
        let rows: Vec<_> = text.lines().skip(1).collect();
        let column = rows[0].find("behind").unwrap();
        assert_eq!(&rows[1][column..=column], "0");
        assert_eq!(&rows[2][column..column + 2], "10");
        assert!(rows[2].contains("unreachable"));
    }
}
