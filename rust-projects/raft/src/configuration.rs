//! The members of a cluster and their majorities: simple and joint configurations with learners
//! (section 6; Ongaro's thesis, 4.3).
//!
//! During a membership change, the configuration is joint: an election or a commit needs a majority
//! of the old voters (`outgoing`) *and* a majority of the new voters (`voters`). An old voter that
//! becomes a learner is in `incoming_learners` until the change ends:
//!
//! ```text
//! before the change       voters {1 2 3}
//! joint configuration     voters {3 4 5}, outgoing {1 2 3}, incoming_learners {1}
//! after the change        voters {3 4 5}, learners {1}
//! ```

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Index, NodeId};

/// The members of a cluster: voters and learners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Configuration {
    /// The voters. An election or a commit needs a majority of them.
    pub voters: BTreeSet<NodeId>,
    /// The voters of the old configuration while a membership change is in progress; empty
    /// otherwise. Each election and each commit also needs a majority of them.
    pub outgoing: BTreeSet<NodeId>,
    /// Members that receive the log but have no vote.
    pub learners: BTreeSet<NodeId>,
    /// Voters of the old configuration that become learners when the membership change ends.
    pub incoming_learners: BTreeSet<NodeId>,
}

/// The latest configuration in a server's log. It is in effect even if it is not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentConfiguration<'a> {
    /// Index of the log entry from which the configuration is in effect.
    pub index: Index,
    /// The voters and learners.
    pub membership: &'a Configuration,
}

/// The result of an election, or of another question that the voters answer with yes or no.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoteResult {
    /// A majority of the voters said yes.
    Won,
    /// A majority of the voters can no longer say yes, because too many of them said no.
    Lost,
    /// More answers are needed for a decision.
    Pending,
}

/// The reason why a configuration cannot be changed to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error, Serialize, Deserialize)]
pub enum ChangeError {
    /// The new configuration has no voters.
    #[error("a cluster needs at least one voter")]
    NoVoters,
    /// The same server was named as a voter and as a learner.
    #[error("server {0} cannot be both a voter and a learner")]
    VoterAndLearner(NodeId),
    /// An earlier membership change is not finished, or the leader has not committed an entry of
    /// its own term yet.
    #[error("an earlier membership change is still in progress; try again later")]
    InProgress,
    /// The requested members are equal to the current ones.
    #[error("the cluster already has these members")]
    Unchanged,
}

impl Configuration {
    /// Returns a simple configuration with these voters and no learners.
    #[must_use]
    pub fn from_voters(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            voters: voters.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Returns whether a membership change is in progress, so that decisions need a majority of the
    /// old voters and one of the new voters (section 6).
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns whether `node` is a voter, in the old or the new configuration.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.outgoing.contains(&node)
    }

    /// Returns all members, each once and ordered by id.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        let all: BTreeSet<_> = [&self.voters, &self.outgoing, &self.learners]
            .into_iter()
            .flatten()
            .copied()
            .collect();
        all.into_iter()
    }

    /// Returns all voters of the old and the new configuration, each once and ordered by id.
    pub fn electorate(&self) -> impl Iterator<Item = NodeId> {
        self.voters.union(&self.outgoing).copied()
    }

    /// Returns the highest `value` that a majority of the voters has reached, or `None` if there
    /// are no voters. A joint configuration needs a majority of both the old and the new
    /// voters. For example, if `value` returns match indexes, the result is the index that may be
    /// committed.
    pub fn quorum<T: Ord + Copy>(&self, value: impl Fn(NodeId) -> T) -> Option<T> {
        let majority_value = |half: &BTreeSet<NodeId>| {
            let mut values: Vec<_> = half.iter().map(|&node| value(node)).collect();
            values.sort_unstable_by(|a, b| b.cmp(a));
            values.get(half.len() / 2).copied()
        };

        match (majority_value(&self.voters), majority_value(&self.outgoing)) {
            (Some(new), Some(old)) => Some(new.min(old)),
            (new, _) => new,
        }
    }

    /// Returns the result of an election, given the answers received so far. A configuration
    /// without voters never wins.
    #[must_use]
    pub fn tally(&self, answers: &BTreeMap<NodeId, bool>) -> VoteResult {
        let new = tally_majority(&self.voters, answers);
        if !self.is_joint() {
            return new;
        }

        match (new, tally_majority(&self.outgoing, answers)) {
            (VoteResult::Won, VoteResult::Won) => VoteResult::Won,
            (VoteResult::Lost, _) | (_, VoteResult::Lost) => VoteResult::Lost,
            _ => VoteResult::Pending,
        }
    }

    /// Returns the first configuration of a change to the given members: a joint configuration if
    /// the voters change, otherwise the final configuration.
    ///
    /// # Errors
    /// Returns a [`ChangeError`] if this configuration is joint, or if the new members are invalid
    /// or equal to the current ones.
    pub fn change_to(
        &self,
        voters: BTreeSet<NodeId>,
        learners: BTreeSet<NodeId>,
    ) -> Result<Self, ChangeError> {
        if self.is_joint() {
            return Err(ChangeError::InProgress);
        }
        if voters.is_empty() {
            return Err(ChangeError::NoVoters);
        }
        if let Some(&both) = voters.intersection(&learners).next() {
            return Err(ChangeError::VoterAndLearner(both));
        }
        if voters == self.voters && learners == self.learners {
            return Err(ChangeError::Unchanged);
        }

        // Learners do not count in a majority, so they can change in one step.
        if voters == self.voters {
            return Ok(Self {
                voters,
                learners,
                ..Self::default()
            });
        }

        // A voter that becomes a learner must keep its vote until the change ends.
        let (incoming_learners, learners) = learners
            .into_iter()
            .partition(|learner| self.voters.contains(learner));
        Ok(Self {
            voters,
            outgoing: self.voters.clone(),
            learners,
            incoming_learners,
        })
    }

    /// Returns the final configuration that follows this joint configuration: the new voters and
    /// learners, without the old voters.
    #[must_use]
    pub fn leave_joint(&self) -> Self {
        Self {
            voters: self.voters.clone(),
            outgoing: BTreeSet::new(),
            learners: self
                .learners
                .union(&self.incoming_learners)
                .copied()
                .collect(),
            incoming_learners: BTreeSet::new(),
        }
    }
}

/// Returns the result of an election that needs a simple majority of `voters`.
fn tally_majority(voters: &BTreeSet<NodeId>, answers: &BTreeMap<NodeId, bool>) -> VoteResult {
    let mut granted = 0;
    let mut refused = 0;
    for voter in voters {
        match answers.get(voter) {
            Some(true) => granted += 1,
            Some(false) => refused += 1,
            None => {}
        }
    }

    let majority = voters.len() / 2 + 1;
    if granted >= majority {
        VoteResult::Won
    } else if voters.len() - refused < majority {
        VoteResult::Lost
    } else {
        VoteResult::Pending
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Upper limit (exclusive) of the server ids in these tests. It is small, so that the tests can
    /// try all subsets of servers.
    const SERVERS: u32 = 6;

    fn set(bits: u32) -> BTreeSet<NodeId> {
        (0..SERVERS)
            .filter(|bit| bits >> bit & 1 == 1)
            .map(NodeId::from)
            .collect()
    }

    fn voters() -> impl Strategy<Value = BTreeSet<NodeId>> {
        (1..1u32 << SERVERS).prop_map(set)
    }

    /// Returns whether the servers in `of` include a majority of the new voters and, in a joint
    /// configuration, a majority of the old voters.
    fn is_quorum(configuration: &Configuration, of: &BTreeSet<NodeId>) -> bool {
        let most = |half: &BTreeSet<NodeId>| {
            half.is_empty() || half.intersection(of).count() * 2 > half.len()
        };
        !configuration.voters.is_empty()
            && most(&configuration.voters)
            && most(&configuration.outgoing)
    }

    fn quorums(configuration: &Configuration) -> Vec<BTreeSet<NodeId>> {
        (0..1 << SERVERS)
            .map(set)
            .filter(|of| is_quorum(configuration, of))
            .collect()
    }

    /// Generates a random configuration, and the first configuration of a random membership change
    /// that starts from it.
    fn change() -> impl Strategy<Value = (Configuration, Configuration)> {
        let learners = 0..1u32 << SERVERS;
        let changed = (voters(), learners.clone(), voters(), learners);
        changed.prop_filter_map("a change", |(old, watch, new, learn)| {
            let old = Configuration {
                learners: set(watch).difference(&old).copied().collect(),
                ..Configuration::from_voters(old)
            };
            let learners = set(learn).difference(&new).copied().collect();
            let changed = old.change_to(new, learners).ok()?;
            Some((old, changed))
        })
    }

    proptest! {
        #[test]
        fn quorum_returns_the_largest_value_that_a_majority_reached(
            (_, configuration) in change(),
            values in prop::collection::vec(0..8u64, SERVERS as usize),
        ) {
            let value = |node: NodeId| values[usize::try_from(node).unwrap()];
            let reached = |least: u64| {
                let there = (0..NodeId::from(SERVERS)).filter(|&node| value(node) >= least).collect();
                is_quorum(&configuration, &there)
            };
            let greatest = (0..8).rev().find(|&least| reached(least));
            prop_assert_eq!(configuration.quorum(value), greatest);
        }

        #[test]
        fn election_is_decided_when_the_remaining_votes_do_not_matter(
            (_, configuration) in change(),
            answers in prop::collection::btree_map(0..NodeId::from(SERVERS), any::<bool>(), 0..=SERVERS as usize),
        ) {
            let who = |wanted| {
                let given = answers.iter().filter(move |&(_, answer)| *answer == wanted);
                given.map(|(&node, _)| node).collect::<BTreeSet<_>>()
            };
            let could: BTreeSet<_> = set(u32::MAX).difference(&who(false)).copied().collect();
            let expected = if is_quorum(&configuration, &who(true)) {
                VoteResult::Won
            } else if is_quorum(&configuration, &could) {
                VoteResult::Pending
            } else {
                VoteResult::Lost
            };
            prop_assert_eq!(configuration.tally(&answers), expected);
        }

        #[test]
        fn quorums_overlap_in_each_step_of_a_membership_change((old, changed) in change()) {
            let last = changed.leave_joint();
            let stages = [quorums(&old), quorums(&changed), quorums(&last)];
            for (first, second) in [(0, 0), (0, 1), (1, 1), (1, 2), (2, 2)] {
                for one in &stages[first] {
                    for other in &stages[second] {
                        prop_assert!(!one.is_disjoint(other), "{:?} and {:?}", one, other);
                    }
                }
            }
        }

        #[test]
        fn membership_change_ends_with_the_requested_members(
            old in voters(),
            new in voters(),
            learn in 0..1u32 << SERVERS,
        ) {
            let old = Configuration::from_voters(old);
            let learners: BTreeSet<_> = set(learn).difference(&new).copied().collect();
            let Ok(changed) = old.change_to(new.clone(), learners.clone()) else {
                prop_assert_eq!((&old.voters, &old.learners), (&new, &learners));
                return Ok(());
            };
            let last = changed.leave_joint();
            let asked = Configuration { learners, ..Configuration::from_voters(new) };
            prop_assert_eq!(&last, &asked);
            let all: BTreeSet<_> = old.voters.iter().copied().chain(last.members()).collect();
            if changed.is_joint() {
                prop_assert_eq!(changed.members().collect::<BTreeSet<_>>(), all);
                let again = changed.change_to(old.voters, BTreeSet::new());
                prop_assert_eq!(again, Err(ChangeError::InProgress));
            } else {
                prop_assert_eq!(&changed, &asked);
                prop_assert_eq!(&old.voters, &asked.voters);
            }
            prop_assert!(changed.learners.is_disjoint(&changed.electorate().collect()));
        }
    }

    #[test]
    fn configuration_without_voters_wins_no_election() {
        let nobody = Configuration::default();
        assert_eq!(nobody.quorum(|_| 7), None);
        assert_eq!(nobody.tally(&BTreeMap::from([(1, true)])), VoteResult::Lost);
        let refused = nobody.change_to(BTreeSet::new(), BTreeSet::from([1]));
        assert_eq!(refused, Err(ChangeError::NoVoters));
        let both = nobody.change_to(BTreeSet::from([1]), BTreeSet::from([1]));
        assert_eq!(both, Err(ChangeError::VoterAndLearner(1)));
    }
}
