//! Tests that run one vote with real proofs in the local EVM. Each test attacks a copy of the chain
//! at one stage.

use std::sync::LazyLock;

use alloy_primitives::{Address, U256};
use alloy_sol_types::{SolCall, SolValue};
use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use gadgets::babyjubjub::{G, Point, Scalar, coordinates};
use gadgets::identity::Identity;
use gadgets::merkle::Tree;
use proof::payload::Payload;
use smart_contracts::abi::Vote;
use smart_contracts::contracts::VOTE;
use smart_contracts::evm::{CallError, Evm, assert_reverts};
use smart_contracts::words::{number, word};
use testkit::contract::{ALICE, ContractFixture, assert_gas, is_rejected};
use testkit::prove;
use vote::contract::{Published, cast_call, join_call, share_call};
use vote::decryption::Step;
use vote::record::{AuditError, Record};
use vote::trustee::TrusteeKey;
use vote::{Ballot, Decryption, ballot, decryption};

static BALLOT: LazyLock<ContractFixture<Ballot>> = LazyLock::new(ContractFixture::create);
static TRUSTEE: LazyLock<ContractFixture<Decryption>> = LazyLock::new(ContractFixture::create);
static STORY: LazyLock<Story> = LazyLock::new(Story::run);

/// The largest vote with nine options has this many voters. Only the first three are in the tree.
const MAX_VOTERS: u32 = 4_095;
const DURATION_S: u32 = 1_200;
const TRUSTEE_COUNT: u8 = 5;
/// The option that each voter chooses.
const CHOICES: [usize; 3] = [2, 8, 1];
/// The votes that `CHOICES` give to each option.
const COUNTS: [u64; 9] = [0, 1, 1, 0, 0, 0, 0, 0, 1];

/// A vote at one stage.
#[derive(Clone)]
struct Scene {
    chain: Evm,
    contract: Address,
}

/// An honest vote with 3 of 5 trustees: the scene before each kind of call, and the calls.
struct Story {
    trustees: Vec<Address>,
    created: Scene,
    joins: Vec<Vote::joinCall>,
    open: Scene,
    casts: Vec<Vote::castCall>,
    closed: Scene,
    shares: Vec<Vote::shareCall>,
    shared: Scene,
}

fn voters() -> (Vec<Identity>, Tree<3>) {
    let random = &mut StdRng::seed_from_u64(2);
    let voters: Vec<Identity> = CHOICES.iter().map(|_| Identity::random(random)).collect();
    let mut tree = Tree::new(ballot::TREE);
    tree.append(&voters.iter().map(Identity::leaf).collect::<Vec<_>>())
        .unwrap();
    (voters, tree)
}

fn setup(keys: &[TrusteeKey]) -> Vote::Setup {
    let (_, tree) = voters();
    Vote::Setup {
        question: "Which digit?".to_owned(),
        options: (0..9).map(|digit| digit.to_string()).collect(),
        root: word(tree.root()),
        voters: MAX_VOTERS,
        duration: DURATION_S,
        threshold: 3,
        trustees: (1..).take(keys.len()).map(Address::repeat_byte).collect(),
        encryptionKeys: keys
            .iter()
            .map(|key| key.encryption_key().map(word))
            .collect(),
    }
}

impl Scene {
    fn create(setup: Vote::Setup) -> Result<Self, CallError> {
        let mut chain = BALLOT.chain();
        let arguments = (
            BALLOT.verifier(),
            TRUSTEE.deploy_verifier(&mut chain),
            setup,
        );
        let contract = chain
            .deploy(ALICE, &VOTE.creation_code(), &arguments.abi_encode_params())?
            .created;
        Ok(Self { chain, contract })
    }

    /// Sends a call, and returns its gas.
    fn send(&mut self, from: Address, call: &impl SolCall) -> Result<u64, CallError> {
        Ok(self.chain.call(from, self.contract, U256::ZERO, call)?.gas)
    }

    fn published(&self) -> Published {
        Published::read(&(&self.chain).into(), self.contract.into())
            .unwrap()
            .unwrap()
    }

    /// Lets each trustee deal its part of the key, with a proof. Returns the calls.
    fn join_trustees(&mut self, keys: &[TrusteeKey], accounts: &[Address]) -> Vec<Vote::joinCall> {
        let committee = self.published().record.committee();

        let mut calls = Vec::new();
        for (key, account) in keys.iter().zip(accounts) {
            let (dealing, private) = key.deal(&committee).unwrap();
            let public = Payload::of(&private.words());
            let proof = prove::<Decryption>(TRUSTEE.prover(), &public, &private);

            let call = join_call(&dealing, public, &proof);
            self.send(*account, &call).unwrap();
            calls.push(call);
        }
        calls
    }

    /// Casts an encrypted ballot for each of `CHOICES`, all from one account. Returns the calls.
    fn cast_ballots(&mut self) -> Vec<Vote::castCall> {
        let (voters, tree) = voters();
        let rules = self.published().record.rules().unwrap();

        let mut calls = Vec::new();
        for (voter, choice) in voters.iter().zip(CHOICES) {
            let random = &mut StdRng::seed_from_u64(choice as u64);
            let path = tree.path_of(voter.leaf()).unwrap();
            let private = ballot::Private::new(rules, voter, path, choice, random);
            let proof = prove::<Ballot>(BALLOT.prover(), &private.public(), &private);

            let call = cast_call(&private, &proof);
            self.send(ALICE, &call).unwrap();
            calls.push(call);
        }
        calls
    }

    /// Lets each trustee publish its decryption share of the totals. Returns the calls.
    fn publish_shares(
        &mut self,
        keys: &[TrusteeKey],
        accounts: &[Address],
    ) -> Vec<Vote::shareCall> {
        let published = self.published();
        let committee = published.record.committee();
        let [ephemeral_points, _] = published.record.totals().unwrap();

        let mut calls = Vec::new();
        for (number, (key, account)) in (1..).zip(keys.iter().zip(accounts)) {
            let context = Step::Share.context(committee.scope, number);
            let secret = key.share(&committee, &published.dealings()).unwrap();
            let private = decryption::Private::new(context, ephemeral_points, *secret);
            let public = Payload::of(&private.words());
            let proof = prove::<Decryption>(TRUSTEE.prover(), &public, &private);

            let call = share_call(&private, &proof);
            self.send(*account, &call).unwrap();
            calls.push(call);
        }
        calls
    }
}

impl Story {
    /// Runs the vote up to the tally, and keeps a copy of the chain at each stage.
    fn run() -> Self {
        let keys = crate::trustees::keys(TRUSTEE_COUNT);
        let trustees = setup(&keys).trustees;
        let mut scene = Scene::create(setup(&keys)).unwrap();
        let created = scene.clone();

        // The vote opens when all trustees have joined and then confirmed.
        let joins = scene.join_trustees(&keys, &trustees);
        for account in &trustees {
            scene.send(*account, &Vote::confirmCall {}).unwrap();
        }
        let open = scene.clone();

        let casts = scene.cast_ballots();
        scene.chain.skip_time(DURATION_S.into());
        scene.send(ALICE, &Vote::closeCall {}).unwrap();
        let closed = scene.clone();

        // Three shares would be enough. With all five, the tests can choose any three.
        let shares = scene.publish_shares(&keys, &trustees);

        Self {
            trustees,
            created,
            joins,
            open,
            casts,
            closed,
            shares,
            shared: scene,
        }
    }
}

#[test]
fn any_three_of_five_trustees_decrypt_the_counts() {
    let all = STORY.shared.published();
    let mut most_gas = 0;

    // Bit i of `subset` selects trustee i + 1.
    for subset in (0..1_u32 << TRUSTEE_COUNT).filter(|subset| subset.count_ones() == 3) {
        let mut published = all.clone();
        published
            .record
            .shares
            .retain(|share| subset >> (share.values.trustee - 1) & 1 == 1);

        let mut scene = STORY.shared.clone();
        let gas = scene.send(ALICE, &published.tally_call(&COUNTS)).unwrap();
        most_gas = most_gas.max(gas);
    }

    assert_gas(most_gas, 247_900);
}

#[test]
fn other_counts_and_other_shares_are_refused() {
    let mut scene = STORY.shared.clone();
    let published = STORY.shared.published();
    let honest = published.tally_call(&COUNTS);

    // A moved vote, an extra vote, a missing option, and a count above the number of voters.
    for counts in [
        &[1, 0, 1, 0, 0, 0, 0, 0, 1][..],
        &[0, 1, 1, 0, 0, 0, 0, 0, 2],
        &[0, 1, 1, 0, 0, 0, 0, 1],
        &[4_096, 1, 0, 0, 0, 0, 0, 0, 0],
    ] {
        assert_reverts(
            scene.send(ALICE, &published.tally_call(counts)),
            &Vote::WrongCounts,
        );
    }

    // The message plus the order of G satisfies the equation too.
    let mut wrapped = honest.clone();
    wrapped.claimed[0] += word(gadgets::babyjubjub::from_scalar(-Scalar::from(1))) + U256::ONE;
    assert_reverts(scene.send(ALICE, &wrapped), &Vote::WrongCounts);

    // A repeated share, too few shares, and a share with another trustee's points.
    let changes: [fn(&mut Vec<Vote::Share>); 3] = [
        |all| all[1] = all[0].clone(),
        |all| all.truncate(2),
        |all| all[0].points = all[1].points,
    ];
    for change in changes {
        let mut changed = honest.clone();
        change(&mut changed.shares);
        assert_reverts(scene.send(ALICE, &changed), &Vote::WrongShares);
    }

    scene.send(ALICE, &honest).unwrap();
    assert_reverts(scene.send(ALICE, &honest), &Vote::AlreadyTallied);
}

#[test]
fn ballot_counts_once_and_only_as_it_was_proved() {
    let mut scene = STORY.open.clone();
    let first = &STORY.casts[0];
    let second = &STORY.casts[1];

    // Change each word in turn: the commitment, the nullifier, and the eight of the ciphertexts.
    for index in 0..10 {
        let mut changed = first.clone();
        let values = [&mut changed.commitment, &mut changed.nullifier].into_iter();
        *values.chain(&mut changed.ciphertexts).nth(index).unwrap() += U256::ONE;
        assert!(is_rejected(scene.send(ALICE, &changed)), "{index}");
    }

    // The nullifier plus r is the same field element, but would look unused to the contract.
    let mut alias = first.clone();
    alias.nullifier += word(-Fr::from(1)) + U256::ONE;
    assert_reverts(scene.send(ALICE, &alias), &Vote::WordNotInField);

    // The second voter copies the first voter's encrypted choice.
    let copy = Vote::castCall {
        ciphertexts: first.ciphertexts,
        ..second.clone()
    };
    assert!(is_rejected(scene.send(ALICE, &copy)));

    assert_gas(scene.send(ALICE, first).unwrap(), 328_600);
    assert_reverts(scene.send(ALICE, first), &Vote::AlreadyVoted);
}

/// The sender of a ballot changes two words so that the payload's evaluation at the old challenge
/// stays the same.
#[test]
fn contract_hashes_the_words_into_the_challenge() {
    let mut call = STORY.casts[0].clone();
    let rules = STORY.open.published().record.rules().unwrap();
    let challenge =
        Payload::of(&rules.words(number(call.nullifier), call.ciphertexts.map(number))).challenge;

    call.ciphertexts[6] = word(number(call.ciphertexts[6]) + Fr::from(1));
    call.ciphertexts[7] = word(number(call.ciphertexts[7]) - challenge);
    assert!(is_rejected(STORY.open.clone().send(ALICE, &call)));
}

#[test]
fn each_call_is_refused_outside_its_stage() {
    let first = STORY.trustees[0];
    let cast = &STORY.casts[0];
    let share = &STORY.shares[0];

    // Only one trustee has joined.
    let mut created = STORY.created.clone();
    created.send(first, &STORY.joins[0]).unwrap();
    assert_reverts(created.send(first, &STORY.joins[0]), &Vote::NotTrusteesTurn);
    assert_reverts(
        created.send(first, &Vote::confirmCall {}),
        &Vote::NotTrusteesTurn,
    );
    assert_reverts(created.send(ALICE, cast), &Vote::NotOpen);
    assert_reverts(created.send(ALICE, &Vote::closeCall {}), &Vote::NotOpen);

    // The vote is open.
    let mut open = STORY.open.clone();
    assert_reverts(
        open.send(first, &Vote::confirmCall {}),
        &Vote::NotTrusteesTurn,
    );
    assert_reverts(open.send(first, share), &Vote::NotTheTotals);

    // The last second of the vote, and then its deadline.
    open.chain.skip_time((DURATION_S - 1).into());
    assert_reverts(open.send(ALICE, &Vote::closeCall {}), &Vote::TooEarly);
    open.chain.skip_time(1);
    assert_reverts(open.send(ALICE, cast), &Vote::NotOpen);

    // The vote is closed.
    assert_reverts(STORY.closed.clone().send(ALICE, cast), &Vote::NotOpen);
    assert_reverts(
        STORY.shared.clone().send(first, share),
        &Vote::NotTrusteesTurn,
    );
}

#[test]
fn trustee_must_know_its_first_coefficient() {
    let mut scene = STORY.created.clone();
    let own = &STORY.joins[1];

    assert!(
        is_rejected(scene.send(STORY.trustees[1], &STORY.joins[0])),
        "a copy of another trustee's call"
    );
    assert_reverts(scene.send(ALICE, own), &Vote::NotTrusteesTurn);

    // A rogue key: with G - P, where P is the first trustee's point, the two would add up to G,
    // whose secret is 1.
    let [x, y] = STORY.joins[0].own[0].map(number);
    let mut changed = own.clone();
    changed.own[0] = coordinates(G - Point::new_unchecked(x, y)).map(word);
    assert!(
        is_rejected(scene.send(STORY.trustees[1], &changed)),
        "a point that cancels another key"
    );

    // (0, 0) is not on the curve.
    changed.own[1] = [U256::ZERO; 2];
    assert_reverts(
        scene.send(STORY.trustees[1], &changed),
        &Vote::MalformedPoints,
    );
}

#[test]
fn share_is_accepted_only_as_it_was_proved() {
    let mut scene = STORY.closed.clone();
    let first = STORY.trustees[0];
    let honest = &STORY.shares[0];

    // The values are the trustee's key (2 words), the totals (4) and the share (4). The contract
    // compares the first two with stored hashes; only the proof protects the share.
    for index in 0..10 {
        let mut changed = honest.clone();
        changed.values[index] += U256::ONE;
        match (index, scene.send(first, &changed)) {
            (..2, outcome) => assert_reverts(outcome, &Vote::WrongKey),
            (..6, outcome) => assert_reverts(outcome, &Vote::NotTheTotals),
            (_, outcome) => assert!(is_rejected(outcome)),
        }
    }

    assert_reverts(scene.send(STORY.trustees[1], honest), &Vote::WrongKey);
    assert_gas(scene.send(first, honest).unwrap(), 257_100);
}

#[test]
fn impossible_votes_are_not_created() {
    let changes: [fn(&mut Vote::Setup); 5] = [
        |setup| setup.voters += 1,
        |setup| setup.options.push("10".to_owned()),
        |setup| setup.threshold = 6,
        |setup| setup.trustees[1] = setup.trustees[0],
        |setup| setup.root = U256::ZERO,
    ];

    for change in changes {
        let mut setup = setup(&crate::trustees::keys(TRUSTEE_COUNT));
        change(&mut setup);
        assert_reverts(Scene::create(setup), &Vote::InvalidSetup);
    }
}

#[test]
#[ignore = "slow"]
fn audit_finds_every_change_of_the_record() {
    let honest = Record {
        counts: COUNTS.to_vec(),
        ..STORY.shared.published().record
    };
    let audit =
        |record: &Record| record.audit(BALLOT.prover().verifier(), TRUSTEE.prover().verifier());
    assert_eq!(audit(&honest), Ok(()));

    type Change = fn(&mut Record);
    let changes: [(Change, AuditError); 10] = [
        (|record| record.trustees.swap(3, 4), AuditError::Dealing(1)),
        (
            |record| record.dealings[1].values.encrypted_shares[0] += Fr::from(1),
            AuditError::Dealing(2),
        ),
        (|record| record.dealings.truncate(4), AuditError::Setup),
        (|record| record.counts.swap(0, 1), AuditError::Counts),
        (|record| record.options.swap(0, 1), AuditError::Dealing(1)),
        (|record| record.root += Fr::from(1), AuditError::Ballot(1)),
        (
            |record| record.ballots.push(record.ballots[0].clone()),
            AuditError::Ballot(4),
        ),
        (|record| record.ballots.truncate(2), AuditError::Share(1)),
        (
            |record| record.shares[1] = record.shares[0].clone(),
            AuditError::Share(1),
        ),
        (|record| record.shares.truncate(2), AuditError::TooFewShares),
    ];

    for (change, expected) in changes {
        let mut changed = honest.clone();
        change(&mut changed);
        assert_eq!(audit(&changed), Err(expected));
    }
}

#[test]
fn counts_are_found_from_the_shares() {
    assert_eq!(STORY.shared.published().record.tally().unwrap(), COUNTS);
}
