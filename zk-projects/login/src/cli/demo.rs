//! The demo: Ann gets a pass from two contracts that admit only adults.

use alloy_primitives::U256;
use application::{DemoReport, Profile, OPERATOR, Result, abbreviate};
use ark_std::rand::rngs::OsRng;
use gadgets::merkle::Tree;
use smart_contracts::abi::Pass;
use smart_contracts::contracts::PASS;
use smart_contracts::words::{number, proof_argument, word};

use super::list;
use crate::Credential;
use crate::region::Regions;
use crate::statement::{Public, TREE};
use crate::wallet::Wallet;

pub(super) fn run(profile: &mut Profile) -> Result<DemoReport> {
    let ann = Wallet::random("2001-05-14".parse()?, "DE".parse()?, &mut OsRng);
    let ben = Wallet::random("1990-01-31".parse()?, "FR".parse()?, &mut OsRng);
    list::issue(profile, &ann.enrolment())?;
    list::issue(profile, &ben.enrolment())?;
    let (bytes, root) = list::read(&profile.reader())?;
    let tree = Tree::from_bytes(TREE, &bytes).expect("the demo has written the list");
    let prover = profile.load_prover::<Credential>()?;
    let (verifier, roots) = (profile.verifier(&prover)?, list::address(profile.chain())?);
    let regions = "EU".parse::<Regions>()?.number();
    let arguments = (verifier, roots, U256::from(18), word(regions));

    let mut enter = |service| -> Result<_> {
        let pass = profile.contract(service, PASS, &arguments)?;
        let (chain, sender) = (profile.chain(), OPERATOR);
        let scope = number(chain.view(sender, pass, &Pass::scopeCall {})?);
        let public = Public {
            root,
            pseudonym: ann.pseudonym(scope),
            scope,
            born_until: number(chain.view(sender, pass, &Pass::bornUntilCall {})?),
            regions,
            context: number(chain.view(sender, pass, &Pass::contextOfCall { sender })?),
        };
        let timed = prover.prove(&public, &ann.private(&tree, root)?)?;
        let call = Pass::enterCall {
            proof: proof_argument(&timed.proof),
            root: word(root),
            pseudonym: word(public.pseudonym),
        };
        let gas = profile.send(pass, &call)?;
        Ok((abbreviate(public.pseudonym), timed.cost(gas)))
    };
    let ((at_shop, _), (at_forum, cost)) = (enter("shop")?, enter("forum")?);
    Ok(DemoReport {
        story: "An issuer lists Ann and Ben. Ann enters a shop and a forum.".into(),
        hidden: "Ann hides her name, her birthday (2001-05-14) and her country (DE).",
        chain_sees: format!(
            "at the shop: an adult from the EU with the pseudonym {at_shop}
            at the forum: an adult from the EU with the pseudonym {at_forum}"
        ),
        cost,
        next: "login issue --wallet my.id --born 2001-05-14 --region DE",
    })
}
