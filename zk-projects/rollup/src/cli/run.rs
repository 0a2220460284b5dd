//! The operator. It locks the directory only to load the key, so other commands work meanwhile.
//!
//! It keeps nothing in memory that it needs after a restart or a reorganisation: each batch is
//! planned from the latest block and the store.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use application::{
    Error, LoadedProver, Profile, Report, Result, Sender, StoreArgs, StoreHandle, TimedProof, json,
    milliseconds, notice,
};
use ark_bn254::Fr;
use clap::Args;
use smart_contracts::words::proof_argument;
use web::{ListenArgs, Origin, Site};

use super::deployment::{Deployed, Parameters};
use super::inbox::Inbox;
use super::{NAME, refuse_frozen, service};
use crate::Batch;
use crate::ledger::Ledger;
use crate::operator::{Plan, Store};
use crate::statement::Steps;

const DEFAULT_PORT: u16 = 8007;
/// Time between two looks for work. It doubles after each error, up to [`MAX_PAUSE`].
const PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// The key for one of the batch sizes.
pub(super) enum BatchProver {
    Two(LoadedProver<Batch<2>>),
    Sixteen(LoadedProver<Batch<16>>),
}

impl BatchProver {
    fn load(profile: &Profile, batch_size: usize) -> Result<Self> {
        match batch_size {
            2 => profile.load_prover().map(Self::Two),
            _ => profile.load_prover().map(Self::Sixteen),
        }
    }

    /// Checks the key without loading it.
    pub(super) fn check(profile: &Profile, batch_size: usize) -> Result<()> {
        match batch_size {
            2 => profile.check_key::<Batch<2>>(),
            _ => profile.check_key::<Batch<16>>(),
        }
    }

    fn prove(&self, batch: &Steps) -> Result<TimedProof> {
        match self {
            Self::Two(prover) => prover.prove(&batch.public(), batch),
            Self::Sixteen(prover) => prover.prove(&batch.public(), batch),
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Run {
    /// Stop when there is no more work, and do not listen for transfers
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    site: ListenArgs,
    #[command(flatten)]
    place: StoreArgs,
}

impl Run {
    pub(super) fn run(&self) -> Result<Report> {
        let rollup = Deployed::new(self.place.reader()?)?;
        let profile = self.place.open()?;
        let mut operator = Operator::new(&profile, rollup)?;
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
        while operator.work()? {
            batches += 1;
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
}

impl Operator {
    fn new(profile: &Profile, rollup: Deployed) -> Result<Self> {
        let Parameters {
            operator,
            batch_size,
            ..
        } = profile.deployment(NAME)?.parameters;
        let (sender, inbox) = (profile.sender_handle()?, Inbox::new(profile, rollup)?);
        if sender.address() != operator {
            return Err(Error::new(format_args!(
                "the operator is {operator}, not {}: sign with the account that deployed the rollup",
                sender.address()
            )));
        }
        refuse_frozen(&*inbox.ledger(Duration::MAX)?)?;
        notice("Loading the key ...");
        let prover = BatchProver::load(profile, batch_size)?;
        Ok(Self {
            inbox: Arc::new(inbox),
            sender,
            prover,
            stored_root: None,
        })
    }

    /// Submits batches, and tries again after an error.
    fn work_until_frozen(&mut self) -> Result<Report> {
        let mut pause = PAUSE;
        loop {
            // A new directory has another rollup, for which the loaded key does not fit.
            self.inbox.rollup.reader.check_directory()?;
            pause = match self.work() {
                Ok(true) => Duration::ZERO,
                Ok(false) if self.inbox.rollup.reader.network().is_local() => PAUSE,
                // Providers limit the number of requests, and a block takes longer anyway.
                Ok(false) => MAX_PAUSE,
                Err(error) => {
                    // A reorganisation can undo a freeze.
                    if self.inbox.ledger(Duration::MAX)?.is_frozen_for_good() {
                        return Err(error);
                    }
                    notice(format_args!("The operator will try again: {error}"));
                    (2 * pause).clamp(PAUSE, MAX_PAUSE)
                }
            };
            thread::sleep(pause);
        }
    }

    /// Proves and submits one batch. Returns false if there is no work.
    fn work(&mut self) -> Result<bool> {
        self.sender.chain().settle()?;
        let ledger = self.inbox.ledger(Duration::ZERO)?;
        refuse_frozen(&ledger)?;
        let is_quiet = self.stored_root == Some(ledger.root) && ledger.waiting().is_empty();
        let has_work = |engine| Ok(Store::new(engine, &ledger).has_work(&ledger)?);
        if is_quiet && !self.inbox.store.with(has_work)? {
            return Ok(false);
        }
        let Some(batch) = next_batch(&self.inbox.store, &ledger)? else {
            self.stored_root = Some(ledger.root);
            return Ok(false);
        };
        let timed = self.prover.prove(&batch)?;
        // The proof names the old root and the requests, so the contract refuses a batch that is
        // repeated, or that a reorganisation has made obsolete.
        let call = ledger.submit_call(&batch, proof_argument(&timed.proof));
        let gas = self.sender.call(ledger.contract, &call)?.gas;
        let (number, time) = (
            ledger.batches.len() + 1,
            milliseconds(timed.witness + timed.proving),
        );
        notice(format_args!(
            "Batch {number} is on the chain: proved in {time} ms, {gas} gas."
        ));
        Ok(true)
    }
}

/// Returns the batch that follows `ledger`, or `None` if there is no work.
pub(super) fn next_batch(store: &StoreHandle, ledger: &Ledger) -> Result<Option<Steps>> {
    let mut plan = match store.with(|engine| Ok(Store::new(engine, ledger).plan(ledger)?)) {
        // Requests need only the chain. If they waited for the store, users could freeze the
        // rollup.
        Err(error) if !ledger.waiting().is_empty() => {
            notice(format_args!(
                "The next batch has no transfers, because the store failed: {error}"
            ));
            Plan::from_queue(ledger.state()?, ledger)?
        }
        plan => plan?,
    };
    if plan.orders.is_empty() {
        return Ok(None);
    }
    Ok(Some(Steps::new(
        &mut plan.state,
        &plan.orders,
        ledger.batch_size,
        ledger.domain,
    )?))
}
