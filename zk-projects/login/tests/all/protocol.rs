//! Tests of dates, addresses, the issuer's list, and the wallet's checks.

use ark_std::rand::SeedableRng;
use ark_std::rand::rngs::StdRng;
use login::day::Day;
use login::issuer::{Issuer, IssuerError};
use login::protocol::{Address, Policy, Request, long_name};
use login::wallet::{Refusal, Wallet};

pub(crate) fn day(text: &str) -> Day {
    text.parse().unwrap()
}

/// Returns noon (UTC) of a day, in seconds since 1970.
pub(crate) fn noon(text: &str) -> u64 {
    u64::from(day(text).0 - day("1970-01-01").0) * 86_400 + 43_200
}

pub(crate) fn wallet(born: &str, region: &str) -> Wallet {
    let random = &mut StdRng::seed_from_u64(day(born).0.into());
    Wallet::random(day(born), region.parse().unwrap(), random)
}

pub(crate) fn policy(min_age: u8, regions: &str) -> Policy {
    Policy {
        min_age,
        regions: regions.parse().unwrap(),
    }
}

pub(crate) fn issuer(wallets: &[&Wallet]) -> Issuer {
    let mut issuer = Issuer::default();
    for wallet in wallets {
        issuer.issue(&wallet.enrolment()).unwrap();
    }
    issuer
}

/// Returns the wallet's verdict on a request that was created at `created`, at the time `now`.
fn verdict(
    wallet: &Wallet,
    issuer: &Issuer,
    policy: Policy,
    [created, now]: [u64; 2],
) -> Result<(), Refusal> {
    let request = Request {
        policy,
        created,
        challenge: [0; 16],
    };
    let service = "https://shop.example".parse().unwrap();
    let list = issuer.list();
    wallet
        .prepare(&service, &request, (&list.to_bytes(), list.root()), now)
        .map(drop)
}

#[test]
fn dates_are_numbered_without_gaps() {
    let dates = (1900..2080).flat_map(|year| {
        (1..=12).flat_map(move |month| (1..=31).map(move |day| format!("{year}-{month}-{day}")))
    });
    let numbers = dates.filter_map(|date| date.parse::<Day>().ok());
    assert!(numbers.eq((0..=u16::MAX).map(Day)));
    assert_eq!(
        (day("1900-03-01"), day("2079-08-04")),
        (Day(0), Day(u16::MAX))
    );
    assert_eq!(Day::from_timestamp(951_782_400), Some(day("2000-02-29")));
    assert!("2001-02-29".parse::<Day>().is_err());
}

#[test]
fn age_is_reached_on_the_birthday() {
    for (born, last_too_young, birthday) in [
        ("2001-05-14", "2019-05-13", "2019-05-14"),
        ("2004-02-29", "2022-02-28", "2022-03-01"),
        ("2002-03-01", "2020-02-29", "2020-03-01"),
    ] {
        let wallet = wallet(born, "DE");
        let on = |date| {
            verdict(
                &wallet,
                &issuer(&[&wallet]),
                policy(18, "any"),
                [noon(date); 2],
            )
        };
        assert_eq!(
            (on(last_too_young), on(birthday)),
            (Err(Refusal::TooYoung), Ok(())),
            "{born}"
        );
    }
}

#[test]
fn wallet_refuses_questions_that_search_for_the_birthday() {
    let ann = wallet("2001-05-14", "DE");
    let now = noon("2026-01-01");
    let issuer = issuer(&[&ann]);
    assert_eq!(
        verdict(&ann, &issuer, policy(23, "EU"), [now; 2]),
        Err(Refusal::UnusualAge(23))
    );
    for pretended in [now - 3_600, now + 3_600, u64::MAX] {
        assert_eq!(
            verdict(&ann, &issuer, policy(18, "EU"), [pretended, now]),
            Err(Refusal::WrongTime)
        );
    }
}

#[test]
fn wallet_refuses_a_list_that_the_chain_does_not_have() {
    let ann = wallet("2001-05-14", "DE");
    let ben = wallet("1990-01-01", "GB");
    let published = issuer(&[&ann, &ben]).list().root();
    assert_eq!(
        ann.private(issuer(&[&ann]).list(), published).err(),
        Some(Refusal::WrongList)
    );
}

#[test]
fn history_warns_when_a_service_would_learn_more() {
    let history = wallet("2001-05-14", "DE").history(&"https://shop.example".parse().unwrap());
    assert!(
        history
            .disclose("damaged", policy(18, "DE"))
            .warning
            .is_some()
    );
    let mut stored = String::new();
    let mut ask = |min_age, regions| {
        let disclosure = history.disclose(&stored, policy(min_age, regions));
        stored = disclosure.entry;
        disclosure.warning
    };
    assert_eq!(
        [ask(18, "DE,FR,IT"), ask(18, "DE,FR,IT"), ask(16, "EU")],
        [None, None, None]
    );
    assert!(ask(18, "DE,FR").is_some());
    assert!(
        ask(21, "DE,IT")
            .unwrap()
            .ends_with("at least 21 years old, in DE.")
    );
}

#[test]
fn issuer_lists_a_holder_once_until_the_revocation() {
    let ann = wallet("2001-05-14", "DE");
    let ben = wallet("1990-01-01", "GB");
    let mut issuer = issuer(&[&ann, &ben]);
    let holder = ann.enrolment().holder();
    assert_eq!(
        issuer.issue(&ann.enrolment()),
        Err(IssuerError::AlreadyListed(holder))
    );
    assert_eq!(
        issuer.revoke(&long_name(holder)[..7]),
        Err(IssuerError::UnknownHolder)
    );
    assert_eq!(issuer.revoke(&long_name(holder)[..8]), Ok(holder));
    let [list, holders] = issuer.to_bytes();
    let root = issuer.list().root();
    let mut issuer = Issuer::from_bytes(&list, &holders, root).unwrap();
    assert_eq!(
        ann.private(issuer.list(), root).err(),
        Some(Refusal::NotListed)
    );
    assert!(ben.private(issuer.list(), root).is_ok());
    assert!(Issuer::from_bytes(&list, &holders[32..], root).is_none());

    // A second credential of the same holder can be revoked too, and twice.
    issuer.issue(&ann.enrolment()).unwrap();
    for _ in 0..2 {
        assert_eq!(issuer.revoke(&long_name(holder)), Ok(holder));
        assert_eq!(issuer.list().root(), root);
    }
}

#[test]
fn each_service_has_one_address() {
    let read = |text: &str| {
        text.parse::<Address>()
            .map(|address| address.to_string())
            .ok()
    };
    assert_eq!(
        read("https://shop.example:443/").unwrap(),
        "https://shop.example"
    );
    assert_eq!(
        read("http://a.localhost:08001").unwrap(),
        "http://a.localhost:8001"
    );
    for text in [
        "http://shop.example",
        "https://Shop.example",
        "https://a.example/b",
        "https://a@b.example",
        "https://a.example.",
        "javascript://x",
        "http://a.localhost:1@b.example",
    ] {
        assert_eq!(read(text), None, "{text}");
    }
}
