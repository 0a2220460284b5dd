//! Processes the next event of a simulated cluster, and carries out the resulting actions of a
//! server.

use raft::{NodeId, Role};
use redis_replica::{Answer, Task, Work};
use replica::{Actions, Event};

use crate::cluster::{Cluster, LocalEvent, Notification, ScheduledEvent, Stepped, position};
use crate::counters::Sometimes;
use crate::invariants::{NodeSummary, ObservedStep, broken, must_stop};
use crate::node::{CrashPoint, Stop, kind};
use crate::transport::Transfer;

/// Maximum number of ticks that a server may request at the same point in time. More ticks mean
/// that the server computes a wrong deadline.
const MAX_TICKS: u32 = 20;

impl Cluster {
    /// Processes the next event of the cluster. Returns false if there is none.
    ///
    /// # Errors
    /// Returns a [`crate::Violation`] if an invariant does not hold.
    pub fn step(&mut self) -> Stepped<bool> {
        let Some((at, planned)) = self.queue.pop() else {
            return Ok(false);
        };
        self.now = self.now.max(at);

        if let Some(mut later) = self.paused(&planned) {
            if let ScheduledEvent::Tick(id) = planned {
                // A process that continues after a pause may process its timers or the received
                // messages first, so the order is random.
                later += self.random.micros(0, 1000);
                // Move the planned time too, or `tick` would ignore the event as replaced.
                let tick_at = &mut self.node_mut(id).tick_at;
                if *tick_at == Some(at) {
                    *tick_at = Some(later);
                }
            }
            self.queue.push(later, planned);
            return Ok(true);
        }

        match planned {
            ScheduledEvent::Tick(id) => self.tick(id, at)?,
            ScheduledEvent::Deliver {
                from,
                to,
                packet,
                old,
            } => self.deliver(from, to, packet, old)?,
            ScheduledEvent::Stage(transfer) => self.stage(transfer)?,
            ScheduledEvent::ReceivedSnapshot(transfer, staged) => self.staged(transfer, staged)?,
            ScheduledEvent::Local { node, boot, event } => {
                if self.runs_since(node, boot) {
                    self.local(node, event)?;
                }
            }
        }
        Ok(true)
    }

    fn local(&mut self, id: NodeId, event: LocalEvent) -> Stepped {
        match event {
            LocalEvent::Feed(event) => self.feed(id, event),
            LocalEvent::Run(task) => self.run_task(id, task),
            LocalEvent::Synced(number) => self.synced(id, number),
            LocalEvent::Persisted => self.feed(id, Event::Persisted(self.node(id).synced)),
            LocalEvent::Flushed {
                engine,
                position,
                index,
            } => {
                let flushed = engine.make_durable(position);
                flushed.expect("an engine in memory accepts the same batches again");
                self.feed(id, Event::Flushed(index))
            }
        }
    }

    /// If the server of this event is paused, returns the time at which the pause ends.
    fn paused(&self, planned: &ScheduledEvent) -> Option<raft::Time> {
        let (ScheduledEvent::Stage(Transfer { to: id, .. })
        | ScheduledEvent::ReceivedSnapshot(Transfer { to: id, .. }, _)
        | ScheduledEvent::Tick(id)
        | ScheduledEvent::Deliver { to: id, .. }
        | ScheduledEvent::Local { node: id, .. }) = *planned;
        let until = self.node(id).paused_until;
        (until > self.now).then_some(until)
    }

    /// Returns whether the server is running and has not restarted since its start number `boot`.
    pub(crate) fn runs_since(&self, id: NodeId, boot: u64) -> bool {
        let node = self.node(id);
        node.running.is_some() && node.boot == boot
    }

    fn tick(&mut self, id: NodeId, at: raft::Time) -> Stepped {
        let now = self.now;
        let node = self.node_mut(id);
        // Ignore a tick that was replaced by an earlier one, because the old tick stays in the
        // queue.
        if node.tick_at != Some(at) {
            return Ok(());
        }
        node.tick_at = None;

        let local = node.now(now).time;
        let deadline = node
            .running
            .as_ref()
            .and_then(|running| running.replica.deadline());
        if deadline.is_none_or(|deadline| deadline > local) {
            self.plan_tick(id);
            return Ok(());
        }

        if node.last_due_tick != now {
            node.last_due_tick = now;
            node.due_ticks = 0;
        }
        node.due_ticks += 1;
        if node.due_ticks > MAX_TICKS {
            return broken(
                "deadlines",
                format!("server {id} requests too many ticks at the same time"),
            );
        }

        self.feed(id, Event::Tick)
    }

    /// Plans a tick at the server's deadline, unless an earlier tick is already planned.
    pub(crate) fn plan_tick(&mut self, id: NodeId) {
        let now = self.now;
        let node = self.node_mut(id);
        let deadline = node
            .running
            .as_ref()
            .and_then(|running| running.replica.deadline());
        let Some(at) = deadline.map(|deadline| node.clock.when(deadline).max(now)) else {
            return;
        };

        if node.tick_at.is_none_or(|planned| at < planned) {
            node.tick_at = Some(at);
            self.queue.push(at, ScheduledEvent::Tick(id));
        }
    }

    /// Lets a server process an event, checks the invariants, and carries out the server's actions.
    /// Does nothing if the server is not running.
    ///
    /// # Errors
    /// Returns a [`crate::Violation`] if an invariant does not hold.
    pub(crate) fn feed(&mut self, id: NodeId, event: Event) -> Stepped {
        let now = self.now;
        let node = &mut self.nodes[position(id)];
        let at = node.now(now);
        let Some(running) = &mut node.running else {
            return Ok(());
        };

        let event_kind = kind(&event);
        let before = running.summary;
        let ends_job = matches!(event, Event::Executed(_));
        let text = if self.trace.is_recording() {
            format!("{event:?}")
        } else {
            String::new()
        };

        let stepped = running.replica.step(at, event);
        self.steps += 1;
        let actions = match stepped {
            Ok(actions) => actions,
            Err(error) => return self.failed(id, error),
        };
        let after = NodeSummary::new(&running.replica);
        running.summary = after;

        self.trace.mix(&[
            u64::try_from(now.as_nanos()).unwrap_or(u64::MAX),
            id,
            event_kind,
            after.term,
            after.role as u64,
            after.last.index,
            after.committed,
            running.replica.machine().hash(),
        ]);
        self.trace
            .line(self.steps, now, id, || (text, Some(format!("{after:?}"))));

        let seen = ObservedStep {
            node: id,
            before,
            after,
            replica: &running.replica,
            actions: &actions,
        };
        count(&seen, ends_job, &mut self.counters);
        if !self.has_rolled_back {
            self.invariants.check(&seen, &mut self.counters)?;
        }

        let first_kept = running.replica.first_kept();
        let work = running.replica.take_work().map_err(must_stop(id))?;
        let answers = running.replica.take_answers();
        self.node_mut(id).disk.keep_purged(first_kept);
        self.handle_actions(id, actions, answers);

        for work in work {
            match work {
                Work::Step(event) => self.feed(id, event)?,
                Work::Run(task) => self.plan_task(id, task),
            }
        }
        self.plan_tick(id);
        Ok(())
    }

    /// Lets other events overtake a task. It sometimes takes more than an election timeout.
    fn plan_task(&mut self, id: NodeId, task: Task) {
        let max_us = if self.random.chance(30) {
            800_000
        } else {
            2000
        };
        let done = self.now + self.random.micros(10, max_us);
        self.plan(done, id, self.node(id).boot, LocalEvent::Run(task));
    }

    fn run_task(&mut self, id: NodeId, task: Task) -> Stepped {
        if let Some(running) = &mut self.node_mut(id).running {
            running.replica.finish(task.run()).map_err(must_stop(id))?;
        }
        self.feed(id, Event::Tick)
    }

    fn handle_actions(
        &mut self,
        id: NodeId,
        actions: Actions,
        answers: Vec<(replica::Client, Answer)>,
    ) {
        let crash = self.crash_point(id, &actions);
        let point = crash.map(|(point, _)| point);

        if point != Some(CrashPoint::BeforeWrite) {
            if let Some(write) = &actions.write
                && !self.append(id, write)
            {
                return;
            }
            let messages = actions.messages.len();
            let sent = match point {
                Some(CrashPoint::AfterWrite) => 0,
                Some(CrashPoint::AmongMessages) => messages / 2,
                _ => messages,
            };
            for (to, message) in actions.messages.into_iter().take(sent) {
                self.post(id, to, message);
            }
        }

        if let Some((point, how)) = crash {
            self.counters.add(Sometimes::CrashInStep);
            self.note(id, || format!("crash {point:?}"));
            self.stop(id, how);
            return;
        }

        for (client, answer) in answers {
            self.count_answer(&answer);
            let notification = Notification::Answered {
                node: id,
                client,
                answer,
            };
            self.notifications.push(notification);
        }

        if let Some(index) = actions.flush {
            self.flush(id, index);
        }

        for (to, indexes) in actions.load {
            let entries = self.node_mut(id).disk.read(indexes);
            if !entries.is_empty() {
                self.counters.add(Sometimes::EntriesLoaded);
            }
            let done = self.now + self.random.micros(10, 20_000);
            let event = LocalEvent::Feed(Event::Loaded { to, entries });
            self.plan(done, id, self.node(id).boot, event);
        }

        if let Some((last, configuration)) = actions.purge {
            let purged = self.node_mut(id).disk.purge(last, &configuration);
            if let Err(failed) = purged {
                self.disk_failed(id, failed);
            }
        }
    }

    /// Returns the point at which the server crashes in this step, if a crash is planned.
    fn crash_point(&mut self, id: NodeId, actions: &Actions) -> Option<(CrashPoint, Stop)> {
        let has_work = actions.write.is_some() || !actions.messages.is_empty();
        let is_in_step = |point| has_work && !matches!(point, CrashPoint::Staging(_));
        let armed = &mut self.node_mut(id).crash_point;
        armed.take_if(|(point, _)| is_in_step(*point))
    }

    /// Starts a write to the server's disk. Returns false if the disk has failed. The server is
    /// then stopped.
    fn append(&mut self, id: NodeId, write: &raft::Write) -> bool {
        let node = self.node_mut(id);
        if let Err(failed) = node.disk.append(write) {
            self.disk_failed(id, failed);
            return false;
        }
        node.appended = write.number;

        let first = write.entries.first().map(|entry| entry.id.index);
        if let Some(snapshot) = &write.snapshot {
            node.installed = Some(snapshot.last.index);
        } else if let Some(installed) = node.installed
            && first == Some(installed + 1)
        {
            node.installed = None;
            self.counters.add(Sometimes::AppendedAfterSnapshot);
        }

        self.begin_sync(id);
        true
    }

    fn begin_sync(&mut self, id: NodeId) {
        let node = &mut self.nodes[position(id)];
        if node.syncing || node.synced == node.appended {
            return;
        }

        node.syncing = true;
        let speed = node.disk_speed;
        let done = self.now + self.random.micros(speed.sync_low_us, speed.sync_high_us);
        let boot = node.boot;
        let number = node.appended;
        self.plan(done, id, boot, LocalEvent::Synced(number));
    }

    fn synced(&mut self, id: NodeId, number: raft::WriteNumber) -> Stepped {
        let node = &mut self.nodes[position(id)];
        if let Err(failed) = node.disk.sync(number) {
            self.disk_failed(id, failed);
            return Ok(());
        }

        node.synced = number;
        node.syncing = false;
        let boot = node.boot;
        let late = node.disk_speed.late;
        self.begin_sync(id);

        if self.random.chance(late) {
            self.counters.add(Sometimes::CompletionLate);
            let reported_at = self.now + self.random.micros(1000, 40_000);
            self.plan(reported_at, id, boot, LocalEvent::Persisted);
            return Ok(());
        }
        self.feed(id, Event::Persisted(number))
    }

    fn flush(&mut self, id: NodeId, index: raft::Index) {
        let done = self.now + self.random.micros(500, 20_000);
        let node = self.node(id);
        // Remember the engine that is being flushed, because a snapshot may replace the server's
        // engine before the flush ends.
        let engine = node.states.engine();
        let flushed = LocalEvent::Flushed {
            position: storage::Durability::applied(&*engine),
            engine,
            index,
        };
        self.plan(done, id, node.boot, flushed);
    }

    fn count_answer(&mut self, answer: &Answer) {
        let event = match answer {
            Answer::Unknown => Sometimes::AnsweredUnknown,
            Answer::NoLeader => Sometimes::AnsweredNoLeader,
            Answer::Refused(_) | Answer::MembershipError(_) | Answer::Stale => {
                Sometimes::AnsweredRefused
            }
            Answer::Replies(_)
            | Answer::Readable(_)
            | Answer::Claim(_)
            | Answer::Done(_)
            | Answer::Leads(_) => return,
        };
        self.counters.add(event);
    }
}

/// Counts the important events (listed in [`Sometimes`]) that happened in this step of a server.
fn count(seen: &ObservedStep<'_>, ends_job: bool, counters: &mut crate::counters::Counters) {
    let ObservedStep { before, after, .. } = seen;
    let configuration = seen.replica.core().configuration().membership;
    let mut when = |condition, event| counters.add_many(event, u64::from(condition));
    when(seen.newly_leads(), Sometimes::LeaderElected);

    let executed = ends_job && after.last != before.last;
    when(
        executed && before.committed < before.last.index,
        Sometimes::ExecutedOverPending,
    );
    let next_term = seen.replica.core().term_at(before.applied.index + 1);
    when(
        executed && next_term < Some(after.term),
        Sometimes::ExecutedOverInherited,
    );
    when(
        ends_job && before.role != Role::Leader,
        Sometimes::JobOutlivedLeader,
    );

    let deposed = before.role == Role::Leader && after.role != Role::Leader;
    when(deposed, Sometimes::LeaderDeposed);
    let was_removed = deposed && before.term == after.term && !configuration.is_voter(seen.node);
    when(was_removed, Sometimes::LeaderRemoved);

    let (old_index, was_joint) = before.configuration;
    let (new_index, is_joint) = after.configuration;
    let is_newer = new_index > old_index;
    when(!was_joint && is_joint, Sometimes::EnteredJoint);
    when(was_joint && !is_joint && is_newer, Sometimes::LeftJoint);
    when(new_index < old_index, Sometimes::ChangeUndone);
    let learner = is_newer && !configuration.learners.is_empty();
    when(learner, Sometimes::LearnerAdded);

    when(after.compacted > before.compacted, Sometimes::LogCompacted);
    let Some(write) = &seen.actions.write else {
        return;
    };
    let first = write.entries.first();
    let truncated = first.is_some_and(|first| first.id.index <= before.last.index);
    when(
        truncated && write.snapshot.is_none(),
        Sometimes::LogTruncated,
    );
    if let Some(snapshot) = &write.snapshot {
        when(true, Sometimes::SnapshotInstalled);
        when(
            snapshot.configuration.is_joint(),
            Sometimes::SnapshotInstalledInJoint,
        );
    }
}
