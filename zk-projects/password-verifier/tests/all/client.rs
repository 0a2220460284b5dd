//! Tests of the user's secrets and salts.

use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use password_verifier::{Action, Challenge, ClientError, Cost, KeyFile, Salts, Secrets, user_word};
use storage::MemoryEngine;

#[test]
fn salt_survives_a_second_registration() {
    let random = &mut StdRng::seed_from_u64(3);
    let first = Secrets::register("mail", "ann", b"pw", None, Cost::MINIMUM, random).unwrap();
    let second = Secrets::register("mail", "ann", b"pw", None, Cost::MINIMUM, random).unwrap();

    let salts = Salts::new(MemoryEngine::new(), "mail");
    salts.save("ann", &first).unwrap();
    salts.save("ann", &second).unwrap();

    assert_eq!(salts.get("ann", first.commitment).unwrap(), Some(first));
    assert_eq!(salts.get("ann", second.commitment).unwrap(), Some(second));
}

#[test]
fn client_proves_nothing_if_the_key_file_is_missing() {
    let random = &mut StdRng::seed_from_u64(2);
    let key = KeyFile::random(random);
    let ann = Secrets::register("mail", "ann", b"pw", Some(&key), Cost::MINIMUM, random).unwrap();
    let challenge = Challenge {
        chain_id: 1,
        contract: [1; 20],
        user: user_word("mail", "ann"),
        nonce: 0,
        expiry_s: 1_700_000_000,
        action: Action::Login([2; 32]),
        session: [3; 32],
    };

    let without_key = Secrets::derive("mail", "ann", b"pw", None, &ann.salt, ann.cost).unwrap();
    let outcome = without_key.login(ann.commitment, &challenge);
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

    // The same secrets get a new salt, and so another commitment.
    let again =
        Secrets::register("mail", "ann", b"secret", Some(&key), Cost::MINIMUM, random).unwrap();
    assert_ne!(again.salt, registration.salt);
    assert_ne!(again.commitment, registration.commitment);
}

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
fn secrets_are_not_printed() {
    let random = &mut StdRng::seed_from_u64(4);
    assert_eq!(format!("{:?}", KeyFile::random(random)), "KeyFile(..)");
    let secrets = Secrets::derive("mail", "ann", b"secret", None, &[0; 16], Cost::MINIMUM).unwrap();
    assert_eq!(format!("{secrets:?}"), "Secrets(..)");
}
