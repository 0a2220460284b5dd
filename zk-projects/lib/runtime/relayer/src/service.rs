//! The relayer's side: checks a stranger's call, and sends it.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use alloy_primitives::{Address, B256, U128, U256};
use application::{Amount, Error, ErrorKind, Profile, Sender, json, notice, now};
use chain::{Contract, Finality, Pending, Prepared, Snapshot, Transaction};
use web::{JSON, Method, Request, Response, StatusCode};

use crate::call::{Call, Kind, Outcome};
use crate::ledger::{Ledger, PendingCall};
use crate::{EncodedCall, FOLDER, Quote};

/// The gas that the default fee of a withdrawal pays for. A withdrawal needs about 300,000; the
/// rest covers a rising price, or a recipient that is a contract.
const QUOTED_GAS: u128 = 450_000;
/// The user chooses the length of messages and ciphertexts, and each byte costs gas.
const MAX_CALL_BYTES: usize = 4096;
const MAX_PENDING_CALLS: usize = 64;
/// Time between two searches for transactions that the chain has lost.
const SETTLE_INTERVAL: Duration = Duration::from_secs(5);

/// A contract that a relayer serves.
#[derive(Debug, Clone, Copy)]
pub struct Offer {
    /// A contract of one of the profile's deployments.
    pub contract: Contract,
    /// The contract's type, which determines the only function that is called.
    pub kind: Kind,
    /// The fee in wei, or in the smallest unit of the token. Without it, a withdrawal from a mixer
    /// pays for its gas, and all other calls are free.
    pub fee: Option<u128>,
}

impl Offer {
    /// Returns the fee for a call whose gas costs `cost` wei.
    fn fee(&self, cost: u128) -> u128 {
        self.fee
            .unwrap_or(if self.kind == Kind::Mixer { cost } else { 0 })
    }
}

/// A service that pays the gas of other users' calls. It does not hold the profile's lock.
#[derive(Debug)]
pub struct Relayer {
    sender: Sender,
    offers: Vec<Offer>,
    budget: Amount,
    folder: PathBuf,
}

/// An error for the client.
struct Refusal(StatusCode, String);

impl Refusal {
    fn invalid(reason: impl Display) -> Self {
        Self(StatusCode::BAD_REQUEST, reason.to_string())
    }

    fn unavailable(reason: &str) -> Self {
        Self(StatusCode::SERVICE_UNAVAILABLE, reason.to_owned())
    }
}

impl<E: Into<Error>> From<E> for Refusal {
    /// Passes on a contract's error. Other errors may name the relayer's node or files, so only its
    /// operator sees them.
    fn from(error: E) -> Self {
        let error = error.into();
        if error.kind() == ErrorKind::Rejected {
            return Self::invalid(error);
        }
        warn(error);
        Self::unavailable("the relayer cannot send calls at the moment: try again later")
    }
}

fn warn(problem: impl Display) {
    notice(format_args!("warning: {problem}"));
}

fn respond(result: Result<serde_json::Value, Refusal>) -> Response {
    match result {
        Ok(json) => web::respond(JSON, json.to_string()),
        Err(Refusal(status, text)) => web::error(status, text),
    }
}

impl Relayer {
    /// Starts a relayer that sends from the profile's account. `budget` limits the ether for gas
    /// that fees in ether do not pay back. It includes earlier runs for the same contracts.
    ///
    /// # Errors
    ///
    /// If the account cannot sign, or the record of earlier expenses is damaged.
    pub fn start(
        profile: &mut Profile,
        offers: Vec<Offer>,
        budget: Amount,
    ) -> Result<Arc<Self>, Error> {
        let folder = profile.reader().directory().join(FOLDER);
        application::create_private_directory(&folder)?;
        Ledger::open(&folder)?;
        let sender = profile.sender_handle()?;
        let relayer = Arc::new(Self {
            sender,
            offers,
            budget,
            folder,
        });
        let weak = Arc::downgrade(&relayer);
        thread::Builder::new().spawn(move || {
            while let Some(relayer) = weak.upgrade() {
                thread::sleep(SETTLE_INTERVAL);
                relayer.sender.chain().settle().unwrap_or_else(warn);
            }
        })?;
        Ok(relayer)
    }

    /// Returns the part of the budget that is neither spent nor reserved for pending calls.
    ///
    /// # Errors
    ///
    /// If the record of expenses cannot be read.
    pub fn remaining_budget(&self) -> Result<Amount, Error> {
        Ok(Amount(self.remaining(&Ledger::open(&self.folder)?)))
    }

    fn remaining(&self, ledger: &Ledger) -> u128 {
        let spent = ledger.content.spent.iter();
        let own = spent.filter(|(contract, _)| self.offer(**contract).is_some());
        own.fold(self.budget.0, |rest, (_, wei)| rest.saturating_sub(*wei))
    }

    fn offer(&self, contract: Address) -> Option<&Offer> {
        self.offers
            .iter()
            .find(|offer| offer.contract.address == contract)
    }

    /// Answers `GET /quote` and `POST /relay`. Returns `None` for other requests.
    #[must_use]
    pub fn answer(self: &Arc<Self>, request: &Request) -> Option<Response> {
        Some(match (request.method(), request.uri().path()) {
            (&Method::GET, "/quote") => respond(self.quote()),
            (&Method::POST, "/relay") => match serde_json::from_slice(request.body()) {
                Ok(EncodedCall { to, data }) => self.relay(to, &data),
                Err(_) => web::error(
                    StatusCode::BAD_REQUEST,
                    r#"expected {"to": "0x...", "data": "0x..."}"#,
                ),
            },
            _ => return None,
        })
    }

    /// Sends the ABI-encoded call `data` to the contract `to`, unless it was already sent. Returns
    /// the reply to `POST /relay`, without waiting for a block.
    #[must_use]
    pub fn relay(self: &Arc<Self>, to: Address, data: &[u8]) -> Response {
        let sent = self
            .admit(to, data)
            .and_then(|(offer, call)| self.send_once(offer, call));
        respond(sent.map(|hash| json!({ "transaction": hash })))
    }

    fn latest(&self) -> chain::Result<Snapshot> {
        self.sender.chain().snapshot(Finality::Latest)
    }

    fn quote(&self) -> Result<serde_json::Value, Refusal> {
        let latest = self.latest()?;
        let cost = two_digits(latest.gas_price()?.saturating_mul(QUOTED_GAS));
        let fee = |offer: &Offer| (offer.contract.address, U128::from(offer.fee(cost)));
        Ok(json!(Quote {
            chain_id: latest.chain_id(),
            relayer: self.sender.address(),
            fees: self.offers.iter().map(fee).collect(),
        }))
    }

    /// Runs the checks that need no request to the node.
    fn admit(&self, to: Address, data: &[u8]) -> Result<(&Offer, Call), Refusal> {
        if data.len() > MAX_CALL_BYTES {
            return Err(Refusal::invalid(format_args!(
                "the call is longer than {MAX_CALL_BYTES} bytes"
            )));
        }
        let data = data.to_vec().into();
        let call = Call::try_from(EncodedCall { to, data }).map_err(Refusal::invalid)?;
        match self.offer(to) {
            Some(offer) if offer.kind == call.kind() => Ok((offer, call)),
            _ => Err(Refusal::invalid(format_args!(
                "this relayer does not serve this function of {to}"
            ))),
        }
    }

    fn send_once(self: &Arc<Self>, offer: &Offer, call: Call) -> Result<B256, Refusal> {
        let (chain, transaction) = (self.sender.chain(), transaction(&call));
        // The first simulation runs without the lock, so that invalid calls do not delay others.
        // The second one, in `prepare`, sees a conflicting call that was mined in between.
        let simulated = chain.estimate(self.sender.address(), &transaction);
        let ledger = Ledger::open(&self.folder)?;
        match ledger
            .content
            .pending
            .iter()
            .find(|other| other.call.conflicts_with(&call))
        {
            Some(same) if same.call.encoded.data == call.encoded.data => {
                return Ok(same.transaction);
            }
            Some(_) => {
                let text = "another call with the same nullifier was already sent";
                return Err(Refusal(StatusCode::CONFLICT, text.to_owned()));
            }
            None => {}
        }
        match simulated.and_then(|_| chain.prepare(self.sender.signer(), transaction)) {
            Ok(prepared) => {
                self.check_cost(&ledger, offer, &call, &prepared)?;
                self.broadcast(ledger, call, prepared)
            }
            Err(error) => {
                drop(ledger);
                match call.outcome(&self.latest()?.events(offer.contract)?) {
                    Outcome::Included(event) => Ok(event.transaction),
                    Outcome::Open | Outcome::Superseded(_) => Err(error.into()),
                }
            }
        }
    }

    fn check_cost(
        &self,
        ledger: &Ledger,
        offer: &Offer,
        call: &Call,
        prepared: &Prepared,
    ) -> Result<(), Refusal> {
        if call.fee_for(self.sender.address()) < offer.fee(prepared.estimate.cost()) {
            Err(Refusal::invalid(
                "the fee is too low, or is not paid to this relayer",
            ))
        } else if prepared.estimate.max_cost() > self.remaining(ledger) {
            warn("refused a call because the budget is used up: restart with a higher --budget");
            Err(Refusal::unavailable("the relayer's budget is used up"))
        } else if ledger.content.pending.len() >= MAX_PENDING_CALLS {
            Err(Refusal::unavailable(
                "too many calls wait for a block: try again in a minute",
            ))
        } else {
            Ok(())
        }
    }

    /// Books the highest possible cost before sending, so that a crash cannot hide an expense.
    fn broadcast(
        self: &Arc<Self>,
        mut ledger: Ledger,
        call: Call,
        prepared: Prepared,
    ) -> Result<B256, Refusal> {
        let reserved = prepared.estimate.max_cost();
        ledger.book(call.to(), 0, reserved)?;
        let pending = match self.sender.chain().send(prepared) {
            Ok(pending) => pending,
            Err(error @ chain::Error::Unknown { .. }) => return Err(error.into()),
            Err(error) => {
                ledger.book(call.to(), reserved, 0)?;
                return Err(error.into());
            }
        };
        let (transaction, relayer) = (pending.hash, self.clone());
        ledger.content.pending.push(PendingCall {
            call: call.clone(),
            transaction,
            sent_at: now(),
        });
        ledger.save()?;
        thread::Builder::new().spawn(move || {
            relayer
                .follow(&call, pending, reserved)
                .unwrap_or_else(warn);
        })?;
        Ok(transaction)
    }

    /// Waits for the outcome of a call, frees its nullifiers, and books its actual cost.
    fn follow(&self, call: &Call, pending: Pending, reserved: u128) -> Result<(), Error> {
        let income = if call.kind() == Kind::Mixer {
            call.fee_for(self.sender.address())
        } else {
            0
        };
        let cost = match pending.wait() {
            Ok(receipt) => receipt
                .gas_price
                .saturating_mul(receipt.gas.into())
                .saturating_sub(income),
            Err(error @ chain::Error::Unknown { .. }) => return Err(error.into()),
            Err(error) => {
                warn(error);
                reserved
            }
        };
        let mut ledger = Ledger::open(&self.folder)?;
        ledger
            .content
            .pending
            .retain(|other| !other.call.conflicts_with(call));
        ledger.book(call.to(), reserved, cost)
    }
}

fn transaction(call: &Call) -> Transaction {
    Transaction {
        what: "a relayed call".to_owned(),
        is_repeatable: true,
        to: Some(call.to()),
        value: U256::ZERO,
        data: call.encoded.data.clone(),
        nonce: None,
    }
}

/// Rounds up to two significant digits. An exact fee would show on the chain in which block the
/// user asked for it.
fn two_digits(wei: u128) -> u128 {
    let step = 10_u128.pow(wei.max(10).ilog10() - 1);
    wei.div_ceil(step).saturating_mul(step)
}
