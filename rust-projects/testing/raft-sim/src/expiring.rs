//! A client that checks the duration of TTLs. It sets a key with a TTL, and reads it from random
//! servers until it has expired.
//!
//! The TTL must decrease with the true time, whatever the wall clocks do. A key that one server has
//! reported as expired must be expired on all.

use raft::{NodeId, Time};
use redis_replica::Answer;
use replica::Client;
use resp::Reply;
use simulation::Random;

use crate::cluster::{Cluster, Notification, Stepped, request};
use crate::counters::Sometimes;
use crate::invariants::broken;

/// A key that the cluster has stored.
#[derive(Debug)]
struct Key {
    /// The true time at which the client sent SET.
    sent: Time,
    /// The true times between which the key must expire.
    expires: (Time, Time),
    was_reported_expired: bool,
}

/// The client that checks the duration of TTLs.
#[derive(Debug)]
pub(crate) struct ExpiryClient {
    random: Random,
    /// Time of the next request, or of the current request while the client waits for its answer.
    request_time: Time,
    waiting: Option<(NodeId, Client)>,
    /// Number of keys that the client has tried to set. It is part of the current key's name.
    keys: u64,
    ttl: Time,
    key: Option<Key>,
    /// Only keys that were set after this time are checked. `None` from a restart with wrong wall
    /// clocks until the servers agree on the time.
    checked_from: Option<Time>,
}

impl ExpiryClient {
    pub(crate) fn new(random: Random) -> Self {
        Self {
            random,
            request_time: Time::ZERO,
            waiting: None,
            keys: 0,
            ttl: Time::ZERO,
            key: None,
            checked_from: Some(Time::ZERO),
        }
    }

    pub(crate) fn next_time(&self) -> Option<Time> {
        self.waiting.is_none().then_some(self.request_time)
    }

    /// Sends the next request if its time has come.
    pub(crate) fn ask(&mut self, cluster: &mut Cluster) -> Stepped {
        if self.next_time().is_none_or(|next| next > cluster.now()) {
            return Ok(());
        }

        let running = cluster.ids().filter(|&id| cluster.replica(id).is_some());
        let Some(node) = self.random.pick(&running.collect::<Vec<_>>()) else {
            self.pause(cluster.now());
            return Ok(());
        };

        self.keys += u64::from(self.key.is_none());
        let name = format!("ttl.{}", self.keys);
        let client = if self.key.is_some() {
            cluster.read(node, request(&["PTTL", &name]))?
        } else {
            let ms = self.random.between(1, 2000);
            self.ttl = Time::from_millis(ms);
            cluster.write(node, request(&["SET", &name, "x", "PX", &ms.to_string()]))?
        };
        self.waiting = Some((node, client));
        Ok(())
    }

    /// Pauses the checks if a leader must learn the time from wall clocks that may be wrong. Must
    /// be called after each step of the cluster.
    pub(crate) fn watch(&mut self, cluster: &Cluster) {
        let jumps = [Sometimes::WallJumpedAhead, Sometimes::WallJumpedBack];
        let mut replicas = cluster.ids().filter_map(|id| cluster.replica(id));
        let has_jumped = jumps.iter().any(|&jump| cluster.counters.count(jump) > 0);
        if has_jumped && replicas.any(|replica| replica.is_leader() && replica.time().is_none()) {
            self.checked_from = None;
        } else if self.checked_from.is_none() && steady_clocks_agree(cluster) {
            self.checked_from = Some(cluster.now());
        }
    }

    /// Processes a notification from the cluster if it ends the current request.
    pub(crate) fn notify(&mut self, notification: &Notification, cluster: &mut Cluster) -> Stepped {
        let Some((asked_node, own_client)) = self.waiting else {
            return Ok(());
        };

        match notification {
            Notification::Stopped(node) if *node == asked_node => {}
            Notification::Answered { client, answer, .. } if *client == own_client => {
                if let Answer::Replies(replies) = answer {
                    self.answered(&replies[0], cluster)?;
                }
            }
            _ => return Ok(()),
        }

        self.pause(cluster.now());
        Ok(())
    }

    fn pause(&mut self, now: Time) {
        self.waiting = None;
        self.request_time = now + self.random.micros(1, 100_000);
    }

    fn answered(&mut self, reply: &Reply, cluster: &mut Cluster) -> Stepped {
        let sent = self.request_time;
        let now = cluster.now();

        // Without a key, this is the reply to SET.
        let (Some(key), &Reply::Integer(ms)) = (&mut self.key, reply) else {
            // The steady clock of a server can be behind by the delay of a message. Servers ignore
            // replies that take longer than this.
            let tolerance = cluster.node(1).settings.raft.election_timeout;
            let expires = (
                (sent + self.ttl).saturating_sub(tolerance),
                now + self.ttl + tolerance,
            );
            self.key = (*reply == Reply::OK).then_some(Key {
                sent,
                expires,
                was_reported_expired: false,
            });
            return Ok(());
        };

        // PTTL is negative if the key does not exist.
        let remaining = u64::try_from(ms).ok().map(Time::from_millis);
        if key.was_reported_expired {
            self.key = None;
            return match remaining {
                Some(_) => broken("expiry is final", format!("ttl.{} exists again", self.keys)),
                None => Ok(()),
            };
        }
        key.was_reported_expired = remaining.is_none();

        if self.checked_from.is_none_or(|from| key.sent < from)
            || cluster.counters.count(Sometimes::ClockRateChanged) > 0
        {
            return Ok(());
        }
        if cluster.counters.count(Sometimes::LeaderWallJumped) > 0 {
            cluster.counters.add(Sometimes::TtlCheckedAfterJump);
        }

        // The server read the TTL between `sent` and `now`. Each comparison assumes the time that
        // is most favourable to the server.
        let (earliest, latest) = key.expires;
        if now + remaining.unwrap_or_default() < earliest
            || remaining.is_some_and(|rest| sent + rest > latest)
        {
            let description = format!(
                "ttl.{} must expire between {earliest:?} and {latest:?}, but PTTL returns {ms} at {now:?}",
                self.keys
            );
            return broken("duration of TTLs", description);
        }
        Ok(())
    }
}

/// Returns whether the leader has a steady clock, and no other server's steady clock differs from
/// it by more than 50 ms.
fn steady_clocks_agree(cluster: &Cluster) -> bool {
    let read = |id| {
        let clock = cluster.replica(id)?.steady_clock()?;
        Some(clock.read(cluster.node(id).now(cluster.now()).time))
    };
    let leader_ms = cluster.leader().and_then(read);
    leader_ms.is_some_and(|leader_ms| {
        cluster
            .ids()
            .filter_map(read)
            .all(|ms| ms.abs_diff(leader_ms) <= 50)
    })
}
