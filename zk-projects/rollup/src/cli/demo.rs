//! The demo tells the same story twice: Ben pays Ann, and the operator disappears. Only with the
//! data on the chain can Ann leave.

use std::fmt;

use alloy_primitives::{Address, U256};
use alloy_sol_types::SolValue;
use application::{
    Amount, Blueprint, DemoCost, DemoReport, Error, LoadedProver, Plan, Profile, Result, abbreviate,
};
use ark_std::rand::rngs::OsRng;
use serde::{Deserialize, Serialize};
use smart_contracts::abi::{Rollup, Validium};
use smart_contracts::contracts::VALIDIUM;
use smart_contracts::words::{proof_argument, word};

use super::deployment::{Deployed, Parameters};
use super::receiver::Receiver;
use super::send::Payment;
use super::{NAME, run, show, user};
use crate::Batch;
use crate::ledger::{Ledger, escape_call};
use crate::operation::{Order, Wallet};
use crate::statement::{HiddenTransfer, Roots, Steps};

pub(super) const EXIT_DELAY: u32 = 3 * 86_400;
const ANN_ACCOUNT: u16 = 1;
const BEN_ACCOUNT: u16 = 2;
const PAYMENT: Amount = Amount::whole(2);

/// The parameters of the contract that accepts transfers without their data.
#[derive(Serialize, Deserialize)]
struct WithoutData {
    operator: Address,
}

impl fmt::Display for WithoutData {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a rollup without data")
    }
}

impl Blueprint for WithoutData {
    const APPLICATION: &str = NAME;
    const HOLDS_MONEY: bool = true;

    fn plan(&self, plan: &mut Plan) -> Result<()> {
        let batch = plan.verifier::<Batch<2>>()?;
        let hidden = plan.verifier::<HiddenTransfer>()?;
        let arguments = (batch, hidden, self.operator, 2_u32, EXIT_DELAY);
        plan.contract(NAME, VALIDIUM, &arguments.abi_encode())
            .map(drop)
    }
}

struct Story<'p> {
    profile: &'p mut Profile,
    prover: LoadedProver<Batch<2>>,
    rollup: Deployed,
    operator: Address,
    ann: Wallet,
    ben: Wallet,
}

pub(super) fn run(profile: &mut Profile) -> Result<DemoReport> {
    let prover = profile.load_prover()?;
    let hidden = profile.load_prover()?;

    let operator = profile.sender()?;
    let parameters = Parameters {
        operator,
        batch_size: 2,
        exit_delay: EXIT_DELAY,
        aggregation: None,
    };
    profile.deployment_or(NAME, |_| Ok(parameters))?;
    let validium =
        profile.deployment_or("rollup-without-data", |_| Ok(WithoutData { operator }))?;

    let mut story = Story {
        rollup: Deployed::from_profile(profile)?,
        ann: Wallet::random(Address::repeat_byte(0xaa), &mut OsRng),
        ben: Wallet::random(Address::repeat_byte(0xbb), &mut OsRng),
        operator,
        profile,
        prover,
    };
    story.deposit()?;

    let to = Receiver::Owner(story.ann.owner(), None);
    let payment = Payment {
        to,
        amount: PAYMENT,
        operator: None,
        again: false,
    };
    payment.send(story.profile, &story.rollup, &story.ben)?;
    let cost = story.submit_batch()?;
    let ledger = story.rollup.ledger()?;

    let paid = story.leave_without_operator()?.paid;
    story.rollup.contract = validium.contract(NAME);
    story.without_data(&hidden)?;

    let operations = ledger.batches.iter().flatten().filter_map(show::describe);
    let operations = Vec::from_iter(operations).join("; ");
    let root = abbreviate(ledger.root);
    Ok(DemoReport {
        story: format!(
            "Ann (account 1) and Ben (2) deposit 5 ether each. Ben pays Ann {PAYMENT}.
            The operator disappears. Ann rebuilds the accounts from the chain,
            and leaves with {paid} ether. In a second contract, the operator hides
            the payment: all proofs are valid, but Ann cannot leave."
        ),
        hidden: "Nothing. The proof saves the chain from checking each payment.",
        chain_sees: format!("{operations}\nthe new root of all accounts, {root}"),
        cost,
        next: "rollup deploy --batch-size 2",
    })
}

/// Opens an account with 5 ether, as the wallet's owner.
pub(super) fn open_account(
    profile: &mut Profile,
    rollup: &Deployed,
    wallet: &Wallet,
) -> Result<()> {
    let value = U256::from(Amount::whole(5).0);
    let key = wallet.public_key().map(word);
    profile.act_as(wallet.owner());
    profile.submit(
        "a deposit",
        rollup.contract.address,
        value,
        &Rollup::openCall { key },
    )?;
    Ok(())
}

impl Story<'_> {
    /// Deposits 5 ether each for Ann and Ben, submits the batch, and returns the new state.
    fn deposit(&mut self) -> Result<Ledger> {
        open_account(self.profile, &self.rollup, &self.ann)?;
        open_account(self.profile, &self.rollup, &self.ben)?;

        self.submit_batch()?;
        self.rollup.ledger()
    }

    fn submit_batch(&mut self) -> Result<DemoCost> {
        let store = self.profile.store_handle(NAME);
        let ledger = self.rollup.ledger()?;
        let batch = run::plan(&store, &ledger)?.batches(&ledger, 1)?.remove(0);
        let timed = self.prover.prove(&batch.public(), &batch)?;

        let call = ledger.submit_call(&batch, proof_argument(&timed.proof));
        self.profile.act_as(self.operator);
        Ok(timed.cost(self.profile.call(ledger.contract, &call)?.gas))
    }

    /// Lets Ann ask for her exit, waits for the operator in vain, and lets her try again.
    fn leave_without_operator(&mut self) -> Result<user::Exit> {
        self.profile.act_as(self.ann.owner());
        user::exit(self.profile, &self.rollup, None)?;
        self.profile.skip_time(EXIT_DELAY.into())?;
        user::exit(self.profile, &self.rollup, None)
    }

    /// Submits Ben's payment without its data. Fails if Ann can leave, even with her old path.
    fn without_data(&mut self, hidden: &LoadedProver<HiddenTransfer>) -> Result<()> {
        let ledger = self.deposit()?;
        let accounts = [BEN_ACCOUNT, ANN_ACCOUNT];
        let nonce = 0;
        let payment = Order::Signed(self.ben.sign(accounts, PAYMENT.0, nonce, ledger.domain));
        let steps = Steps::new(&mut ledger.state()?, &[payment], 1, ledger.domain)?;
        let call = Validium::submitWithoutDataCall {
            proof: proof_argument(&hidden.prove(&Roots::of(&steps), &steps)?.proof),
            newRoot: word(steps.new_root),
        };
        self.profile.call(ledger.contract, &call)?;

        let exit = self.leave_without_operator();
        let old_path = escape_call(
            &ledger.state()?,
            &user::openings(&ledger, &self.ann)?[0].request,
        );
        let old_path = old_path.expect("Ann has an account");
        let escape = self.profile.call(ledger.contract, &old_path);
        if exit.is_ok() || escape.is_ok() {
            return Err(Error::new("Ann has left without the data"));
        }
        Ok(())
    }
}
