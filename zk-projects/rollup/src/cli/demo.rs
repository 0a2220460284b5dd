//! The demo tells the same story twice: Ben pays Ann, and the operator disappears. Only with the
//! data on the chain can Ann leave.

use alloy_primitives::{Address, U256};
use application::{DemoReport, Devnet, Error, LoadedProver, OPERATOR, Result, TimedProof};
use ark_std::rand::rngs::OsRng;
use smart_contracts::abi::Validium;
use smart_contracts::contracts::{ROLLUP, VALIDIUM};
use smart_contracts::words::{proof_argument, word};

use super::ether::Ether;
use super::{run, user};
use crate::Batch;
use crate::ledger::{Ledger, escape_call};
use crate::operation::{Operation, Order, Wallet};
use crate::state::State;
use crate::statement::{HiddenTransfer, Roots, Steps};

const EXIT_DELAY: u64 = 3 * 86_400;
const ETHER: u128 = 10_u128.pow(18);
const PAYMENT: Ether = Ether(3 * ETHER / 2);

struct Story<'d> {
    devnet: &'d mut Devnet,
    prover: LoadedProver<Batch<2>>,
    contract: Address,
    ann: Wallet,
    ben: Wallet,
}

pub(super) fn run(devnet: &mut Devnet) -> Result<DemoReport> {
    let prover = devnet.load_prover()?;
    let arguments = (
        devnet.verifier(&prover)?,
        OPERATOR,
        U256::from(2),
        U256::from(EXIT_DELAY),
    );
    let mut story = Story {
        contract: devnet.contract("rollup-demo", ROLLUP, &arguments)?,
        ann: Wallet::random(&mut OsRng),
        ben: Wallet::random(&mut OsRng),
        devnet,
        prover,
    };
    let (deposit_gas, timed) = story.deposit()?;
    let mut shown = DemoReport::new(&story.prover, &timed)?;
    shown.gas("deposit", deposit_gas);
    story.with_data(&mut shown)?;
    story.without_data(&mut shown)?;
    Ok(shown)
}

impl Story<'_> {
    fn ledger(&self) -> Result<Ledger> {
        Ok(Ledger::read(self.devnet.chain(), self.contract)?)
    }

    /// Deposits 5 ether each for Ann and Ben, and submits the batch. Returns the gas of a deposit,
    /// and the proof.
    fn deposit(&mut self) -> Result<(u64, TimedProof)> {
        let mut gas = 0;
        for wallet in [&self.ann, &self.ben] {
            let ledger = self.ledger()?;
            gas = user::deposit(self.devnet, &ledger, wallet, Ether(5 * ETHER))?.gas;
        }
        let (ledger, batch, timed) = self.prove_next()?;
        run::submit(self.devnet, &ledger, &batch, &timed)?;
        Ok((gas, timed))
    }

    fn prove_next(&self) -> Result<(Ledger, Steps, TimedProof)> {
        let ledger = self.ledger()?;
        let batch = run::next_batch(self.devnet, &ledger)?
            .ok_or_else(|| Error::new("the operator has no work"))?;
        let timed = self.prover.prove(&batch.public(), &batch)?;
        Ok((ledger, batch, timed))
    }

    /// Lets Ann ask for her exit, waits for the operator in vain, and lets her try again.
    fn leave_without_operator(&mut self) -> Result<user::Exit> {
        let ledger = self.ledger()?;
        user::exit(self.devnet, &ledger, &self.ann)?;
        self.devnet.skip_time(EXIT_DELAY);
        let ledger = self.ledger()?;
        user::exit(self.devnet, &ledger, &self.ann)
    }

    fn with_data(&mut self, shown: &mut DemoReport) -> Result<()> {
        shown.tell("With the data on the chain:");
        shown.tell(format!("  Ann and Ben deposit 5 ether each. Ben sends {PAYMENT} to Ann, and the operator proves it."));
        let ledger = self.ledger()?;
        let ann = user::Receiver::Owner(self.ann.owner());
        user::send(self.devnet, &ledger, &self.ben, (ann, PAYMENT), false)?;
        let (ledger, batch, timed) = self.prove_next()?;
        let mut changed = batch.clone();
        changed.steps[0].operation.amount *= 2;
        shown.attack(
            "change the amount of a transfer",
            &run::submit(self.devnet, &ledger, &changed, &timed),
        );

        let unpaid = Order::Queued(
            Operation {
                amount: ETHER,
                to: 2,
                ..Operation::EMPTY
            },
            Default::default(),
        );
        let minted = Steps::new(&mut ledger.state()?, &[unpaid], 2, ledger.domain)?;
        let valid = self.prover.prove(&minted.public(), &minted)?;
        shown.attack(
            "prove a deposit that was never paid",
            &run::submit(self.devnet, &ledger, &minted, &valid),
        );
        shown.gas("submit", run::submit(self.devnet, &ledger, &batch, &timed)?);
        shown.attack(
            "submit a batch again",
            &run::submit(self.devnet, &ledger, &batch, &timed),
        );

        let exit = self.leave_without_operator()?;
        shown.tell("  The operator disappears. Ann asks for her exit, waits three days, and freezes the rollup.");
        shown.tell(format!(
            "  She rebuilds the tree from the chain's data, and takes out {} ether.",
            exit.paid
        ));
        shown.gas("escape", exit.escape_gas.unwrap_or_default());
        shown.accepted = exit.paid.0 == 5 * ETHER + PAYMENT.0;
        shown.attack("escape twice", &self.escape(&self.ledger()?.state()?));
        Ok(())
    }

    fn without_data(&mut self, shown: &mut DemoReport) -> Result<()> {
        let hidden = self.devnet.load_prover::<HiddenTransfer>()?;
        let verifiers = (
            self.devnet.verifier(&self.prover)?,
            self.devnet.verifier(&hidden)?,
        );
        let arguments = (
            verifiers.0,
            verifiers.1,
            OPERATOR,
            U256::from(2),
            U256::from(EXIT_DELAY),
        );
        self.contract = self
            .devnet
            .contract("rollup-demo-without-data", VALIDIUM, &arguments)?;
        self.deposit()?;
        let ledger = self.ledger()?;
        let (known, mut actual) = (ledger.state()?, ledger.state()?);
        let payment = Order::Signed(self.ben.sign([2, 1], PAYMENT.0, 0, ledger.domain));
        let steps = Steps::new(&mut actual, &[payment], 1, ledger.domain)?;
        let call = Validium::submitWithoutDataCall {
            proof: proof_argument(&hidden.prove(&Roots::of(&steps), &steps)?.proof),
            newRoot: word(steps.new_root),
        };
        self.devnet.call(OPERATOR, self.contract, &call)?;
        shown.tell("Without the data:");
        shown.tell("  The same happens, but for Ben's transfer the contract gets only the proof and the new root.");
        let Err(error) = self.leave_without_operator() else {
            return Err(Error::new("Ann has left without the data"));
        };
        shown.tell(format!(
            "  Every balance is proved to be correct, but Ann cannot leave: {error}."
        ));
        let (old, new) = (
            known.tree().path(1)?.siblings,
            actual.tree().path(1)?.siblings,
        );
        // Ann's siblings on the lowest level are the accounts 0, 2 and 3.
        for (account, (old, new)) in [0, 2, 3].into_iter().zip(old[0].iter().zip(&new[0])) {
            if old != new {
                shown.tell(format!("  Her Merkle path needs the new leaf of account {account}, which only the operator knew."));
            }
        }
        shown.attack(
            "escape with a path from before the secret transfer",
            &self.escape(&known),
        );
        Ok(())
    }

    /// Sends Ann's call of `escape` with the path from `state`.
    fn escape(&mut self, state: &State) -> Result<()> {
        let ledger = self.ledger()?;
        let call = escape_call(state, user::account(&ledger, &self.ann)?.1);
        let call = call.ok_or_else(|| Error::new("Ann has no account"))?;
        self.devnet
            .call(self.ann.owner(), self.contract, &call)
            .map(drop)
    }
}
