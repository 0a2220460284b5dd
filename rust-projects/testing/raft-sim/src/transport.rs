//! Delivery of messages between simulated servers. A snapshot is sent with its data, and the sender
//! learns whether the snapshot arrived.

use std::sync::Arc;

use bytes::Bytes;
use raft::{Envelope, Message, NodeId};
use replica::{Event, PeerMessage, ReceivedSnapshot, SnapshotReceiver};

use crate::cluster::{Cluster, LocalEvent, Packet, ScheduledEvent, Stepped};
use crate::counters::Sometimes;
use crate::invariants::Violation;
use crate::node::CrashPoint;

/// Maximum number of bytes in a chunk of a snapshot. It is small, so that a snapshot has several
/// chunks.
const CHUNK_BYTES: usize = 500;

/// A snapshot that is being sent to a server.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// Number of the receiver's start when the transfer began. A restart ends the transfer.
    receiver_boot: u64,
    envelope: Envelope,
    chunks: Arc<[Bytes]>,
    next: usize,
    /// Number of the sender's start when the transfer began.
    sender_boot: u64,
    /// True for a copy of a snapshot that arrives much later.
    old: bool,
    /// Writes the received chunks to a new engine; `None` after the last chunk.
    receiving: Option<SnapshotReceiver>,
}

impl Cluster {
    /// Sends a message from one server to another.
    pub(crate) fn post(&mut self, from: NodeId, to: NodeId, message: PeerMessage) {
        let packet = match message {
            PeerMessage::Raft(envelope) => match &envelope.message {
                Message::InstallSnapshot { snapshot, .. } => {
                    let data = self
                        .replica(from)
                        .and_then(|replica| replica.snapshot(snapshot.id));
                    let data = data.and_then(|snapshot| {
                        let chunks: Result<Arc<[_]>, _> = snapshot.chunks(CHUNK_BYTES).collect();
                        chunks.ok()
                    });
                    let boot = self.node(from).boot;
                    let Some(data) = data else {
                        self.report_snapshot(from, boot, to, false);
                        return;
                    };
                    Packet::Snapshot(envelope, data, boot)
                }
                message => {
                    if matches!(message, Message::TimeoutNow) {
                        self.counters.add(Sometimes::TransferAsked);
                        if self.network.is_partitioned() {
                            self.counters.add(Sometimes::TransferInPartition);
                        }
                    }
                    Packet::Message(PeerMessage::Raft(envelope))
                }
            },
            message => Packet::Message(message),
        };

        self.dispatch(from, to, &packet);
    }

    fn dispatch(&mut self, from: NodeId, to: NodeId, packet: &Packet) {
        if self.network.is_blocked(from, to) {
            self.counters.add(Sometimes::MessageBlocked);
            self.lose(from, to, packet);
            return;
        }

        let (arrivals, last_is_old) = self.network.arrivals(&mut self.random);
        let timely_copies = arrivals.len() - usize::from(last_is_old);
        match timely_copies {
            0 => {
                self.counters.add(Sometimes::MessageLost);
                self.lose(from, to, packet);
            }
            1 => {}
            _ => self.counters.add(Sometimes::MessageDuplicated),
        }

        // Send additional late copies of snapshots. Snapshots are rare, and late copies of
        // snapshots are more dangerous than late copies of other messages.
        if matches!(packet, Packet::Snapshot(..))
            && let Some(after) = self.network.old_snapshot(&mut self.random)
        {
            let planned = ScheduledEvent::Deliver {
                from,
                to,
                packet: packet.clone(),
                old: true,
            };
            self.queue.push(self.now + after, planned);
        }

        for (position, after) in arrivals.into_iter().enumerate() {
            let planned = ScheduledEvent::Deliver {
                from,
                to,
                packet: packet.clone(),
                old: position == timely_copies,
            };
            self.queue.push(self.now + after, planned);
        }
    }

    fn lose(&mut self, from: NodeId, to: NodeId, packet: &Packet) {
        if let Packet::Snapshot(_, _, boot) = packet {
            self.counters.add(Sometimes::SnapshotLost);
            self.report_snapshot(from, *boot, to, false);
        }
    }

    /// Tells the sender of a snapshot, with a delay, whether the snapshot was delivered.
    fn report_snapshot(&mut self, node: NodeId, boot: u64, to: NodeId, delivered: bool) {
        let reported_at = self.now + self.random.micros(500, 50_000);
        let sent = Event::SnapshotSent { to, delivered };
        self.plan(reported_at, node, boot, LocalEvent::Feed(sent));
    }

    pub(crate) fn deliver(
        &mut self,
        from: NodeId,
        to: NodeId,
        packet: Packet,
        old: bool,
    ) -> Stepped {
        if self.network.is_blocked(from, to) || self.node(to).running.is_none() {
            self.lose(from, to, &packet);
            return Ok(());
        }
        if old {
            self.counters.add(Sometimes::OldMessage);
        }

        match packet {
            Packet::Message(message) => self.feed(to, Event::Peer(from, message)),
            Packet::Snapshot(envelope, chunks, boot) => {
                let Message::InstallSnapshot { snapshot, .. } = &envelope.message else {
                    return Ok(());
                };
                let staging = self.node(to).states.stage();
                let transfer = Transfer {
                    receiving: Some(SnapshotReceiver::new(staging, snapshot)),
                    to,
                    receiver_boot: self.node(to).boot,
                    envelope,
                    chunks,
                    next: 0,
                    sender_boot: boot,
                    old,
                };
                self.stage(transfer)
            }
        }
    }

    /// Delivers the next chunk of a snapshot. The receiver writes the chunk to a new engine.
    pub(crate) fn stage(&mut self, mut transfer: Transfer) -> Stepped {
        let from = transfer.envelope.from;
        let to = transfer.to;

        self.crash_in_staging(to, CrashPoint::DURING_TRANSFER);
        if !self.runs_since(to, transfer.receiver_boot) {
            self.counters.add(Sometimes::CrashWhileStaging);
            self.report_snapshot(from, transfer.sender_boot, to, false);
            return Ok(());
        }

        let is_cut =
            self.network.is_blocked(from, to) || !self.runs_since(from, transfer.sender_boot);
        if is_cut && !transfer.old {
            self.counters.add(Sometimes::SnapshotBrokenOff);
            self.report_snapshot(from, transfer.sender_boot, to, false);
            return Ok(());
        }

        let failed = |error: replica::StateMachineError| Violation {
            invariant: "snapshot",
            description: format!(
                "server {to} cannot receive a snapshot from server {from}: {error}"
            ),
        };
        let Some(mut receiving) = transfer.receiving.take() else {
            return Ok(());
        };

        let later = self.now + self.random.micros(100, 3000);
        if let Some(chunk) = transfer.chunks.get(transfer.next) {
            receiving.take(chunk).map_err(failed)?;
            transfer.next += 1;
            transfer.receiving = Some(receiving);
            self.queue.push(later, ScheduledEvent::Stage(transfer));
        } else {
            let staged = receiving.finish().map_err(failed)?;
            self.queue
                .push(later, ScheduledEvent::ReceivedSnapshot(transfer, staged));
        }
        Ok(())
    }

    /// Delivers a snapshot whose chunks have all arrived. The receiver decides whether to install
    /// the snapshot.
    pub(crate) fn staged(&mut self, transfer: Transfer, staged: ReceivedSnapshot) -> Stepped {
        let from = transfer.envelope.from;
        let to = transfer.to;

        self.crash_in_staging(to, CrashPoint::BEFORE_INSTALL);
        let arrived = self.runs_since(to, transfer.receiver_boot);
        self.report_snapshot(from, transfer.sender_boot, to, arrived);
        if !arrived {
            self.counters.add(Sometimes::CrashBeforeSwitch);
            return Ok(());
        }

        let last = staged.last().index;
        let has_entries = |replica: &replica::Replica| replica.core().committed() >= last;
        if self.replica(to).is_some_and(has_entries) {
            self.counters.add(Sometimes::SnapshotRefused);
        }
        self.feed(to, Event::Snapshot(transfer.envelope, staged))
    }

    fn crash_in_staging(&mut self, id: NodeId, reached: CrashPoint) {
        let armed = &mut self.node_mut(id).crash_point;
        if let Some((_, how)) = armed.take_if(|(point, _)| *point == reached) {
            self.note(id, || format!("crash {reached:?}"));
            self.stop(id, how);
        }
    }
}
