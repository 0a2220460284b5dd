//! One transfer between the four accounts of a rollup.

use constraints::{Element, poseidon};

use super::membership::root;
use super::stages::{audit, enforces, inputs};
use super::statement::{Code, Example, Kind, Rule, Statement, large};
use crate::{Lesson, Stage};

pub(super) const LESSON: Lesson = Lesson {
    name: "rollup",
    title: "Zero knowledge: a rollup",
    page: "zk-rollup.md",
    series: "rollup",
    stages: &[
        Stage {
            name: "inputs",
            title: "public and private inputs",
            run: |trial| inputs(trial, STATEMENT),
        },
        Stage {
            name: "owner",
            title: "only the owner can send money",
            run: |trial| enforces(trial, STATEMENT, &[&OWNER]),
        },
        Stage {
            name: "transfer",
            title: "the new root has both changes, and the nonce",
            run: |trial| enforces(trial, STATEMENT, &[&RECEIVER, &NEW_ROOT]),
        },
        Stage {
            name: "overdraft",
            title: "the sender pays at most its balance",
            run: |trial| enforces(trial, STATEMENT, &[&AMOUNT, &OVERDRAFT]),
        },
        Stage {
            name: "overflow",
            title: "the receiver's balance has 32 bits",
            run: |trial| enforces(trial, STATEMENT, &[&OVERFLOW]),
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
    let secrets: [Element; 4] = std::array::from_fn(|index| {
        example.value(Kind::Fact, &format!("secret {index}"), large(index))
    });
    let mut accounts: [Account; 4] = std::array::from_fn(|index| Account {
        owner: poseidon(&[secrets[index]]),
        balance: example.value(
            Kind::Fact,
            &format!("balance {index}"),
            [50, 9, 4, 7][index],
        ),
        nonce: example.value(Kind::Fact, &format!("nonce {index}"), [0, 5, 8, 1][index]),
    });
    let amount = example.public("amount", 3);
    example.require(&AMOUNT, amount.fits(32));

    let (index, root_with) = declare_path(example, "sender", 1, &accounts, &OWNER);
    let old_root = example.value(Kind::Result, "old_root", root_of(&accounts));
    let mut sender = Account {
        owner: poseidon(&[example.private("secret", secrets[index])]),
        balance: example.private("sender_balance", accounts[index].balance),
        nonce: example.private("sender_nonce", accounts[index].nonce),
    };
    example.require(&OWNER, root_with(sender) == old_root);
    sender.balance = sender.balance - amount;
    sender.nonce = sender.nonce + Element::ONE;
    example.require(&OVERDRAFT, sender.balance.fits(32));
    let middle_root = root_with(sender);
    accounts[index] = sender;

    // An attacker may hash the new leaf with the same siblings, but with other bits.
    let flipped = example
        .value(Kind::Fact, "flipped bits of the debit", 0)
        .low();
    if flipped & 1 != 0 {
        accounts.swap(index, index ^ 1);
    }
    if flipped & 2 != 0 {
        accounts.rotate_left(2);
    }

    // The receiver's path belongs to the tree after the debit, so an account can pay to itself.
    let (index, root_with) = declare_path(example, "receiver", 2, &accounts, &RECEIVER);
    let mut receiver = Account {
        owner: example.private("receiver_owner", accounts[index].owner),
        balance: example.private("receiver_balance", accounts[index].balance),
        nonce: example.private("receiver_nonce", accounts[index].nonce),
    };
    example.require(&RECEIVER, root_with(receiver) == middle_root);
    receiver.balance = receiver.balance + amount;
    example.require(&OVERFLOW, receiver.balance.fits(32));
    example.result("new_root", root_with(receiver), &NEW_ROOT);
}

#[derive(Clone, Copy)]
pub(super) struct Account {
    pub(super) owner: Element,
    pub(super) balance: Element,
    pub(super) nonce: Element,
}

impl Account {
    fn leaf(self) -> Element {
        poseidon(&[self.owner, poseidon(&[self.balance, self.nonce])])
    }
}

pub(super) fn root_of(accounts: &[Account; 4]) -> Element {
    let leaves = accounts.map(Account::leaf);
    poseidon(&[poseidon(&leaves[..2]), poseidon(&leaves[2..])])
}

/// Declares the number and the siblings of an account. Returns its index in `accounts`, and a
/// function that computes the root for each content of this account.
fn declare_path(
    example: &mut Example,
    name: &str,
    default: i128,
    accounts: &[Account; 4],
    rule: &'static Rule,
) -> (usize, impl Fn(Account) -> Element + use<>) {
    let number = example.public(name, default);
    example.require(rule, number.fits(2));

    // An attacker may supply the data of another account.
    let source = example.value(Kind::Fact, &format!("source of {name}"), number);
    let index = source.low() as usize % 4;
    let leaves = accounts.map(Account::leaf);
    let other_pair = if index < 2 {
        &leaves[2..]
    } else {
        &leaves[..2]
    };
    let siblings = [leaves[index ^ 1], poseidon(other_pair)];
    let siblings = example.private_array(&format!("{name}_siblings"), siblings);
    let bits = [0, 1].map(|level| Element::from(i128::from(number.low() >> level & 1)));
    (index, move |account| root(account.leaf(), &siblings, &bits))
}

const MAIN: Code = Code {
    circom: ("rollup/circom/circuit.circom", "template Transfer("),
    rust: ("rollup/rust/src/main.rs", "fn transfer("),
};

const UPDATE: Code = Code {
    circom: ("rollup/circom/circuit.circom", "template Update("),
    rust: ("rollup/rust/src/main.rs", "fn update("),
};

const OWNER: Rule = Rule {
    formula: "the leaf Poseidon(Poseidon(secret), Poseidon(sender_balance, sender_nonce)) must be at position `sender` below `old_root`.",
    danger: "Otherwise an attacker can spend the money of another account, or money that does not exist.",
    honest: &[(
        "Account 2 pays to account 0.",
        &[("sender", 2), ("receiver", 0)],
    )],
    attacks: &[
        (
            "Eve sends from account 1, but does not know its secret.",
            &[("secret", 666)],
        ),
        (
            "Eve claims that the sender has 1000 coins.",
            &[("sender_balance", 1000)],
        ),
        (
            "Eve claims that the sender's account is empty, and pays nothing.",
            &[("sender_balance", 0), ("amount", 0)],
        ),
        (
            "Eve sends from account 0, with the data of account 1.",
            &[
                ("sender", 0),
                ("source of sender", 1),
                ("flipped bits of the debit", 1),
            ],
        ),
        (
            "Eve sends from account 3, with the data of account 1.",
            &[
                ("sender", 3),
                ("source of sender", 1),
                ("flipped bits of the debit", 2),
            ],
        ),
        ("Eve uses an earlier nonce.", &[("sender_nonce", 4)]),
        (
            "Eve sends from account 5, which does not exist.",
            &[("sender", 5)],
        ),
    ],
    question: "Where do the bits of the path come from, and what shows that the prover owns the account?",
    idea: "Split `sender` into 2 bits. Hash the secret to get the owner, compute the leaf, and compare the root of its path with `old_root`.",
    code: UPDATE,
};

const RECEIVER: Rule = Rule {
    formula: "the receiver's leaf must be at position `receiver` in the tree after the debit.\nThe debit subtracts `amount` from the sender's balance, and adds 1 to its nonce.",
    danger: "Otherwise the prover can replace any account.",
    honest: &[
        (
            "Account 3 pays to itself.",
            &[("sender", 3), ("receiver", 3)],
        ),
        (
            "Account 0 pays to its neighbour.",
            &[("sender", 0), ("receiver", 1)],
        ),
    ],
    attacks: &[
        (
            "Eve claims that the receiver has 1000 coins.",
            &[("receiver_balance", 1000)],
        ),
        (
            "Eve pays to herself, and reads her balance from the old tree again.",
            &[("receiver", 1), ("receiver_balance", 9)],
        ),
        (
            "Eve makes herself the owner of the receiver's account.",
            &[("receiver_owner", 666)],
        ),
        (
            "Eve pays nothing, and takes over the receiver's account.",
            &[("amount", 0), ("receiver_owner", 666)],
        ),
        (
            "Eve claims that the receiver's account is unused.",
            &[
                ("receiver_owner", 0),
                ("receiver_balance", 0),
                ("receiver_nonce", 0),
            ],
        ),
        (
            "Eve's debit swaps the accounts 0 and 1.",
            &[("sender", 0), ("flipped bits of the debit", 1)],
        ),
        (
            "Eve's debit swaps the halves of the tree.",
            &[("sender", 3), ("flipped bits of the debit", 2)],
        ),
        (
            "Eve pays to account 6, which does not exist.",
            &[("receiver", 6)],
        ),
        (
            "Eve pays to account 0, with the data of account 2.",
            &[("receiver", 0), ("source of receiver", 2)],
        ),
        (
            "Eve pays to account 3, with the data of account 2.",
            &[("receiver", 3), ("source of receiver", 2)],
        ),
    ],
    question: "The debit has changed the tree. To which root do the receiver's siblings belong?",
    idea: "Compute a root from the sender's new leaf and its old siblings. The receiver's old leaf must lead to this root.",
    code: MAIN,
};

const NEW_ROOT: Rule = Rule {
    formula: "`new_root` must be the root after the receiver's balance has grown by `amount`. Its nonce stays.",
    danger: "Otherwise the prover can choose all accounts.",
    honest: &[
        ("The amount is 0.", &[("amount", 0)]),
        (
            "Both accounts have made 2^32 payments.",
            &[("nonce 1", MAX + 1), ("nonce 2", MAX + 1)],
        ),
    ],
    attacks: &[],
    question: "Which values do the receiver's old and new leaf share?",
    idea: "Follow the receiver's path again, with the same siblings and bits, but with the new balance.",
    code: UPDATE,
};

const AMOUNT: Rule = Rule {
    formula: "`amount` must be below 2^32.",
    danger: "Otherwise a negative amount takes money from the receiver.",
    honest: &[(
        "The sender pays the largest amount.",
        &[("amount", MAX), ("balance 1", MAX), ("balance 2", 0)],
    )],
    attacks: &[
        ("Eve pays -2 coins.", &[("amount", -2)]),
        ("Eve pays -1 coin.", &[("amount", -1)]),
        (
            "Eve pays -1 coin to herself.",
            &[("amount", -1), ("receiver", 1)],
        ),
    ],
    question: "What happens to both balances if the amount is the prime minus 2?",
    idea: "Split the amount into 32 bits.",
    code: MAIN,
};

const OVERDRAFT: Rule = Rule {
    formula: "`sender_balance - amount` must be below 2^32.",
    danger: "Otherwise the sender can pay more than it has.",
    honest: &[
        ("The sender pays all of its 9 coins.", &[("amount", 9)]),
        (
            "The sender keeps the largest balance.",
            &[("amount", 0), ("balance 1", MAX)],
        ),
    ],
    attacks: &[
        ("Eve has 9 coins, and pays 10.", &[("amount", 10)]),
        (
            "Eve has 9 coins, and pays 10 to herself.",
            &[("amount", 10), ("receiver", 1)],
        ),
    ],
    question: "What is 9 - 10 in the field?",
    idea: "Split the sender's new balance into 32 bits. A negative number does not fit.",
    code: UPDATE,
};

const OVERFLOW: Rule = Rule {
    formula: "`receiver_balance + amount` must be below 2^32.",
    danger: "Otherwise the tree gets a balance that later transfers cannot handle.",
    honest: &[(
        "The receiver reaches the largest balance.",
        &[("balance 2", MAX - 3)],
    )],
    attacks: &[(
        "Eve raises the receiver's balance to 2^32.",
        &[("balance 2", MAX - 2)],
    )],
    question: "The amount and the old balance have 32 bits. How many bits can their sum have?",
    idea: "Split the receiver's new balance into 32 bits.",
    code: UPDATE,
};

/// The largest balance.
const MAX: i128 = (1 << 32) - 1;
