//! A login that shows only that the user is old enough, and lives in one of some regions.

use constraints::poseidon;

use super::membership::{BITS, NULLIFIER, declare_nullifier, declare_path};
use super::password::{CONTEXT, declare_context};
use super::stages::{audit, binds, enforces, inputs};
use super::statement::{Code, Example, Rule, Statement, large};
use crate::{Lesson, Stage};

pub(super) const LESSON: Lesson = Lesson {
    name: "login",
    title: "Zero knowledge: anonymous credentials",
    page: "zk-login.md",
    series: "login",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private inputs",
            run: |trial| inputs(trial, STATEMENT),
        },
        Stage {
            name: "credential",
            title: "the issuer has confirmed the attributes",
            run: |trial| enforces(trial, STATEMENT, &[&CREDENTIAL, &BITS]),
        },
        Stage {
            name: "age",
            title: "the user is old enough",
            run: |trial| enforces(trial, STATEMENT, &[&AGE]),
        },
        Stage {
            name: "region",
            title: "the user lives in an allowed region",
            run: |trial| enforces(trial, STATEMENT, &[&REGION]),
        },
        Stage {
            name: "nullifier",
            title: "one pseudonym for each site, one login",
            run: |trial| {
                enforces(trial, STATEMENT, &[&NULLIFIER])?;
                binds(trial, STATEMENT, "context", &CONTEXT)
            },
        },
        Stage {
            name: "audit",
            title: "a forged witness is rejected",
            run: |trial| audit(trial, STATEMENT),
        },
    ],
};

pub(super) const STATEMENT: Statement = Statement {
    declare,
    code: MAIN,
};

fn declare(example: &mut Example) {
    let secret = example.private("secret", large(1));
    let birth = example.private("birth", 33_000);
    let region = example.private("region", 2);
    let salt = example.private("salt", large(3));
    let leaf = poseidon(&[poseidon(&[secret]), birth, region, salt]);
    declare_path(example, leaf, &CREDENTIAL);

    let limit = example.public("limit", 40_000);
    example.require(&AGE, birth.fits(16) && (limit - birth).fits(16));

    let regions = example.public("regions", 0b0100_0110);
    let is_allowed = regions.fits(8) && region.fits(3) && regions.low() >> region.low() & 1 == 1;
    example.require(&REGION, is_allowed);

    declare_nullifier(example, secret);
    declare_context(example);
}

const MAIN: Code = Code {
    circom: ("login/circom/circuit.circom", "template Login("),
    rust: ("login/rust/src/main.rs", "fn login("),
};

const IN_SET: Code = Code {
    circom: ("login/circom/circuit.circom", "template InSet("),
    rust: ("login/rust/src/main.rs", "fn enforce_in_set("),
};

const CREDENTIAL: Rule = Rule {
    formula: "the leaf is Poseidon(Poseidon(secret), birth, region, salt), and its path must lead to `root`.",
    danger: "Otherwise users can invent their attributes.",
    honest: &[(
        "Ben has the last leaf, and the salt 0.",
        &[("bits[1]", 1), ("bits[2]", 1), ("salt", 0)],
    )],
    attacks: &[],
    question: "What connects the private birth and region with something that the site trusts?",
    idea: "Hash the secret first, and then four numbers at once. Use the result as the leaf of your Merkle path.",
    code: MAIN,
};

const AGE: Rule = Rule {
    formula: "`birth` and `limit - birth` must both be below 2^16.",
    danger: "Otherwise a person who is too young can log in.",
    honest: &[
        (
            "Cleo was born on the last allowed day.",
            &[("birth", 40_000)],
        ),
        (
            "Dan was born on day 0, and the limit is the largest day.",
            &[("birth", 0), ("limit", 65_535)],
        ),
        (
            "The birth and the limit are the largest day.",
            &[("birth", 65_535), ("limit", 65_535)],
        ),
        (
            "The birth and its distance from the limit are both 2^16 - 1.",
            &[("birth", 65_535), ("limit", 2 * 65_535)],
        ),
    ],
    attacks: &[
        ("Eve was born one day too late.", &[("birth", 40_001)]),
        (
            "Eve was born on the largest day, and the limit is 0.",
            &[("birth", 65_535), ("limit", 0)],
        ),
        (
            "Eve's credential has the largest number of the field as the birth.",
            &[("birth", -1)],
        ),
        (
            "Eve's birth is 2^16.",
            &[("birth", 65_536), ("limit", 65_536)],
        ),
        (
            "Eve's birth is 2^16 days before the limit.",
            &[("birth", 0), ("limit", 65_536)],
        ),
    ],
    question: "What is `limit - birth` in the field if the user was born one day too late? And if `birth` is a huge number?",
    idea: "Split both `birth` and `limit - birth` into 16 bits.",
    code: MAIN,
};

const REGION: Rule = Rule {
    formula: "`regions` must be below 2^8, and its bit number `region` must be 1. Bit 0 is the lowest.",
    danger: "Otherwise a person from another region can log in.",
    honest: &[
        (
            "Only region 0 is allowed, and Ben lives there.",
            &[("regions", 1), ("region", 0)],
        ),
        (
            "Only region 7 is allowed, and Cleo lives there.",
            &[("regions", 128), ("region", 7)],
        ),
        (
            "All regions are allowed.",
            &[("regions", 255), ("region", 5)],
        ),
    ],
    attacks: &[
        (
            "Eve lives in region 0, and only this region is not allowed.",
            &[("regions", 254), ("region", 0)],
        ),
        (
            "Eve lives in region 7, which is not allowed.",
            &[("region", 7)],
        ),
        ("No region is allowed.", &[("regions", 0)]),
        (
            "Eve lives in region 10, which does not exist.",
            &[("regions", 255), ("region", 10)],
        ),
        ("`regions` has a ninth bit.", &[("regions", 256 + 4)]),
    ],
    question: "An index cannot be a private value. Which product is 0 exactly if `region` is one of some numbers?",
    idea: "Split `regions` into 8 bits. Multiply one factor for each i: `region - i` if bit i is set, and 1 otherwise. The product must be 0.",
    code: IN_SET,
};
