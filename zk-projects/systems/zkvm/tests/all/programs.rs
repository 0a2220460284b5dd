//! The programs, run in the zkVM without a proof.

use std::ops::Bound;

use guest::segment::{Invalid, last_value};
use proptest::prelude::*;
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Engine, KeyRange, Op, Reader};
use zk_prove_zkvm::claim::{Claim, Statement};
use zk_prove_zkvm::receipt::execute;

const KEYS: [&str; 4] = ["", "a", "ab", "b"];

/// Writes `batches` with the real engine. Returns its segment, and the values of [`KEYS`].
fn segment_of(batches: &[Vec<Op>]) -> (Vec<u8>, [Option<Vec<u8>>; 4]) {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        background: false,
        reserve_bytes: 0,
        ..Options::default()
    };
    let engine = LogEngine::open(dir.path(), options).unwrap();
    for ops in batches {
        let mut batch = Batch::new();
        ops.iter().for_each(|op| _ = batch.push(op.clone()));
        engine.write(&batch).unwrap();
    }

    let values = KEYS.map(|key| engine.get(key.as_bytes()).unwrap().map(Vec::from));
    drop(engine);
    let segment = std::fs::read(dir.path().join("0000000001.segment"));
    (segment.unwrap(), values)
}

fn put(key: &'static str, value: impl Into<Vec<u8>>) -> Op {
    Op::Put {
        key: key.into(),
        value: value.into().into(),
    }
}

fn any_op() -> impl Strategy<Value = Op> {
    let key = || prop::sample::select(&KEYS[..]);
    let bound = || {
        let kinds = [|_| Bound::Unbounded, Bound::Included, Bound::Excluded];
        (0..kinds.len(), key()).prop_map(move |(kind, key)| kinds[kind](key.into()))
    };
    prop_oneof![
        3 => (key(), prop::collection::vec(any::<u8>(), 0..200)).prop_map(|(key, value)| put(key, value)),
        1 => key().prop_map(|key| Op::Delete { key: key.into() }),
        1 => (bound(), bound()).prop_map(|(start, end)| Op::DeleteRange { range: KeyRange { start, end } }),
    ]
}

/// Returns the journal of a run; `None` if the program panics.
fn journal(statement: Statement, input: &[u8]) -> Option<Vec<u8>> {
    Some(execute(statement, input).ok()?.journal.unwrap().bytes)
}

fn input(key: &str, segment: &[u8]) -> Vec<u8> {
    [&(key.len() as u32).to_le_bytes(), key.as_bytes(), segment].concat()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn program_finds_the_same_value_as_the_engine(
        batches in prop::collection::vec(prop::collection::vec(any_op(), 1..5), 1..5),
    ) {
        let (segment, values) = segment_of(&batches);
        for (key, value) in KEYS.into_iter().zip(values) {
            prop_assert_eq!(last_value(&segment, key.as_bytes()), Ok(value.as_deref()));
            let claim = Claim::last_value(&segment, key.as_bytes()).ok();
            let expected = claim.map(|(claim, _)| claim.journal());
            prop_assert_eq!(journal(Statement::LastValue, &input(key, &segment)), expected);
        }
    }
}

#[test]
fn every_changed_byte_makes_a_segment_invalid() {
    let (segment, _) = segment_of(&[vec![put("a", "old")], vec![put("a", "new")]]);
    for at in 0..segment.len() {
        let mut changed = segment.clone();
        changed[at] ^= 1;
        assert!(last_value(&changed, b"a").is_err(), "byte {at}");
    }

    let cut = &segment[..segment.len() - 1];
    let offset = segment.len() - 32;
    assert_eq!(last_value(cut, b"a"), Err(Invalid { offset }));
    assert_eq!(journal(Statement::LastValue, &input("a", cut)), None);
}

#[test]
fn prover_cannot_hide_the_last_batch_or_move_the_end_of_the_key() {
    let (segment, _) = segment_of(&[vec![put("a", "old")], vec![put("a", "bc")]]);
    let (claim, _) = Claim::last_value(&segment, b"a").unwrap();
    let Claim::LastValue {
        segment: digest, ..
    } = claim
    else {
        unreachable!()
    };
    let about_segment = |key: &str, value: &str| Claim::LastValue {
        segment: digest,
        key: key.into(),
        value: value.into(),
    };
    assert_eq!(claim, about_segment("a", "bc"));
    assert_ne!(claim.journal(), about_segment("ab", "c").journal());

    // The segment's header, a frame's header, and the first record.
    let first_batch = &segment[..32 + 32 + 11];
    let shortened = journal(Statement::LastValue, &input("a", first_batch)).unwrap();
    assert!(shortened.ends_with(b"aold"));
    assert_ne!(shortened, about_segment("a", "old").journal());
}

#[test]
fn preimage_program_outputs_the_digest_of_its_whole_input() {
    let digest = journal(Statement::Preimage, b"abc").unwrap();
    // FIPS 180-2, appendix B.1.
    let expected = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    assert_eq!(hex::encode(digest), expected);
    for len in [0, 1, 55, 56, 1025, guest::MAX_INPUT_BYTES] {
        let (claim, input) = Claim::preimage(&vec![7; len]).unwrap();
        assert_eq!(journal(Statement::Preimage, &input), Some(claim.journal()));
    }
    assert!(Claim::preimage(&vec![7; guest::MAX_INPUT_BYTES + 1]).is_err());
}
