//! Tests of a mixer's stored state.

use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use gadgets::merkle::Tree;
use mixer::statement::TREE;
use mixer::{ExtData, Mixer, MixerError, Note, Withdraw};
use proof::statement::Statement;
use storage::MemoryEngine;
use storage::kvs::{LogEngine, Options};
use testkit::LimitedEngine;

const CONTRACT: [u8; 20] = [1; 20];

fn ext_data() -> ExtData {
    ExtData {
        chain_id: 1,
        contract: CONTRACT,
        recipient: [2; 20],
        relayer: [0; 20],
        fee: 0,
    }
}

fn note(seed: u64) -> Note {
    Note::random(1, CONTRACT, &mut StdRng::seed_from_u64(seed))
}

/// Returns the contract's events for deposits of the notes with these seeds.
fn deposit_events(seeds: &[u64]) -> Vec<(Fr, Fr)> {
    let mut tree = Tree::new(TREE);
    let deposit = |seed: &u64| {
        let commitment = note(*seed).commitment();
        tree.append(&[commitment]).unwrap();
        (commitment, tree.root())
    };
    seeds.iter().map(deposit).collect()
}

#[test]
fn note_parsed_from_text_can_be_withdrawn_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Mixer::new(LogEngine::open(dir.path(), Options::small()).unwrap());
    let events = deposit_events(&[2, 1, 3]);
    open().follow(&events[..2]).unwrap();

    let mut mixer = open();
    mixer.follow(&events).unwrap();
    let note: Note = note(1).to_text().parse().unwrap();
    let (public, private) = mixer.withdrawal(&note, &ext_data()).unwrap();
    assert_eq!((public.root, private.position), (events[2].1, 1));
    assert_eq!(Withdraw::check(&public, &private), Ok(()));
    drop(mixer);

    // The format of the stored data must not change, because new versions must read existing
    // directories.
    assert_eq!(
        testkit::describe_store(dir.path()),
        "\
mixer/deposits/known 2
mixer/deposits/leaves 1
mixer/deposits/node 13
a0151cfe4471f079d9c8517b8704c24e723b3935f23f38112e070c97353f146c"
    );
}

/// Damages one stored node. Leaf 5 is not on the first note's path, so the path is still right.
/// Node 1 of level 1 is on it, but can be computed again from the leaves.
#[test]
fn withdrawal_needs_either_the_path_or_all_leaves() {
    for (level, position) in [(0, 5), (1, 1_u64)] {
        let engine = LimitedEngine::new(usize::MAX);
        let mut mixer = Mixer::new(engine.clone());
        mixer.follow(&deposit_events(&[1, 2, 3, 4, 5, 6])).unwrap();

        let damaged = [
            &b"mixer/deposits/node/"[..],
            &[level],
            &position.to_be_bytes(),
        ]
        .concat();
        storage::Engine::put(&engine, &damaged, &[0; 32]).unwrap();

        let (public, private) = mixer.withdrawal(&note(1), &ext_data()).unwrap();
        assert_eq!(Withdraw::check(&public, &private), Ok(()));
    }
}

#[test]
fn new_deposit_needs_one_write_and_known_deposits_need_none() {
    let engine = LimitedEngine::new(0);
    let mut mixer = Mixer::new(engine.clone());
    let events = deposit_events(&[1, 2, 3]);
    for count in 1..=3 {
        engine.allow(1);
        mixer.follow(&events[..count]).unwrap();
        mixer.follow(&events[..count]).unwrap();
    }
}

#[test]
fn note_of_another_mixer_or_without_deposit_is_refused() {
    let mut mixer = Mixer::new(MemoryEngine::new());
    let error = mixer.withdrawal(&note(1), &ext_data()).unwrap_err();
    assert!(
        matches!(error, MixerError::NotDeposited { known: 0 }),
        "{error}"
    );

    mixer.follow(&deposit_events(&[1])).unwrap();
    let mut other_chain = ext_data();
    let mut other_contract = ext_data();
    other_chain.chain_id = 2;
    other_contract.contract = [2; 20];
    for (seed, other) in [(2, &other_chain), (1, &other_contract)] {
        let error = mixer.withdrawal(&note(seed), other).unwrap_err();
        assert!(matches!(error, MixerError::ForeignNote), "{error}");
    }

    let after_a_fork = mixer.withdrawal(&note(1), &other_chain);
    after_a_fork.expect("the deposit is in the tree");
}

#[test]
fn withdrawal_to_the_zero_address_is_refused() {
    let mut mixer = Mixer::new(MemoryEngine::new());
    mixer.follow(&deposit_events(&[1])).unwrap();

    let mut to_nobody = ext_data();
    let mut by_nobody = ext_data();
    to_nobody.recipient = [0; 20];
    by_nobody.fee = 1;
    for (call, who) in [(&to_nobody, "recipient"), (&by_nobody, "relayer")] {
        let error = mixer.withdrawal(&note(1), call).unwrap_err();
        assert!(
            matches!(error, MixerError::Lost { payee } if payee == who),
            "{error}"
        );
    }

    by_nobody.relayer = [3; 20];
    mixer.withdrawal(&note(1), &by_nobody).unwrap();
}
