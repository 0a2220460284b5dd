//! The *nemesis*, Jepsen's name for the source of faults: changes random regions of the namespace,
//! and counts the changes that PD has confirmed.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster_tests::{Region, Regions};
use rand::seq::{IteratorRandom, SliceRandom};
use storage_tikv::Address;
use test_support::DEADLINE;
use tonic::Status;

use crate::failure;

/// Time after which the nemesis abandons a change, for example because a store is down.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// First byte of the engine keys that hold the elements of large collections.
const RECORDS_COLUMN: u8 = 0xd0;
const SPLITS: [Change; 3] = [
    Change::SplitBetweenKeys,
    Change::SplitInCollection,
    Change::SplitOffEmptyRegion,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    SplitBetweenKeys,
    SplitInCollection,
    SplitOffEmptyRegion,
    Merge,
    TransferLeader,
    MoveReplica,
}

pub(crate) struct Nemesis {
    regions: Regions,
    /// The engine keys after the initial load, near which regions are split.
    keys: Vec<Bytes>,
    stores: Vec<u64>,
    target_regions: usize,
    peak_regions: usize,
    /// The count for each kind of change that this run requires.
    confirmed: BTreeMap<Change, u64>,
    unconfirmed: u64,
    /// The last time at which `peak_regions` grew.
    progressed: Instant,
}

impl Nemesis {
    /// Splits the namespace from the rest of the cluster, unless `target_regions` is 0.
    pub(crate) fn new(
        address: &Address,
        keys: Vec<Bytes>,
        target_regions: usize,
    ) -> test_support::Result<Self> {
        let failed = |status: Status| {
            failure(format!(
                "cannot split the regions of {address}: {}; if this cluster is not TiKV, pass --regions 0",
                status.message()
            ))
        };
        let regions = Regions::connect(address, CHANGE_TIMEOUT).map_err(failed)?;
        let stores = regions.stores().map_err(failed)?;
        for store in &stores {
            println!(
                "store {} at {}: version {}",
                store.id, store.address, store.version
            );
        }

        let mut required = Vec::new();
        if target_regions > 0 {
            for bound in regions.bounds() {
                regions.split(&bound).map_err(failed)?;
            }
            required.extend(SPLITS);
            required.extend([Change::Merge, Change::TransferLeader]);
            let own = regions.list().map_err(failed)?;
            // A new cluster may still be adding the second and third replicas.
            if own
                .iter()
                .any(|region| region.stores().len().max(3) < stores.len())
            {
                required.push(Change::MoveReplica);
            }
        }

        Ok(Self {
            regions,
            keys,
            stores: stores.iter().map(|store| store.id).collect(),
            target_regions,
            peak_regions: 0,
            confirmed: required.into_iter().map(|change| (change, 0)).collect(),
            unconfirmed: 0,
            progressed: Instant::now(),
        })
    }

    /// Moves and merges some regions, and splits others if there are too few.
    pub(crate) fn round(&mut self) {
        let own = self.regions.list().unwrap_or_default();
        if own.len() > self.peak_regions {
            self.peak_regions = own.len();
            self.progressed = Instant::now();
        }

        let shortfall = (self.target_regions + 1).saturating_sub(own.len());
        let mut changes = vec![Change::Merge, Change::MoveReplica];
        changes.extend([Change::TransferLeader; 6]);
        changes.extend(SPLITS.repeat(shortfall.div_ceil(4).min(4)));
        changes.retain(|change| self.confirmed.contains_key(change));

        // Use each pair of neighbours only once, because a change makes its description stale.
        let mut pairs = Vec::from_iter(own.as_chunks::<2>().0);
        pairs.shuffle(&mut rand::rng());
        for change in changes {
            let result = match change {
                _ if SPLITS.contains(&change) => self.split(change),
                _ => pairs
                    .pop()
                    .map_or(Ok(false), |pair| self.schedule(change, pair)),
            };
            match result {
                Ok(happened) => *self.confirmed.entry(change).or_default() += u64::from(happened),
                Err(status) => {
                    eprintln!("{change:?} was not confirmed: {}", status.message());
                    self.unconfirmed += 1;
                }
            }
        }
    }

    /// Describes the requirements that the run has not met yet.
    pub(crate) fn missing(&self) -> Vec<String> {
        let unseen = self.confirmed.iter().filter(|(_, count)| **count == 0);
        let mut missing =
            Vec::from_iter(unseen.map(|(change, _)| format!("{change:?} was never observed")));
        if self.peak_regions < self.target_regions {
            missing.push(format!(
                "the namespace never had {} regions",
                self.target_regions
            ));
        }
        missing
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.progressed.elapsed() > DEADLINE
    }

    fn split(&self, change: Change) -> Result<bool, Status> {
        let candidates = self.keys.iter().filter(|key| match change {
            Change::SplitBetweenKeys => key.starts_with(b"r"),
            _ => key.starts_with(&[RECORDS_COLUMN]),
        });
        let Some(key) = pick(candidates) else {
            return Ok(false);
        };

        let split = |suffix: &[u8]| {
            self.regions
                .split(&self.regions.key(&[key, suffix].concat()))
        };
        if change == Change::SplitOffEmptyRegion {
            let gap = rand::random();
            Ok(split(&[0, gap, 0])? && split(&[0, gap, 1])?)
        } else {
            split(&[])
        }
    }

    /// Has PD change one of two neighbours. Returns false if no store is suitable.
    fn schedule(&self, change: Change, pair: &[Region]) -> Result<bool, Status> {
        let side = rand::random_range(0..2);
        let region = &pair[side];
        let replicas = region.stores();
        let follower = pick(replicas.iter().filter(|&&store| store != region.leader()));
        let spare = pick(self.stores.iter().filter(|store| !replicas.contains(store)));

        match (change, follower, spare) {
            (Change::Merge, ..) => self.regions.merge(region, &pair[1 - side])?,
            (Change::TransferLeader, Some(&store), _) => {
                self.regions.transfer_leader(region, store)?;
            }
            (Change::MoveReplica, _, Some(&store)) => self.regions.move_replica(region, store)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl fmt::Display for Nemesis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut leaders = BTreeMap::<u64, usize>::new();
        for region in self.regions.list().unwrap_or_default() {
            *leaders.entry(region.leader()).or_default() += 1;
        }
        writeln!(
            f,
            "regions: up to {}; leaders by store: {leaders:?}",
            self.peak_regions
        )?;
        writeln!(
            f,
            "confirmed changes: {:?}; unconfirmed: {}",
            self.confirmed, self.unconfirmed
        )
    }
}

fn pick<T>(choices: impl Iterator<Item = T>) -> Option<T> {
    choices.choose(&mut rand::rng())
}
