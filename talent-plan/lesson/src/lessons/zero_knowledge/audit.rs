//! Six small statements, whose circuits in the starter are broken.

use constraints::Element;

use super::stages::audit_rules;
use super::statement::{Code, Example, Kind, Rule, Statement, large};
use crate::{Lesson, Stage};

pub(super) const LESSON: Lesson = Lesson {
    name: "audit",
    title: "Zero knowledge: repair six circuits",
    page: "zk-audit.md",
    series: "audit",
    stages: &[
        Stage {
            name: "assigned",
            title: "a signal that is only assigned",
            run: |trial| audit_rules(trial, STATEMENT, &[&ASSIGNED]),
        },
        Stage {
            name: "selector",
            title: "a selector that is not a bit",
            run: |trial| audit_rules(trial, STATEMENT, &[&SELECTOR]),
        },
        Stage {
            name: "division",
            title: "a division by zero",
            run: |trial| audit_rules(trial, STATEMENT, &[&DIVISION]),
        },
        Stage {
            name: "comparison",
            title: "a comparison without a range check",
            run: |trial| audit_rules(trial, STATEMENT, &[&COMPARISON]),
        },
        Stage {
            name: "remainder",
            title: "a quotient without a range check",
            run: |trial| audit_rules(trial, STATEMENT, &[&REMAINDER]),
        },
        Stage {
            name: "alias",
            title: "a non-canonical bit decomposition",
            run: |trial| audit_rules(trial, STATEMENT, &[&ALIAS]),
        },
    ],
};

pub(super) const STATEMENT: Statement = Statement {
    declare,
    code: ASSIGNED.code,
};

fn declare(example: &mut Example) {
    let x = example.private("x", 3);
    example.result("power", x.power(5), &ASSIGNED);

    let node = example.private("node", large(1));
    let sibling = example.private("sibling", large(2));
    let bit = example.private("bit", 1);
    let left = node + bit * (sibling - node);
    example.require(&SELECTOR, bit.fits(1));
    example.result("left", left, &SELECTOR);
    example.result("right", node + sibling - left, &SELECTOR);

    let x1 = example.private("x1", 2);
    let x2 = example.private("x2", 5);
    let slope = example.value(Kind::Result, "slope", x1 + x2);
    example.require(&DIVISION, x1 != x2 && slope == x1 + x2);

    let balance = example.private("balance", 9);
    let amount = example.private("amount", 3);
    example.require(&COMPARISON, amount.fits(16) && (balance - amount).fits(16));
    example.result("remaining", balance - amount, &COMPARISON);

    let number = example.private("number", 1234);
    example.require(&REMAINDER, number.fits(16));
    example.result("digit", i128::from(number.low() % 10).into(), &REMAINDER);

    let secret = example.private("secret", 6);
    example.result(
        "parity",
        Element::from(i128::from(secret.low() % 2)),
        &ALIAS,
    );
}

const ASSIGNED: Rule = Rule {
    formula: "`power` must be x^5.",
    danger: "Otherwise the prover can claim any power.",
    honest: &[
        ("x is 0.", &[("x", 0)]),
        ("x is the largest number.", &[("x", -1)]),
    ],
    attacks: &[],
    question: "Which value is computed, but not constrained?",
    idea: "Each of the three multiplications needs a constraint.",
    code: Code {
        circom: ("audit/circom/circuit.circom", "template FifthPower("),
        rust: ("audit/rust/src/main.rs", "fn fifth_power("),
    },
};

const SELECTOR: Rule = Rule {
    formula: "`bit` must be 0 or 1. `left` and `right` are `node` and `sibling`, swapped if the bit is 1.",
    danger: "Otherwise an attacker can reach the root of a Merkle tree from any leaf.",
    honest: &[
        ("The bit is 0.", &[("bit", 0)]),
        (
            "The node and its sibling are equal.",
            &[("node", 4), ("sibling", 4)],
        ),
    ],
    attacks: &[
        ("Eve uses 19 as the bit.", &[("bit", 19)]),
        ("Eve uses -1 as the bit.", &[("bit", -1)]),
    ],
    question: "Which values of `bit` do the constraints allow?",
    idea: "Require that `bit * (bit - 1)` is 0.",
    code: Code {
        circom: ("audit/circom/circuit.circom", "template Order("),
        rust: ("audit/rust/src/main.rs", "fn order("),
    },
};

const DIVISION: Rule = Rule {
    formula: "x1 and x2 must differ, and `slope` must be (x2^2 - x1^2) / (x2 - x1).",
    danger: "Otherwise the prover can claim any slope.",
    honest: &[
        ("The slope is 0.", &[("x1", -5)]),
        ("x1 is 0.", &[("x1", 0)]),
    ],
    attacks: &[
        (
            "Eve uses the same point twice, and claims the slope 666.",
            &[("x2", 2), ("slope", 666)],
        ),
        ("Eve uses the point 0 twice.", &[("x1", 0), ("x2", 0)]),
    ],
    question: "A division is checked by a multiplication. What does it check if the divisor is 0?",
    idea: "Only 0 has no inverse. Let the prover compute the inverse of the divisor, and require that their product is 1.",
    code: Code {
        circom: ("audit/circom/circuit.circom", "template Slope("),
        rust: ("audit/rust/src/main.rs", "fn slope("),
    },
};

const COMPARISON: Rule = Rule {
    formula: "`remaining` must be `balance - amount`. Both `amount` and `remaining` can be 0 to 2^16 - 1.",
    danger: "Otherwise a payment can increase the balance.",
    honest: &[
        ("Ben pays all that he has.", &[("amount", 9)]),
        (
            "Cleo has the largest balance, and pays 0.",
            &[("balance", 65_535), ("amount", 0)],
        ),
        (
            "Dan pays the largest amount.",
            &[("balance", 65_535), ("amount", 65_535)],
        ),
    ],
    attacks: &[
        ("Eve pays -1000 coins.", &[("amount", -1000)]),
        ("Eve has 9 coins, and pays 10.", &[("amount", 10)]),
        (
            "Eve pays 2^16 coins.",
            &[("balance", 65_540), ("amount", 65_536)],
        ),
        (
            "Eve keeps 2^16 coins.",
            &[("balance", 65_536), ("amount", 0)],
        ),
    ],
    question: "This circuit has two faults. Can you pay all that you have? Can you pay less than nothing?",
    idea: "Split exactly `remaining` into 16 bits, and the amount too.",
    code: Code {
        circom: ("audit/circom/circuit.circom", "template Payment("),
        rust: ("audit/rust/src/main.rs", "fn payment("),
    },
};

const REMAINDER: Rule = Rule {
    formula: "`number` must be below 2^16, and `digit` must be its last decimal digit.",
    danger: "Otherwise the prover can claim any digit.",
    honest: &[
        ("The number is 0.", &[("number", 0)]),
        ("The last digit is 9.", &[("number", 65_529)]),
        ("The number is the largest one.", &[("number", 65_535)]),
    ],
    attacks: &[
        ("Eve claims that 1234 ends in 0.", &[("digit", 0)]),
        ("Eve claims that 1234 ends in 1.", &[("digit", 1)]),
        ("Eve claims that 1234 ends in 2.", &[("digit", 2)]),
        ("Eve claims that 1234 ends in 3.", &[("digit", 3)]),
        (
            "Eve claims that 1230 ends in 10.",
            &[("number", 1230), ("digit", 10)],
        ),
        ("Eve claims that 1234 ends in 14.", &[("digit", 14)]),
        ("Eve claims that 1234 ends in -6.", &[("digit", -6)]),
        ("Eve's number is 2^16.", &[("number", 65_536)]),
    ],
    question: "In the field, every number is divisible by 10. What makes the quotient an ordinary integer?",
    idea: "Limit the quotient to 16 bits. Then `10 * quotient + digit` cannot wrap around the prime.",
    code: Code {
        circom: ("audit/circom/circuit.circom", "template LastDigit("),
        rust: ("audit/rust/src/main.rs", "fn last_digit("),
    },
};

const ALIAS: Rule = Rule {
    formula: "`parity` must be the lowest bit of `secret`, which is a number from 0 to r - 1.",
    danger: "Otherwise the prover can use the bits of secret + r, and claim the other parity.",
    honest: &[
        ("The secret is 0.", &[("secret", 0)]),
        ("The secret is r - 1.", &[("secret", -1)]),
        ("The secret is r - 2.", &[("secret", -2)]),
    ],
    attacks: &[
        ("Eve claims that 0 is odd.", &[("secret", 0), ("parity", 1)]),
        (
            "Eve claims that 7 is even.",
            &[("secret", 7), ("parity", 0)],
        ),
        (
            "Eve claims that 2^100 is odd.",
            &[("secret", 1 << 100), ("parity", 1)],
        ),
    ],
    question: "254 bits can hold numbers that are larger than r. How do you compare two lists of bits by hand?",
    idea: "Compare the bits with those of r - 1, from the highest one. While all bits so far are equal, your bit must be 0 where r - 1 has a 0. In arkworks, `to_bits_le` does this.",
    code: Code {
        circom: ("audit/circom/circuit.circom", "template Parity("),
        rust: ("audit/rust/src/main.rs", "fn parity("),
    },
};
