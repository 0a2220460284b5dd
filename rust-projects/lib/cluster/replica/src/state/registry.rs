//! Addresses and versions of the members, as a part of the replicated state.
//!
//! A server announces its address and version through the log. So all servers have the same
//! registry after the same entry, and a snapshot contains it. The registry also keeps the numbers
//! of removed members, because numbers are never reused.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BufMut;
use raft::{Configuration, NodeId};
use storage::{Batch, Direction, KeyRange, Reader};

use super::error::{MembershipError, StateMachineError, malformed};
use crate::format::codec::{self, MESSAGE_FORMAT, Malformed};
use crate::format::member::Member;

/// First byte of the engine keys under which the members' addresses are stored. No user's key
/// begins with this byte. Each value is an `Option<Member>`, and `None` for a removed member.
const COLUMN: u8 = b'n';

/// All members with their addresses and versions, and the numbers of all removed members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registry {
    members: BTreeMap<NodeId, Member>,
    removed: BTreeSet<NodeId>,
}

impl Registry {
    /// Reads the addresses and versions of all members from the engine.
    pub(crate) fn load(reader: &dyn Reader) -> Result<Self, StateMachineError> {
        let mut registry = Self::default();
        for pair in reader.scan(&KeyRange::prefix(&[COLUMN]), Direction::Forward) {
            let (key, value) = pair?;
            registry
                .load_member(&key, &value)
                .map_err(malformed("registry of the nodes"))?;
        }
        Ok(registry)
    }

    fn load_member(&mut self, key: &[u8], value: &[u8]) -> Result<(), Malformed> {
        let node = key.get(1..).and_then(|rest| rest.try_into().ok());
        let node = NodeId::from_be_bytes(node.ok_or(Malformed)?);

        if let Some(member) = codec::decode(value)? {
            self.members.insert(node, member);
        } else {
            self.removed.insert(node);
        }
        Ok(())
    }

    /// Returns the address and version of a member, or `None` if the registry does not contain the
    /// member.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node)
    }

    /// Returns all members, ordered by number.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members.iter().map(|(&node, member)| (node, member))
    }

    /// Returns whether a member with this number was removed.
    #[must_use]
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node)
    }

    /// Checks whether a server can join the cluster or stay in it. `node` is the server's number,
    /// and `member` contains its message format and its data directory.
    ///
    /// # Errors
    /// Returns the reason if the server cannot.
    pub(crate) fn admits(&self, node: NodeId, member: &Member) -> Result<(), MembershipError> {
        if self.is_removed(node) {
            return Err(MembershipError::WasRemoved(node));
        }
        if member.format != MESSAGE_FORMAT {
            return Err(MembershipError::Format {
                node,
                format: member.format,
            });
        }
        match self.get(node) {
            Some(known) if !known.has_same_directory(member) => {
                Err(MembershipError::OtherData(node))
            }
            _ => Ok(()),
        }
    }

    /// Stores the address and version that a server has announced. Ignores the announcement if the
    /// server was removed, or if the number belongs to another data directory.
    pub(crate) fn announce(&mut self, node: NodeId, member: Member, batch: &mut Batch) {
        let known = self.members.get(&node);
        if self.is_removed(node) || known.is_some_and(|known| !known.has_same_directory(&member)) {
            return;
        }
        batch.put(key(node), codec::encode(&Some(&member)));
        self.members.insert(node, member);
    }

    /// Removes all servers that are not in `configuration`, and remembers the numbers of these
    /// servers.
    pub(crate) fn retain(&mut self, configuration: &Configuration, batch: &mut Batch) {
        let members: BTreeSet<_> = configuration.members().collect();
        let known: Vec<_> = self.members.keys().copied().collect();
        for node in known.into_iter().filter(|node| !members.contains(node)) {
            self.members.remove(&node);
            self.removed.insert(node);
            batch.put(key(node), codec::encode(&None::<Member>));
        }
    }

    pub(crate) fn holds_key(key: &[u8]) -> bool {
        key.first() == Some(&COLUMN)
    }
}

impl FromIterator<(NodeId, Member)> for Registry {
    fn from_iter<I: IntoIterator<Item = (NodeId, Member)>>(members: I) -> Self {
        Self {
            members: members.into_iter().collect(),
            removed: BTreeSet::new(),
        }
    }
}

fn key(node: NodeId) -> Vec<u8> {
    let mut key = vec![COLUMN];
    key.put_u64(node);
    key
}

#[cfg(test)]
mod tests {
    use storage::{Engine, MemoryEngine};

    use super::*;

    fn member(incarnation: u128, port: u16) -> Member {
        Member {
            peer_addr: format!("127.0.0.1:{port}"),
            format: MESSAGE_FORMAT,
            incarnation,
            ..Member::default()
        }
    }

    #[test]
    fn member_registry_is_restored_from_the_engine() {
        let mut registry = Registry::default();
        let mut batch = Batch::new();
        for node in 1..=3 {
            registry.announce(node, member(node.into(), 1), &mut batch);
        }
        registry.announce(2, member(2, 7), &mut batch);
        registry.retain(&Configuration::from_voters([1, 2]), &mut batch);
        let engine = MemoryEngine::new();
        engine.write(&batch).unwrap();
        let found = Registry::load(&engine).unwrap();
        assert_eq!(found, registry);
        assert_eq!(found.get(2), Some(&member(2, 7)));
        assert_eq!(found.get(3), None);
        assert!(found.is_removed(3));
    }

    #[test]
    fn node_id_cannot_be_reused_with_another_data_directory() {
        let mut registry = Registry::default();
        let mut batch = Batch::new();
        registry.announce(4, member(0, 1), &mut batch);
        assert_eq!(
            registry.admits(4, &member(9, 2)),
            Ok(()),
            "a node number that was added in advance must accept any data directory"
        );
        registry.announce(4, member(9, 2), &mut batch);
        assert_eq!(
            registry.admits(4, &member(8, 2)),
            Err(MembershipError::OtherData(4))
        );
        assert_eq!(
            registry.admits(4, &member(0, 2)),
            Err(MembershipError::OtherData(4))
        );
        registry.announce(4, member(8, 3), &mut batch);
        assert_eq!(registry.get(4), Some(&member(9, 2)));
    }

    #[test]
    fn removed_node_id_is_never_reused() {
        let mut registry = Registry::default();
        let mut batch = Batch::new();
        registry.announce(4, member(9, 2), &mut batch);
        registry.retain(&Configuration::from_voters([1]), &mut batch);
        assert_eq!(
            registry.admits(4, &member(9, 2)),
            Err(MembershipError::WasRemoved(4))
        );
        registry.announce(4, member(9, 2), &mut batch);
        assert_eq!(registry.get(4), None);
    }

    #[test]
    fn server_with_another_format_version_is_refused() {
        let other = Member {
            format: MESSAGE_FORMAT + 1,
            ..member(1, 1)
        };
        let refused = Err(MembershipError::Format {
            node: 4,
            format: MESSAGE_FORMAT + 1,
        });
        assert_eq!(Registry::default().admits(4, &other), refused);
    }
}
