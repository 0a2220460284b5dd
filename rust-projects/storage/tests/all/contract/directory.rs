//! Tests of engines that own a directory.

use std::fs;

use storage::{
    Batch, Durability, Engine, EngineKind, Error, Identity, KeyRange, Owner, SyncPolicy,
};

use super::{Subject, all, fresh, get, open, put};

macro_rules! tests {
    ($subject:ty) => {
        super::cases!($subject, directory:
            reopened_engine_has_all_pairs,
            missing_directory_is_created_with_its_parents,
            directory_of_another_engine_is_refused,
            directory_with_a_newer_format_is_refused,
            second_engine_cannot_open_the_same_directory,
        );
    };
}
pub(crate) use tests;

const POLICIES: [SyncPolicy; 3] = [
    SyncPolicy::Always,
    SyncPolicy::Interval(std::time::Duration::from_millis(20)),
    SyncPolicy::Never,
];

pub(crate) fn reopened_engine_has_all_pairs<S: Subject<Engine: Durability>>() {
    for policy in POLICIES {
        let dir = tempfile::tempdir().unwrap();
        let mut expected = Vec::new();
        for round in 0..3_u8 {
            let engine = S::open(dir.path(), policy).unwrap();
            assert_eq!(engine.sync_policy(), policy);
            assert_eq!(all(&engine), expected, "{policy:?}");
            let mut batch = Batch::new();
            batch.delete_range(KeyRange::prefix(&[round.wrapping_sub(1)]));
            batch
                .put(vec![round], vec![round; 100])
                .put("", vec![round]);
            batch.put("deleted", "").delete("deleted");
            let before = engine.applied();
            engine.write(&batch).unwrap();
            assert_eq!(engine.applied(), before + 1);
            expected = all(&engine);
            assert_eq!(expected.len(), 2);
        }
    }
}

pub(crate) fn missing_directory_is_created_with_its_parents<S: Subject>() {
    let dir = tempfile::tempdir().unwrap();
    let nested = dir.path().join("some/where");
    put(&open::<S>(&nested), b"a", b"1");
    assert_eq!(get(&open::<S>(&nested), b"a").unwrap(), b"1");
}

pub(crate) fn directory_of_another_engine_is_refused<S: Subject>() {
    for other in EngineKind::ALL.into_iter().filter(|kind| *kind != S::KIND) {
        let dir = tempfile::tempdir().unwrap();
        let identity = format!("keyproof {other} 1\n");
        fs::write(dir.path().join("KEYPROOF"), &identity).unwrap();
        let error = S::open(dir.path(), SyncPolicy::Always).err().unwrap();
        assert!(matches!(error, Error::WrongEngine { found, wanted, .. }
            if found == other && wanted == S::KIND));
        assert!(error.to_string().contains(&format!("`{other}`")));
        let kept = fs::read_to_string(dir.path().join("KEYPROOF")).unwrap();
        assert_eq!(kept, identity);
    }
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("KEYPROOF"), "keyproof raft-log 1\n").unwrap();
    let error = S::open(dir.path(), SyncPolicy::Always).err().unwrap();
    assert!(matches!(error, Error::NoEngine { found, .. } if found == Owner::RaftLog));
}

pub(crate) fn directory_with_a_newer_format_is_refused<S: Subject>() {
    let (dir, engine) = fresh::<S>();
    put(&engine, b"a", b"1");
    drop(engine);
    let files = storage::file::RealFs;
    Identity::upgrade(&files, dir.path()).unwrap();
    let identity = Identity::read(&files, dir.path()).unwrap().unwrap();
    assert_eq!(identity.owner, Owner::Engine(S::KIND));
    let path = dir.path().join("KEYPROOF");
    let own = fs::read(&path).unwrap();
    for format in [2, identity.format - 1, identity.format + 1] {
        let line = format!("keyproof {} {format}\n", S::KIND);
        fs::write(&path, &line).unwrap();
        let error = S::open(dir.path(), SyncPolicy::Always).err().unwrap();
        assert!(matches!(error, Error::UnknownFormat { found, .. } if found == format));
        assert_eq!(fs::read_to_string(&path).unwrap(), line);
    }

    // The data was not changed: it can be read again with the original identity file.
    fs::write(&path, own).unwrap();
    assert_eq!(get(&open::<S>(dir.path()), b"a").unwrap(), b"1");
}

pub(crate) fn second_engine_cannot_open_the_same_directory<S: Subject>() {
    let (dir, engine) = fresh::<S>();
    put(&engine, b"a", b"1");
    let second = S::open(dir.path(), SyncPolicy::Always);
    assert!(matches!(second.err().unwrap(), Error::Locked { .. }));
    put(&engine, b"b", b"2");
    drop(engine);
    assert_eq!(all(&open::<S>(dir.path())).len(), 2);
}
