//! Tests of a mixer's stored state.

use ark_bn254::Fr;
use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use mixer::{ExtData, Mixer, MixerError, Note, Withdraw};
use proof::statement::Statement;
use storage::MemoryEngine;
use storage::kvs::{LogEngine, Options};

const CONTRACT: [u8; 20] = [1; 20];

fn call() -> ExtData {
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

#[test]
fn note_parsed_from_text_can_be_withdrawn_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Mixer::new(LogEngine::open(dir.path(), Options::small()).unwrap());
    let text = note(1).to_text();
    let root = {
        let mut mixer = open();
        mixer
            .deposited(0, &[note(2).commitment(), note(1).commitment()])
            .unwrap();
        mixer.deposited(2, &[note(3).commitment()]).unwrap()
    };
    let mut mixer = open();
    let note: Note = text.parse().unwrap();
    let (public, private) = mixer.withdrawal(&note, &call()).unwrap();
    assert_eq!((public.root, private.position), (root, 1));
    assert_eq!(Withdraw::check(&public, &private), Ok(()));
    assert_eq!(mixer.root().unwrap(), root);
    mixer.withdrawn(0, &[public.nullifier_hash]).unwrap();
    let again = mixer.withdrawal(&note, &call());
    assert!(matches!(again, Err(MixerError::Spent)), "{again:?}");
    drop(mixer);
    // The format of the stored data must not change, because new versions must read existing directories.
    assert_eq!(
        statement_suite::describe_store(dir.path()),
        "\
mixer/deposits/known 2
mixer/deposits/leaf 3
mixer/deposits/leaves 1
mixer/deposits/node 13
mixer/spent 1
mixer/withdrawals 1
931b187ce270216063b2eb661ce2ec42388ce1c990ff7c16eadb3e9174427edd"
    );
}

#[test]
fn deposit_and_withdrawal_events_out_of_order_are_refused() {
    let mut mixer = Mixer::new(MemoryEngine::new());
    mixer.deposited(0, &[Fr::from(1)]).unwrap();
    let check_error = |error: MixerError, event: &str, found: u64| {
        let error = error.to_string();
        let expected = format!("expected {event} 1 next, but got {event} {found}:");
        assert!(error.starts_with(&expected), "{error}");
    };
    for found in [0, 2] {
        let error = mixer.deposited(found, &[Fr::from(2)]).unwrap_err();
        check_error(error, "deposit", found);
    }
    assert_eq!(mixer.deposits().unwrap(), 1);
    mixer.withdrawn(0, &[Fr::from(3)]).unwrap();
    let error = mixer.withdrawn(0, &[Fr::from(4)]).unwrap_err();
    check_error(error, "withdrawal", 0);
}

#[test]
fn note_of_another_mixer_or_without_deposit_is_refused() {
    let mut mixer = Mixer::new(MemoryEngine::new());
    let error = mixer.withdrawal(&note(1), &call()).unwrap_err();
    assert!(
        matches!(error, MixerError::NotDeposited { known: 0 }),
        "{error}"
    );
    mixer.deposited(0, &[note(1).commitment()]).unwrap();
    let (mut other_chain, mut other_contract) = (call(), call());
    other_chain.chain_id = 2;
    other_contract.contract = [2; 20];
    for other in [other_chain, other_contract] {
        let error = mixer.withdrawal(&note(1), &other).unwrap_err();
        assert!(matches!(error, MixerError::ForeignNote), "{error}");
    }
}

#[test]
fn withdrawal_to_the_zero_address_is_refused() {
    let mut mixer = Mixer::new(MemoryEngine::new());
    mixer.deposited(0, &[note(1).commitment()]).unwrap();
    let (mut to_nobody, mut by_nobody) = (call(), call());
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
