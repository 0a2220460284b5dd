//! The demo tells the same story twice: Ben pays Ann, and the operator disappears. Only with the
//! data on the chain can Ann leave.

use alloy_primitives::{Address, U256};
use application::{
    Amount, DemoCost, DemoReport, Profile, Error, LoadedProver, OPERATOR, Result, abbreviate,
};
use ark_std::rand::rngs::OsRng;
use smart_contracts::abi::Validium;
use smart_contracts::contracts::{ROLLUP, VALIDIUM};
use smart_contracts::words::{proof_argument, word};

use super::{run, show, user};
use crate::Batch;
use crate::ledger::{Ledger, escape_call};
use crate::operation::{Order, Wallet};
use crate::statement::{HiddenTransfer, Roots, Steps};

const EXIT_DELAY: u64 = 3 * 86_400;
const PAYMENT: Amount = Amount::whole(2);

struct Story<'d> {
    profile: &'d mut Profile,
    prover: LoadedProver<Batch<2>>,
    contract: Address,
    ann: Wallet,
    ben: Wallet,
}

pub(super) fn run(profile: &mut Profile) -> Result<DemoReport> {
    let (prover, hidden) = (profile.load_prover()?, profile.load_prover()?);
    let (verifier, second) = (profile.verifier(&prover)?, profile.verifier(&hidden)?);
    let (size, delay) = (U256::from(2), U256::from(EXIT_DELAY));
    let arguments = (verifier, second, OPERATOR, size, delay);
    let validium = profile.contract("validium", VALIDIUM, &arguments)?;
    let mut story = Story {
        contract: profile.contract("rollup", ROLLUP, &(verifier, OPERATOR, size, delay))?,
        ann: Wallet::random(&mut OsRng),
        ben: Wallet::random(&mut OsRng),
        profile,
        prover,
    };
    let ledger = story.deposit()?;
    let ann = user::Receiver::Owner(story.ann.owner());
    user::send(story.profile, &ledger, &story.ben, (ann, PAYMENT), false)?;
    let (cost, ledger) = (story.submit_batch()?, story.ledger()?);
    let paid = story.leave_without_operator()?.paid;
    story.contract = validium;
    story.without_data(&hidden)?;

    let operations = ledger.batches.iter().flatten().filter_map(show::describe);
    let (operations, root) = (
        Vec::from_iter(operations).join("; "),
        abbreviate(ledger.root),
    );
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

impl Story<'_> {
    fn ledger(&self) -> Result<Ledger> {
        Ok(Ledger::read(self.profile.chain(), self.contract)?)
    }

    /// Deposits 5 ether each for Ann and Ben, submits the batch, and returns the new state.
    fn deposit(&mut self) -> Result<Ledger> {
        for wallet in [&self.ann, &self.ben] {
            let ledger = self.ledger()?;
            user::deposit(self.profile, &ledger, wallet, Amount::whole(5))?;
        }
        self.submit_batch()?;
        self.ledger()
    }

    fn submit_batch(&mut self) -> Result<DemoCost> {
        let ledger = self.ledger()?;
        let batch = run::next_batch(self.profile, &ledger)?.expect("the demo has queued work");
        let timed = self.prover.prove(&batch.public(), &batch)?;
        Ok(timed.cost(run::submit(self.profile, &ledger, &batch, &timed)?))
    }

    /// Lets Ann ask for her exit, waits for the operator in vain, and lets her try again.
    fn leave_without_operator(&mut self) -> Result<user::Exit> {
        let ledger = self.ledger()?;
        user::exit(self.profile, &ledger, &self.ann)?;
        self.profile.skip_time(EXIT_DELAY);
        let ledger = self.ledger()?;
        user::exit(self.profile, &ledger, &self.ann)
    }

    /// Submits Ben's payment without its data. Fails if Ann can leave, even with her old path.
    fn without_data(&mut self, hidden: &LoadedProver<HiddenTransfer>) -> Result<()> {
        let ledger = self.deposit()?;
        let payment = Order::Signed(self.ben.sign([2, 1], PAYMENT.0, 0, ledger.domain));
        let steps = Steps::new(&mut ledger.state()?, &[payment], 1, ledger.domain)?;
        let call = Validium::submitWithoutDataCall {
            proof: proof_argument(&hidden.prove(&Roots::of(&steps), &steps)?.proof),
            newRoot: word(steps.new_root),
        };
        self.profile.send(self.contract, &call)?;
        let exit = self.leave_without_operator();
        let old_path = escape_call(&ledger.state()?, user::account(&ledger, &self.ann)?.1);
        let old_path = old_path.expect("Ann has an account");
        let escape = self.profile.call(self.ann.owner(), self.contract, &old_path);
        if exit.is_ok() || escape.is_ok() {
            return Err(Error::new("Ann has left without the data"));
        }
        Ok(())
    }
}
