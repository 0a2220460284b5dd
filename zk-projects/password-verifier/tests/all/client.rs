//! Tests of the user's secrets.

use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use password_verifier::{Action, Challenge, ClientError, KeyFile, Secrets, user_word};

#[test]
fn client_proves_nothing_if_the_key_file_is_missing() {
    let random = &mut StdRng::seed_from_u64(2);
    let key = KeyFile::random(random);
    let ann = Secrets::derive("mail", "ann", b"pw", Some(&key)).unwrap();
    let challenge = Challenge {
        chain_id: 1,
        contract: [1; 20],
        user: user_word("mail", "ann"),
        nonce: 0,
        expiry_s: 1_700_000_000,
        action: Action::Login([2; 32]),
        session: [3; 32],
    };

    let without_key = Secrets::derive("mail", "ann", b"pw", None).unwrap();
    let outcome = without_key.login(ann.commitment(), &challenge);
    assert_eq!(outcome.map(drop), Err(ClientError::WrongSecrets));
}

#[test]
fn commitment_depends_on_the_password_the_key_file_and_service() {
    let random = &mut StdRng::seed_from_u64(2);
    let key = KeyFile::random(random);
    let derive = |service: &str, user: &str, password: &str, key: Option<&KeyFile>| {
        let secrets = Secrets::derive(service, user, password.as_bytes(), key);
        secrets.unwrap().commitment()
    };

    // A change of this value would lock out every registered user.
    let restored: KeyFile = key.to_text().parse().unwrap();
    let commitment = derive("mail", "ann", "secret", Some(&restored));
    assert_eq!(
        commitment.to_string(),
        "21198251174100068808466652718483490030472150439218605145778629999627041278526"
    );

    let other = KeyFile::random(random);
    for wrong in [
        derive("mail", "ann", "Secret", Some(&key)),
        derive("mail", "ann", "secret", Some(&other)),
        derive("mail", "ann", "secret", None),
        derive("bank", "ann", "secret", Some(&key)),
        derive("mail", "ben", "secret", Some(&key)),
    ] {
        assert_ne!(wrong, commitment);
    }
}

#[test]
fn client_rejects_unknown_key_formats_and_empty_passwords() {
    let error = "keyproof-login-key-1-00".parse::<KeyFile>().unwrap_err();
    assert!(error.to_string().contains("login-key-2-"), "{error}");

    let empty = Secrets::derive("mail", "ann", b"", None).map(drop);
    assert_eq!(empty, Err(ClientError::EmptyPassword));
}

#[test]
fn secrets_are_not_printed() {
    let random = &mut StdRng::seed_from_u64(4);
    assert_eq!(format!("{:?}", KeyFile::random(random)), "KeyFile(..)");
    let secrets = Secrets::derive("mail", "ann", b"secret", None).unwrap();
    assert_eq!(format!("{secrets:?}"), "Secrets(..)");
}
