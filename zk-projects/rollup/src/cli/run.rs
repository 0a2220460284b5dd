//! The operator. It locks the directory only to load the key, so other commands work meanwhile.
//!
//! It keeps nothing in memory that it needs after a restart or a reorganisation: each batch is
//! planned from the latest block and the store.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use application::{
    Error, Profile, ProfileArgs, Report, Result, Sender, StoreHandle, json, notice, now,
    parse_duration,
};
use ark_bn254::Fr;
use clap::Args;
use web::{ListenArgs, Origin, Site};

use super::deployment::{Deployed, Parameters};
use super::inbox::{CACHED, FRESH, Inbox};
use super::prover::BatchProver;
use super::{NAME, refuse_frozen, service};
use crate::ledger::Ledger;
use crate::operator::{Plan, Store};

const DEFAULT_PORT: u16 = 8007;
/// Longest pause after errors, in intervals between polls.
const MAX_POLLS_AFTER_ERROR: u32 = 8;

#[derive(Debug, Args)]
pub(super) struct Run {
    /// Stop when there is no more work, and do not listen for transfers
    #[arg(long)]
    once: bool,
    /// Wait this long for enough operations to fill a proof; at most half of the exit delay
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "once")]
    collect: Option<u32>,
    #[command(flatten)]
    site: ListenArgs,
    #[command(flatten)]
    place: ProfileArgs,
}

impl Run {
    pub(super) fn run(&self) -> Result<Report> {
        let profile = self.place.open()?;
        let mut operator = Operator::new(
            &profile,
            Deployed::from_profile(&profile)?,
            self.collect.unwrap_or(0),
        )?;

        // On the built-in chain, `send` can write to the store by itself.
        if !self.once && (self.site.has_address() || !profile.is_built_in()) {
            serve(self.site.bind(NAME, DEFAULT_PORT)?, operator.inbox.clone());
        }
        drop(profile);

        notice("The operator is running.");
        if !self.once {
            return operator.work_until_frozen();
        }

        let mut batches = 0;
        while let count @ 1.. = operator.work()? {
            batches += count;
        }
        let text = format!("No work is left. Batches submitted: {batches}");
        Ok(Report::from_parts(text, &json!({ "batches": batches })))
    }
}

/// Accepts the users' transfers in the background.
fn serve(site: Site, inbox: Arc<Inbox>) {
    notice(format_args!(
        "Users send transfers with --operator {}",
        site.api_url()
    ));
    let url = site.url.clone();
    thread::spawn(move || {
        let Err(error) = site.serve(move |request| {
            if Origin(&url).admits_api(request) {
                service::answer(&inbox, request)
            } else {
                Origin(&url).refusal(request)
            }
        });
        notice(format_args!("The operator accepts no transfers: {error}"));
    });
}

struct Operator {
    inbox: Arc<Inbox>,
    sender: Sender,
    prover: BatchProver,
    /// The root for which the store's accounts are known to be up to date.
    stored_root: Option<Fr>,
    /// The time to wait for enough operations to fill a proof.
    collect: Duration,
    /// The time since which operations have waited for the next proof.
    waiting_since: Option<Instant>,
}

impl Operator {
    fn new(profile: &Profile, rollup: Deployed, collect: u32) -> Result<Self> {
        let Parameters {
            operator,
            exit_delay,
            ..
        } = profile.deployment(NAME)?.parameters;

        if collect > exit_delay / 2 {
            return Err(Error::new(format_args!(
                "--collect must be at most {}s, or users could freeze the rollup",
                exit_delay / 2
            )));
        }

        let sender = profile.sender_handle()?;
        let inbox = Inbox::new(profile, rollup)?;
        if sender.address() != operator {
            return Err(Error::new(format_args!(
                "the operator is {operator}, not {}: sign with the account that deployed the rollup",
                sender.address()
            )));
        }
        refuse_frozen(&*inbox.ledger(CACHED)?)?;

        notice("Loading the key ...");
        let prover = BatchProver::load(profile)?;
        Ok(Self {
            inbox: Arc::new(inbox),
            sender,
            prover,
            stored_root: None,
            collect: Duration::from_secs(collect.into()),
            waiting_since: None,
        })
    }

    /// Submits batches, and tries again after an error.
    fn work_until_frozen(&mut self) -> Result<Report> {
        let interval = self.inbox.rollup.reader.network().poll_interval();
        let mut pause = Duration::ZERO;

        loop {
            // A new directory has another rollup, for which the loaded key does not fit.
            self.inbox.rollup.reader.check_directory()?;
            pause = match self.work() {
                Ok(1..) => Duration::ZERO,
                Ok(0) => interval,
                Err(error) => {
                    // A reorganisation can undo a freeze.
                    if self.inbox.ledger(CACHED)?.is_freeze_final() {
                        return Err(error);
                    }
                    notice(format_args!("The operator will try again: {error}"));
                    (pause + interval).min(interval * MAX_POLLS_AFTER_ERROR)
                }
            };
            thread::sleep(pause);
        }
    }

    /// Returns how long the oldest operation has waited. A request can be older than this process.
    fn waited(&mut self, ledger: &Ledger) -> Result<Duration> {
        let seen = self
            .waiting_since
            .get_or_insert_with(Instant::now)
            .elapsed();
        let Some(oldest) = ledger.waiting().first() else {
            return Ok(seen);
        };

        // The latest block of an idle chain can be old.
        let time = now().max(self.inbox.rollup.reader.latest()?.block().timestamp);
        Ok(seen.max(Duration::from_secs(time.saturating_sub(oldest.time))))
    }

    /// Proves and submits the next batches, and returns their number.
    fn work(&mut self) -> Result<usize> {
        self.sender.finish_earlier()?;
        let ledger = self.inbox.ledger(FRESH)?;
        refuse_frozen(&ledger)?;

        // A plan hashes all accounts, so skip it if there is nothing new.
        let is_quiet = self.stored_root == Some(ledger.root) && ledger.waiting().is_empty();
        let has_work = |engine| Ok(Store::new(engine, &ledger).has_work(&ledger)?);
        if is_quiet && !self.inbox.store.with(has_work)? {
            return Ok(0);
        }

        let plan = plan(&self.inbox.store, &ledger)?;
        if plan.orders.is_empty() {
            self.stored_root = Some(ledger.root);
            return Ok(0);
        }

        let capacity = self.prover.capacity();
        let has_room = plan.orders.len() < capacity * ledger.batch_size;
        if has_room && self.waited(&ledger)? < self.collect {
            return Ok(0);
        }

        let batches = plan.batches(&ledger, capacity)?;
        self.prover.submit(&self.sender, &ledger, &batches)?;
        self.waiting_since = None;
        Ok(batches.len())
    }
}

/// Returns the work that follows `ledger`.
pub(super) fn plan(store: &StoreHandle, ledger: &Ledger) -> Result<Plan> {
    match store.with(|engine| Ok(Store::new(engine, ledger).plan(ledger)?)) {
        // Requests need only the chain. If they waited for the store, users could freeze the
        // rollup.
        Err(error) if !ledger.waiting().is_empty() => {
            notice(format_args!(
                "The next batch has no transfers, because the store failed: {error}"
            ));
            Ok(Plan::from_queue(ledger.state()?, ledger)?)
        }
        plan => plan,
    }
}
