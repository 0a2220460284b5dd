//! The demo: five voters, of whom one cheats, and three of five trustees.

use application::{DemoReport, Devnet, Result};
use ark_std::rand::rngs::OsRng;
use gadgets::babyjubjub::{Point, coordinates};
use gadgets::identity::Identity;
use smart_contracts::words::{number, word};

use super::Status;
use super::election::{Election, Plan};
use crate::trustee::TrusteeKey;

const YES: usize = 0;
const NO: usize = 1;
const ABSTAIN: usize = 2;

pub(super) fn run(devnet: &mut Devnet) -> Result<DemoReport> {
    let voters = [(); 5].map(|()| Identity::random(&mut OsRng));
    let trustees = [(); 5].map(|()| TrusteeKey::random(&mut OsRng));
    let plan = Plan {
        question: "Move the meeting?".to_owned(),
        options: ["yes", "no", "abstain"].map(str::to_owned).to_vec(),
        leaves: voters.iter().map(Identity::leaf).collect(),
        trustees: trustees.iter().map(TrusteeKey::encryption_key).collect(),
        threshold: 3,
        duration: 1_200,
    };
    let mut election = Election::open(devnet, "demo", &plan)?;
    trustees.iter().try_for_each(|key| election.join(key))?;
    trustees.iter().try_for_each(|key| election.confirm(key))?;
    let [honest @ .., eve] = &voters;
    let (eves_call, timed) = election.prove(&election.ballot(eve, NO)?)?;
    let mut shown = DemoReport::new(election.ballot_prover()?, &timed)?;
    shown.tell("Five trustees create a key. Any three of them can use it.");

    let mut copy = eves_call.clone();
    for (voter, choice) in honest.iter().zip([YES, YES, ABSTAIN, YES]) {
        let (call, _) = election.prove(&election.ballot(voter, choice)?)?;
        election.cast(&call)?;
        copy.ciphertexts = call.ciphertexts;
    }
    shown.tell("Four voters cast their encrypted ballots. The fifth, Eve, tries to cheat, and then votes no.");
    shown.attack("cast a copy of another ballot", &election.cast(&copy));

    let mut doubled = eves_call.clone();
    for pair in doubled.ciphertexts.as_chunks_mut().0 {
        let point = Point::new_unchecked(number(pair[0]), number(pair[1]));
        *pair = coordinates(point + point).map(word);
    }
    shown.attack("cast a ballot with the weight 2", &election.cast(&doubled));

    let mut invented = election.ballot(eve, ABSTAIN)?;
    (invented.rules.mask, invented.chosen[7]) = (u8::MAX, 1.into());
    let (invented, _) = election.prove(&invented)?;
    shown.attack(
        "vote for an option that does not exist",
        &election.cast(&invented),
    );

    shown.gas("cast", election.cast(&eves_call)?);
    let (again, _) = election.prove(&election.ballot(eve, NO)?)?;
    shown.attack("vote twice", &election.cast(&again));

    election.close()?;
    election.share(&trustees[0], |_| Ok(()))?;
    election.share(&trustees[2], |_| Ok(()))?;
    shown.gas(
        "share",
        election
            .share(&trustees[4], |_| Ok(()))?
            .unwrap_or_default(),
    );
    shown.gas("tally", election.tally()?.unwrap_or_default());
    election.audit()?;
    shown.accepted = election.published.record.counts == [3, 1, 1];
    shown.tell("Trustees 1, 3 and 5 decrypt the total, and no single ballot.\n");
    let status = Status {
        audited: true,
        ..Status::of(&election)
    };
    shown.tell(status.to_string().trim_end());
    Ok(shown)
}
