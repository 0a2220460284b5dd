//! Decides when the next sync starts. It has no lock and no clock.
//!
//! ```text
//!   overlapping   |--------|                 serial   |--------| wait |--------|
//!                   |--------|                                  ^ the clients of the last sync
//!                     |--------|                                  send their next writes
//! ```
//!
//! Network volumes work on several syncs at once. Syncs then start at even intervals, so that a
//! write never waits long for the next one.
//!
//! Other disks flush one after another, so overlapping syncs only take longer. If each one then
//! started as soon as the last has ended, the clients would form two groups that take turns, and
//! each write would wait for two syncs. So a serial sync first *gathers* the clients of the last.

use std::time::Duration;

use super::MAX_SYNCS;

/// Minimum time between the starts of overlapping syncs. Smaller groups cost more than they gain.
const MIN_INTERVAL: Duration = Duration::from_micros(250);
/// An overlapping sync is *slow* if it takes this many times as long as a lone one.
const SLOW: f64 = 1.2;
/// Syncs become serial if this share of them is slow. A busy processor delays only some.
const MAX_SLOW_SHARE: f64 = 0.65;
/// Time after which serial syncs try to overlap again, and overlapping ones measure a lone one.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of syncs that the averages cover. The first ones are serial.
const SAMPLES: u32 = 16;
/// Number of requests at which gathering ends. Executing that many takes about as long as a sync,
/// so both should happen at the same time.
const FULL_GROUP: usize = 128;
/// Gathering takes at most half a sync, or on a fast disk a whole one up to this time.
const SHORT_GATHERING: Duration = Duration::from_millis(1);
/// Number of syncs that start at once, after gathering has brought few requests.
const IMPATIENT_SYNCS: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// Number of requests that wait for the next sync; `None` if no sync is wanted.
    waiting: Option<usize>,
    running: usize,
    last_start: Duration,
    /// The average duration of a sync that has begun on an idle disk.
    lone: Duration,
    lone_samples: u32,
    last_lone: Duration,
    /// The share of [slow](SLOW) ones among the other recent syncs.
    slow_share: f64,
    overlaps: bool,
    serial_until: Duration,
    gathering: Option<Gathering>,
    /// The remaining [`IMPATIENT_SYNCS`].
    impatient: u32,
}

/// The wait for the clients of the last sync.
#[derive(Debug)]
struct Gathering {
    /// The number of waiting requests that ends the wait, and the number that makes it worthwhile.
    expected: usize,
    useful: usize,
    deadline: Duration,
}

/// A sync that has begun.
#[derive(Debug, Clone, Copy)]
pub(super) struct Running {
    began: Duration,
    requests: usize,
    is_lone: bool,
}

impl Schedule {
    pub(super) fn request(&mut self, requests: usize) {
        *self.waiting.get_or_insert(0) += requests;
    }

    /// Returns the earliest time for the next sync; `None` until a request arrives or a sync ends.
    pub(super) fn next_start(&self) -> Option<Duration> {
        let waiting = self.waiting?;
        if self.running > 0 {
            let interval = MIN_INTERVAL.max(self.lone / MAX_SYNCS as u32);
            return (self.overlaps && self.running < MAX_SYNCS).then(|| self.last_start + interval);
        }

        let incomplete = self.gathering.as_ref().filter(|it| waiting < it.expected);
        Some(incomplete.map_or(Duration::ZERO, |it| it.deadline))
    }

    pub(super) fn begin(&mut self, now: Duration) -> Running {
        let requests = self.waiting.take().unwrap_or(0);
        self.impatient = match self.gathering.take() {
            Some(gathering) if requests < gathering.useful => IMPATIENT_SYNCS,
            _ => self.impatient.saturating_sub(1),
        };

        self.running += 1;
        self.last_start = now;
        Running {
            began: now,
            requests,
            is_lone: self.running == 1,
        }
    }

    /// Ends `sync` at the time `ended`; `None` if it had nothing to do.
    pub(super) fn end(&mut self, sync: Running, ended: Option<Duration>) {
        self.running -= 1;
        let Some(now) = ended else {
            return;
        };
        self.measure(sync, now);

        let waiting = self.waiting.unwrap_or(0);
        self.gathering = (!self.overlaps && self.impatient == 0).then(|| Gathering {
            expected: FULL_GROUP.min(waiting + sync.requests),
            useful: FULL_GROUP.min(waiting + sync.requests.div_ceil(2)),
            deadline: now + (self.lone / 2).max(self.lone.min(SHORT_GATHERING)),
        });
    }

    pub(super) fn is_disk_slow(&self) -> bool {
        self.lone >= 2 * MIN_INTERVAL
    }

    fn measure(&mut self, sync: Running, now: Duration) {
        let took = now - sync.began;
        if sync.is_lone {
            self.lone_samples = SAMPLES.min(self.lone_samples + 1);
            self.last_lone = now;
            // Limit the effect of a single hiccup.
            let limit = Some(2 * self.lone).filter(|it| !it.is_zero());
            let sample = limit.map_or(took, |limit| took.min(limit));
            self.lone = (self.lone * (self.lone_samples - 1) + sample) / self.lone_samples;
        } else {
            let is_slow = took > self.lone.mul_f64(SLOW);
            self.slow_share += (f64::from(is_slow) - self.slow_share) / f64::from(SAMPLES);
        }

        if self.slow_share > MAX_SLOW_SHARE {
            self.slow_share = MAX_SLOW_SHARE / 2.0;
            self.serial_until = now + PROBE_INTERVAL;
        }
        let is_measured = self.lone_samples == SAMPLES && now < self.last_lone + PROBE_INTERVAL;
        self.overlaps = is_measured && self.is_disk_slow() && now >= self.serial_until;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::fault::SplitMix64;

    const TICK: Duration = Duration::from_micros(20);
    const SYNC: Duration = Duration::from_millis(4);

    /// Simulates clients that each write again after a random pause of up to `max_pause`. Returns
    /// the mean latency of a write, in syncs.
    fn latency(clients: usize, max_pause: Duration, is_disk_serial: bool) -> f64 {
        let mut random = SplitMix64::new(1);
        let mut schedule = Schedule::default();
        let mut due = vec![Duration::ZERO; clients];
        let (mut waiting, mut latencies) = (Vec::new(), Vec::new());
        let mut running = Vec::<(Duration, Running, Vec<Duration>)>::new();
        let mut flush = Duration::ZERO;

        for now in (1..200_000).map(|tick| TICK * tick) {
            for (_, sync, group) in running.extract_if(.., |(end, ..)| *end <= now) {
                schedule.end(sync, Some(now));
                for sent in group {
                    latencies.push(now - sent);
                    due.push(now + max_pause * random.below(1000) as u32 / 1000);
                }
            }
            for _ in due.extract_if(.., |at| *at <= now) {
                schedule.request(1);
                waiting.push(now);
            }

            if schedule.next_start().is_some_and(|at| at <= now) {
                // On a serial disk, all syncs that wait for the same flush share the next one.
                if !is_disk_serial || flush < now {
                    flush = if is_disk_serial {
                        now.max(flush + SYNC)
                    } else {
                        now
                    };
                }
                let group = std::mem::take(&mut waiting);
                running.push((flush + SYNC, schedule.begin(now), group));
                assert!(running.len() <= MAX_SYNCS);
            }
        }
        let total: Duration = latencies.iter().sum();
        total.div_duration_f64(SYNC) / latencies.len() as f64
    }

    #[test]
    fn some_late_syncs_do_not_end_the_overlap() {
        let mut schedule = Schedule::default();
        for round in 0..1000 {
            let now = SYNC * 2 * round;
            let syncs = [0, 1].map(|_| schedule.begin(now));
            let delays = [Duration::ZERO, SYNC * u32::from(round % 5 < 2)];
            for (sync, delay) in syncs.into_iter().zip(delays) {
                schedule.end(sync, Some(now + SYNC + delay));
            }
            assert!(schedule.overlaps || round < SAMPLES, "{round}");
        }
    }

    /// Without a schedule, each write of several clients would wait for 1.5 to 2 syncs.
    #[test]
    fn writes_wait_for_little_more_than_one_sync() {
        for (clients, max_pause, is_disk_serial, max_latency) in [
            (1, SYNC / 4, false, 1.01),
            (1, SYNC / 4, true, 1.01),
            (20, SYNC / 4, false, 1.2),
            (20, SYNC / 4, true, 1.2),
            (50, SYNC * 5, false, 1.2),
            // Waiting does not help here, so it must cost little.
            (50, SYNC * 5, true, 1.6),
        ] {
            let latency = latency(clients, max_pause, is_disk_serial);
            assert!(
                latency < max_latency,
                "{clients}, {is_disk_serial}: {latency}"
            );
        }
    }
}
