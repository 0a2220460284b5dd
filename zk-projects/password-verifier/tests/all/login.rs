//! Tests of logins at a registry without a blockchain, with real proofs.

use std::path::Path;

use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use password_verifier::registry::MAX_OPEN_S;
use password_verifier::{
    Action, Challenge, ClientError, Cost, Intent, KeyFile, Login, LoginError, Registry, Secrets,
    user_word,
};
use proof::prove::Prover;
use proof::verify::Proof;
use storage::kvs::{LogEngine, Options};
use storage::{Engine, MemoryEngine};
use testkit::LimitedEngine;

const NOW: u64 = 1_700_000_000;
const ACTION: [u8; 32] = [1; 32];
const SESSION: [u8; 32] = [2; 32];
const INTENT: Intent = Intent {
    chain_id: 0,
    contract: [0; 20],
    action: Action::Login(ACTION),
    session: SESSION,
    nonce: None,
    latest_expiry_s: NOW + MAX_OPEN_S,
};

fn secrets(
    registry: &Registry<impl Engine>,
    user: &str,
    password: &str,
    key: Option<&KeyFile>,
) -> Secrets {
    let (salt, cost) = registry.salt(user).unwrap();
    Secrets::derive("mail", user, password.as_bytes(), key, &salt, cost).unwrap()
}

fn next_nonce(registry: &Registry<impl Engine>) -> u64 {
    let challenge = registry.challenge("ann", ACTION, SESSION, NOW);
    challenge.unwrap().nonce
}

fn prove(prover: &Prover, secrets: &Secrets, challenge: &Challenge) -> Proof {
    let (public, private) = secrets
        .login(secrets.commitment(), &INTENT, challenge)
        .unwrap();
    testkit::prove::<Login>(prover, &public, &private)
}

fn register_users(registry: &mut Registry<LogEngine>, key: &KeyFile, random: &mut StdRng) {
    for (user, password) in [("ann", "correct horse"), ("ben", "battery staple")] {
        let registration = Secrets::register(
            "mail",
            user,
            password.as_bytes(),
            Some(key),
            Cost::MINIMUM,
            random,
        );
        registry.register(user, &registration.unwrap()).unwrap();
    }
}

fn check_stored_registry(dir: &Path) {
    // The nonce must still be known after the registry was closed and opened again.
    let registry = Registry::new(LogEngine::open(dir, Options::small()).unwrap(), "mail");
    assert_eq!(next_nonce(&registry), 1);
    drop(registry);
    // The format of the stored data must not change, because new versions must read existing
    // directories. The digest differs in each run: the keys of claims end with random bytes.
    let records = testkit::describe_store(dir);
    let expected = "password/login 1\npassword/name 2\npassword/user 2\n";
    assert!(records.starts_with(expected), "{records}");
}

/// An attacker who sees every proof must not be able to log in (bug Z18 in docs/security.md).
#[test]
fn login_proof_is_accepted_once_and_only_for_its_challenge() {
    let random = &mut StdRng::seed_from_u64(1);
    let prover = testkit::prover::<Login>();
    let verifier = prover.verifier();
    let dir = tempfile::tempdir().unwrap();
    let engine = || LogEngine::open(dir.path(), Options::small()).unwrap();
    let key = KeyFile::random(random);
    let mut registry = Registry::new(engine(), "mail");
    register_users(&mut registry, &key, random);
    let ann = secrets(&registry, "ann", "correct horse", Some(&key));
    let challenge = registry.challenge("ann", ACTION, SESSION, NOW).unwrap();
    let proof = prove(prover, &ann, &challenge);
    let mut login = |challenge: &Challenge, session: [u8; 32], now| {
        registry.login(challenge, &session, &proof, verifier, now)
    };
    let is_refused = |result: Result<(), LoginError>| matches!(result, Err(LoginError::Refused(_)));
    let is_foreign = |result: Result<(), LoginError>| matches!(result, Err(LoginError::Foreign));

    let changed = |change: fn(&mut Challenge)| {
        let mut other = challenge.clone();
        change(&mut other);
        other
    };

    let other = changed(|other| other.action = Action::Login([9; 32]));
    assert!(is_refused(login(&other, SESSION, NOW)), "another action");
    let elsewhere = login(&challenge, [9; 32], NOW);
    assert!(is_foreign(elsewhere), "through another session");
    let other = changed(|other| other.session = [9; 32]);
    assert!(is_refused(login(&other, [9; 32], NOW)), "another session");
    let other = changed(|other| other.user = user_word("mail", "ben"));
    assert!(is_refused(login(&other, SESSION, NOW)), "another user");
    let late = login(&challenge, SESSION, challenge.expiry_s + 1);
    assert!(matches!(late, Err(LoginError::Expired)), "{late:?}");
    let other = changed(|other| other.expiry_s = NOW + MAX_OPEN_S + 1);
    assert!(is_foreign(login(&other, SESSION, NOW)), "expires too late");
    assert!(
        is_refused(login(&other, SESSION, NOW + 1)),
        "another expiry"
    );
    let other = changed(|other| other.chain_id = 1);
    assert!(is_foreign(login(&other, SESSION, NOW)), "for a blockchain");

    // The clock of this server is a minute behind the one that issued the challenge.
    login(&challenge, SESSION, NOW - 60).unwrap();
    let again = login(&challenge, SESSION, NOW);
    assert!(matches!(again, Err(LoginError::Used)), "{again:?}");
    let next = changed(|next| next.nonce = 1);
    assert!(is_refused(login(&next, SESSION, NOW)), "the next nonce");
    drop(registry);
    check_stored_registry(dir.path());
}

#[test]
fn two_servers_with_one_store_accept_a_name_and_a_proof_once() {
    let random = &mut StdRng::seed_from_u64(5);
    let engine = LimitedEngine::new(usize::MAX);
    let server = || Registry::new(engine.clone(), "mail");
    let registration =
        Secrets::register("mail", "ann", b"secret", None, Cost::MINIMUM, random).unwrap();
    let (mut other, copy) = (server(), registration.clone());
    engine.before_next_write(move || other.register("ann", &copy).unwrap());
    let outcome = server().register("ann", &registration);
    assert!(matches!(outcome, Err(LoginError::Taken)), "{outcome:?}");

    let prover = testkit::prover::<Login>();
    let challenge = server().challenge("ann", ACTION, SESSION, NOW).unwrap();
    let proof = prove(
        prover,
        &secrets(&server(), "ann", "secret", None),
        &challenge,
    );
    let verifier = prover.verifier().clone();
    let login =
        move |mut server: Registry<_>| server.login(&challenge, &SESSION, &proof, &verifier, NOW);
    let (other, copy) = (server(), login.clone());
    engine.before_next_write(move || copy(other).unwrap());
    let outcome = login(server());
    assert!(matches!(outcome, Err(LoginError::Used)), "{outcome:?}");
    assert_eq!(next_nonce(&server()), 1);
}

#[test]
fn client_answers_only_the_challenge_that_it_asked_for() {
    let ann = Secrets::derive("mail", "ann", b"secret", None, &[0; 16], Cost::MINIMUM).unwrap();
    type Change = fn(&mut Challenge);
    let changes: [(&str, Change); 7] = [
        ("user", |other| other.user = user_word("mail", "ben")),
        ("chain", |other| other.chain_id = 1),
        ("contract", |other| other.contract = [9; 20]),
        ("action", |other| other.action = Action::Change(9.into())),
        ("session", |other| other.session = [9; 32]),
        ("nonce", |other| other.nonce += 1),
        ("expiry", |other| other.expiry_s += 1),
    ];
    let intent = Intent {
        contract: [1; 20],
        nonce: Some(4),
        ..INTENT
    };
    let wanted = Challenge {
        chain_id: 0,
        contract: intent.contract,
        user: user_word("mail", "ann"),
        nonce: 4,
        expiry_s: intent.latest_expiry_s,
        action: intent.action,
        session: SESSION,
    };
    ann.login(ann.commitment(), &intent, &wanted).unwrap();
    for (part, change) in changes {
        let mut challenge = wanted.clone();
        change(&mut challenge);
        let outcome = ann.login(ann.commitment(), &intent, &challenge).map(drop);
        assert_eq!(outcome, Err(ClientError::OtherChallenge(part)));
    }
    let any_nonce = Intent {
        nonce: None,
        ..intent
    };
    let outcome = ann.login(ann.commitment(), &any_nonce, &wanted).map(drop);
    assert_eq!(outcome, Err(ClientError::OtherChallenge("nonce")));
}

#[test]
fn salt_survives_a_copied_commitment_and_a_simultaneous_registration() {
    let random = &mut StdRng::seed_from_u64(3);
    let engine = LimitedEngine::new(usize::MAX);
    let server = || Registry::new(engine.clone(), "mail");
    let [first, second] = [(); 2]
        .map(|()| Secrets::register("mail", "ann", b"pw", None, Cost::MINIMUM, random).unwrap());
    let (mut other, copy) = (server(), first.clone());
    engine.before_next_write(move || other.save_for_contract("ann", &copy).unwrap());
    server().save_for_contract("ann", &second).unwrap();
    for registration in [first, second] {
        let mut forged = registration.clone();
        forged.salt[0] ^= 1;
        assert!(matches!(
            server().save_for_contract("ann", &forged),
            Err(LoginError::Taken)
        ));
        let found = server().registration("ann", registration.commitment);
        assert_eq!(found.unwrap(), Some(registration));
    }
}

#[test]
fn salt_for_the_contract_neither_replaces_a_user_nor_creates_one() {
    let random = &mut StdRng::seed_from_u64(4);
    let mut registry = Registry::new(MemoryEngine::new(), "mail");
    let [ann, mut other] = [(); 2]
        .map(|()| Secrets::register("mail", "ann", b"pw", None, Cost::MINIMUM, random).unwrap());
    registry.save_for_contract("ann", &other).unwrap();
    assert!(matches!(registry.salt("ann"), Err(LoginError::Unknown)));
    other.salt = vec![0; 65];
    let refused = registry.register("ann", &other);
    assert!(matches!(refused, Err(LoginError::SaltLength(65))));
    registry.register("ann", &ann).unwrap();
    other.salt.pop();
    other.commitment += other.commitment;
    registry.save_for_contract("ann", &other).unwrap();
    assert_eq!(registry.salt("ann").unwrap(), (ann.salt, ann.cost));
}

#[test]
fn client_proves_nothing_if_the_key_file_is_missing() {
    let random = &mut StdRng::seed_from_u64(2);
    let mut registry = Registry::new(MemoryEngine::new(), "mail");
    let key = KeyFile::random(random);
    let ann = Secrets::register("mail", "ann", b"pw", Some(&key), Cost::MINIMUM, random).unwrap();
    registry.register("ann", &ann).unwrap();
    let challenge = registry.challenge("ann", ACTION, SESSION, NOW).unwrap();
    let outcome = secrets(&registry, "ann", "pw", None).login(ann.commitment, &INTENT, &challenge);
    assert_eq!(outcome.map(drop), Err(ClientError::WrongSecrets));
}

#[test]
fn commitment_depends_on_the_password_the_key_file_and_service() {
    let random = &mut StdRng::seed_from_u64(2);
    let key = KeyFile::random(random);
    let registration =
        Secrets::register("mail", "ann", b"secret", Some(&key), Cost::MINIMUM, random).unwrap();
    let derive = |service: &str, user: &str, password: &str, key: Option<&KeyFile>| {
        let salt = &registration.salt;
        let secrets = Secrets::derive(service, user, password.as_bytes(), key, salt, Cost::MINIMUM);
        secrets.unwrap().commitment()
    };
    let restored: KeyFile = key.to_text().parse().unwrap();
    assert_eq!(
        derive("mail", "ann", "secret", Some(&restored)),
        registration.commitment
    );
    let other = KeyFile::random(random);
    for wrong in [
        derive("mail", "ann", "Secret", Some(&key)),
        derive("mail", "ann", "secret", Some(&other)),
        derive("mail", "ann", "secret", None),
        derive("bank", "ann", "secret", Some(&key)),
        derive("mail", "ben", "secret", Some(&key)),
    ] {
        assert_ne!(wrong, registration.commitment);
    }
    let again =
        Secrets::register("mail", "ann", b"secret", Some(&key), Cost::MINIMUM, random).unwrap();
    assert_ne!(again.salt, registration.salt);
    assert_ne!(again.commitment, registration.commitment);
}

/// If a registry could choose a lower hash cost than the minimum, it could guess passwords cheaply.
#[test]
fn client_refuses_extreme_hash_costs_and_short_salts() {
    let derive = |change: fn(&mut Cost), password: &[u8], salt: usize| {
        let mut cost = Cost::MINIMUM;
        change(&mut cost);
        Secrets::derive("mail", "ann", password, None, &vec![0; salt], cost).map(drop)
    };
    let cheap: [fn(&mut Cost); 3] = [
        |cost| cost.memory_kib -= 1,
        |cost| cost.passes -= 1,
        |cost| cost.lanes = 0,
    ];
    for change in cheap {
        let refused = derive(change, b"secret", 16);
        let is_cheap = matches!(refused, Err(ClientError::CheapGuess { .. }));
        assert!(is_cheap, "{refused:?}");
    }
    let expensive: [fn(&mut Cost); 3] = [
        |cost| cost.memory_kib = u32::MAX,
        |cost| cost.passes = 17,
        |cost| cost.lanes = 17,
    ];
    for change in expensive {
        let refused = derive(change, b"secret", 16);
        let is_expensive = matches!(refused, Err(ClientError::Unaffordable { .. }));
        assert!(is_expensive, "{refused:?}");
    }
    let short = derive(|_| {}, b"secret", 15);
    assert_eq!(short, Err(ClientError::ShortSalt(15)));
    let empty = derive(|_| {}, b"", 16);
    assert_eq!(empty, Err(ClientError::EmptyPassword));
}

#[test]
fn user_names_are_unique_and_unknown_users_get_no_challenge() {
    let random = &mut StdRng::seed_from_u64(3);
    let mut registry = Registry::new(MemoryEngine::new(), "mail");
    let registration =
        Secrets::register("mail", "ann", b"secret", None, Cost::MINIMUM, random).unwrap();
    registry.register("ann", &registration).unwrap();
    let again = registry.register("ann", &registration);
    assert!(matches!(again, Err(LoginError::Taken)), "{again:?}");
    let unknown = registry.challenge("ben", ACTION, SESSION, NOW);
    assert!(matches!(unknown, Err(LoginError::Unknown)), "{unknown:?}");
}

#[test]
fn secrets_are_not_printed() {
    let random = &mut StdRng::seed_from_u64(4);
    assert_eq!(format!("{:?}", KeyFile::random(random)), "KeyFile(..)");
    let secrets = Secrets::derive("mail", "ann", b"secret", None, &[0; 16], Cost::MINIMUM).unwrap();
    assert_eq!(format!("{secrets:?}"), "Secrets(..)");
}
