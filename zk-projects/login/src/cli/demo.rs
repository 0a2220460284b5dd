//! The demo: Ann logs in at two services and at a contract. Then several attacks fail.

use alloy_primitives::{Address as Account, U256};
use application::{DemoReport, Devnet, Error, LoadedProver, OPERATOR, Result, TimedProof};
use ark_bn254::Fr;
use ark_std::rand::Rng;
use ark_std::rand::rngs::OsRng;
use gadgets::merkle::Tree;
use smart_contracts::abi::Pass;
use smart_contracts::contracts::PASS;
use smart_contracts::words::{number, proof_argument, word};

use super::list;
use crate::Credential;
use crate::day::Day;
use crate::protocol::{Answer, Policy, long_name, short_name};
use crate::service::{Service, Token};
use crate::statement::{Public, TREE};
use crate::wallet::Wallet;

const ANN_BROWSER: Token = [1; 32];
const EVE_BROWSER: Token = [2; 32];

struct Demo<'d> {
    devnet: &'d mut Devnet,
    prover: LoadedProver<Credential>,
    list: (Vec<u8>, Fr),
}

pub(super) fn run(devnet: &mut Devnet) -> Result<DemoReport> {
    let today = Day::of_timestamp(devnet.chain().block().timestamp);
    let born = |age| {
        today
            .and_then(|day| day.born_until(age))
            .ok_or(Error::new("the clock is wrong"))
    };
    let ann = Wallet::random(born(25)?, "DE".parse()?, &mut OsRng);
    let ben = Wallet::random(born(16)?, "GB".parse()?, &mut OsRng);
    let prover = devnet.load_prover()?;
    list::issue(devnet, &ann.enrolment())?;
    let issued = list::issue(devnet, &ben.enrolment())?;
    let mut demo = Demo {
        prover,
        list: list::read(&devnet.reader())?,
        devnet,
    };
    let (shop, forum) = (
        demo.service("https://shop.example")?,
        demo.service("https://forum.example")?,
    );
    let (at_shop, timed) = demo.answer(&ann, &shop, ANN_BROWSER, 18)?;
    let (at_forum, _) = demo.answer(&ann, &forum, ANN_BROWSER, 18)?;
    let mut shown = DemoReport::new(&demo.prover, &timed)?;
    shown.tell("The issuer adds Ann (25, Germany) and Ben (16, United Kingdom) to its list.");
    shown.attack(
        "use an answer in another browser",
        &demo.log_in(&shop, EVE_BROWSER, &at_shop),
    );
    shown.attack(
        "use an answer at another service",
        &demo.log_in(&forum, ANN_BROWSER, &at_shop),
    );
    for (service, answer) in [(&shop, &at_shop), (&forum, &at_forum)] {
        demo.log_in(service, ANN_BROWSER, answer)?;
        let name = short_name(answer.pseudonym);
        shown.tell(format!(
            "Ann logs in at {}, which knows her as {name}.",
            service.address
        ));
    }
    shown.attack(
        "send an answer again",
        &demo.log_in(&shop, ANN_BROWSER, &at_shop),
    );
    let (too_young, _) = demo.answer(&ben, &shop, EVE_BROWSER, 16)?;
    shown.attack(
        "prove the age of 16 where 18 is required",
        &demo.log_in(&shop, EVE_BROWSER, &too_young),
    );

    shown.gas("setRoot", issued.gas);
    shown.gas("enter", demo.enter(&ann, shop.policy, OPERATOR)?);
    shown.accepted = true;
    shown.tell("Ann gets a pass from a contract with the same conditions.");
    let second = demo.enter(&ann, shop.policy, Account::repeat_byte(2));
    shown.attack("get a second pass for another account", &second);

    list::revoke(demo.devnet, &long_name(ann.enrolment().holder()))?;
    demo.devnet.skip_time(list::GRACE);
    shown.tell("The issuer revokes Ann's credential, and ten minutes pass.");
    let (outdated, _) = demo.answer(&ann, &shop, ANN_BROWSER, 18)?;
    shown.attack(
        "log in with the list from before the revocation",
        &demo.log_in(&shop, ANN_BROWSER, &outdated),
    );
    Ok(shown)
}

impl Demo<'_> {
    fn now(&self) -> u64 {
        self.devnet.chain().block().timestamp
    }

    fn service(&self, address: &str) -> Result<Service> {
        let policy = Policy {
            min_age: 18,
            regions: "EU,GB".parse()?,
        };
        let verifier = self.prover.verifier().clone();
        Ok(Service::new(
            address.parse()?,
            policy,
            verifier,
            OsRng.r#gen(),
        ))
    }

    /// Answers a service's request, but proves the age `min_age`.
    fn answer(
        &self,
        wallet: &Wallet,
        service: &Service,
        browser: Token,
        min_age: u8,
    ) -> Result<(Answer, TimedProof)> {
        let mut request = service.request(&browser, self.now());
        request.policy.min_age = min_age;
        let list = (&self.list.0[..], self.list.1);
        let prepared = wallet.prepare(&service.address, &request, list, self.now())?;
        let timed = self.prover.prove(&prepared.public, &prepared.private)?;
        Ok((prepared.answer(timed.proof), timed))
    }

    fn log_in(&self, service: &Service, browser: Token, answer: &Answer) -> Result<()> {
        let is_valid = list::is_valid_root(self.devnet.chain(), answer.root)?;
        let outcome = service.log_in((&browser, &OsRng.r#gen()), answer, |_| is_valid, self.now());
        outcome.map_err(Error::refused)
    }

    /// Gets a pass for the account `sender` from the contract `Pass`, and returns the gas.
    fn enter(&mut self, wallet: &Wallet, policy: Policy, sender: Account) -> Result<u64> {
        let regions = policy.regions.number();
        let arguments = (
            self.devnet.verifier(&self.prover)?,
            list::address(self.devnet.chain())?,
            U256::from(policy.min_age),
            word(regions),
        );
        let pass = self.devnet.contract("login-pass", PASS, &arguments)?;
        let chain = self.devnet.chain();
        let scope = number(chain.view(sender, pass, &Pass::scopeCall {})?);
        let public = Public {
            root: self.list.1,
            pseudonym: wallet.pseudonym(scope),
            scope,
            born_until: number(chain.view(sender, pass, &Pass::bornUntilCall {})?),
            regions,
            context: number(chain.view(sender, pass, &Pass::contextOfCall { sender })?),
        };
        let list = Tree::from_bytes(TREE, &self.list.0).expect("the demo has written the list");
        let timed = self
            .prover
            .prove(&public, &wallet.private(&list, public.root)?)?;
        let call = Pass::enterCall {
            proof: proof_argument(&timed.proof),
            root: word(public.root),
            pseudonym: word(public.pseudonym),
        };
        Ok(self.devnet.submit(sender, pass, U256::ZERO, &call)?.gas)
    }
}
