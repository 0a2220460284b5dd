//! The lesson `capstone`: a rollup whose accounts are the values of a committed polynomial.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ff::{Field, PrimeField};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use simulation::Random;

use super::accumulator::Accumulator;
use super::kzg::{Opening, SIZE, Setup};
use super::{Learner, dot, g1, lagrange, number, random_number};
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "capstone",
    title: "Capstone: a rollup with one pairing check",
    page: "zk-capstone.md",
    series: "pairing",
    stages: &[
        Stage {
            name: "accounts",
            title: "one point stands for all accounts",
            run: accounts,
        },
        Stage {
            name: "signature",
            title: "only the owner can send money",
            run: signature,
        },
        Stage {
            name: "execute",
            title: "the rules of a transfer",
            run: execute,
        },
        Stage {
            name: "propose",
            title: "the operator proves the accounts of a batch",
            run: propose,
        },
        Stage {
            name: "submit",
            title: "the verifier advances without a pairing",
            run: submit,
        },
        Stage {
            name: "settle",
            title: "one check for many batches",
            run: settle,
        },
    ],
};

const ACCOUNTS: Rule = Rule {
    why: "the polynomial has the value hash(\"account\", owner, balance, nonce) at the point number + 1.",
    hint: Hint {
        question: "Which of your functions turns values at 1, 2, ... into a polynomial?",
        idea: "Hash each account to its leaf. Then call `qap::interpolate` and `kzg::commit`.",
        solution: ("capstone/rust/src/rollup.rs", "fn polynomial("),
    },
};

const SIGNATURE: Rule = Rule {
    why: "a signature is valid exactly if s G = r + c * owner, with c = hash(\"transfer\", owner, r, sender, receiver, amount, nonce).",
    hint: Hint {
        question: "Does your hash have the six values in the order of the page? Where does the nonce come from?",
        idea: "Take the owner and the nonce from the account, and all other values from the transfer. `sender` and `receiver` are the numbers of the accounts.",
        solution: ("capstone/rust/src/rollup.rs", "fn is_signed("),
    },
};

const EXECUTE: Rule = Rule {
    why: "each transfer needs both accounts and a signature for the current nonce, and leaves both balances between 0 and 2^32 - 1. It adds 1 to the sender's nonce.",
    hint: Hint {
        question: "Does each step see the changes of the step before it, also if the sender is the receiver?",
        idea: "Find accounts by their field `number`. Finish the debit before you read the receiver. Use `checked_sub` and `checked_add`.",
        solution: ("capstone/rust/src/rollup.rs", "fn execute("),
    },
};

const PROPOSE: Rule = Rule {
    why: "a batch has valid transfers, and each sender and receiver once, sorted by number. Accounts and proofs belong to the time before the batch.",
    hint: Hint {
        question: "Which commitment does the verifier have when the batch arrives? Which accounts must it know?",
        idea: "Call `execute` only to check the transfers. Open the polynomial of all old accounts at the point of each sender and receiver.",
        solution: ("capstone/rust/src/rollup.rs", "fn propose("),
    },
};

const SUBMIT: Rule = Rule {
    why: "a batch needs existing accounts in ascending order, one proof for each, and valid transfers. Fold its openings of the old commitment with one call, and add (new leaf - old leaf) * lagrange[number] for each account.",
    hint: Hint {
        question: "The operator chooses the whole batch. Which lengths and numbers does your code trust? Which commitment do the proofs open?",
        idea: "Check the form of the batch, and call `execute`. Build one `Opening` for each account from `state.commitment`, its point, its old leaf and its proof. Fold them into `state.accumulator`.",
        solution: ("capstone/rust/src/rollup.rs", "fn submit("),
    },
};

const SETTLE: Rule = Rule {
    why: "the new commitment counts only if `submit` accepts every batch, and the last accumulator is true.",
    hint: Hint {
        question: "`submit` believes the balances in a batch. Which step checks them?",
        idea: "Begin with the accumulator of zeros, and pass the state from batch to batch. Call `decide` once, at the end.",
        solution: ("capstone/rust/src/rollup.rs", "fn settle("),
    },
};

/// The sender, the receiver and the amount of a transfer.
type Payment = (usize, usize, u32);

/// The payments of four batches, which are valid in this order.
const HISTORY: [&[Payment]; 4] = [
    &[(1, 2, 3)],
    &[(5, 0, 20), (0, 3, 70), (3, 3, 77), (0, 5, 0)],
    &[],
    &[(2, 6, 7), (6, 1, 1)],
];

#[derive(Clone)]
struct Account {
    number: usize,
    secret: Fr,
    /// The public key of `secret`.
    owner: Value,
    balance: u32,
    nonce: u64,
}

impl Account {
    fn json(&self) -> Value {
        json!({"number": self.number, "owner": self.owner, "balance": self.balance, "nonce": self.nonce})
    }

    fn leaf(&self) -> Fr {
        hash(&json!(["account", self.owner, self.balance, self.nonce]))
    }

    /// Returns a transfer with a signature for the owner and the nonce of this account.
    fn sign(&self, (sender, receiver, amount): Payment) -> Value {
        // A Schnorr signature. Its one-time secret k is a hash of the key and the message, so a run
        // is repeatable.
        let k = hash(&json!([
            number(self.secret),
            sender,
            receiver,
            amount,
            self.nonce
        ]));
        let r = g1(k);
        let c = hash(&json!([
            "transfer", self.owner, r, sender, receiver, amount, self.nonce
        ]));
        json!({"sender": sender, "receiver": receiver, "amount": amount, "r": r, "s": number(k + c * self.secret)})
    }
}

/// The operator's copy of all accounts.
#[derive(Clone)]
struct Ledger {
    accounts: Vec<Account>,
}

/// A batch, and the openings that the verifier must derive from it.
struct Batch {
    json: Value,
    openings: Vec<Opening>,
}

impl Ledger {
    fn json(&self) -> Value {
        self.accounts.iter().map(Account::json).collect()
    }

    fn commitment(&self, setup: &Setup) -> Fr {
        let leaves = Vec::from_iter(self.accounts.iter().map(Account::leaf));
        dot(&leaves, &lagrange(leaves.len(), setup.tau))
    }

    /// Signs and applies the payments, even if they break a rule. Returns the transfers.
    fn pay(&mut self, payments: &[Payment]) -> Value {
        let apply = |&payment: &Payment| {
            let (sender, receiver, amount) = payment;
            let transfer = self.accounts[sender].sign(payment);
            self.accounts[sender].nonce += 1;
            self.accounts[sender].balance = self.accounts[sender].balance.wrapping_sub(amount);
            self.accounts[receiver].balance = self.accounts[receiver].balance.wrapping_add(amount);
            transfer
        };
        payments.iter().map(apply).collect()
    }

    /// Like [`Self::pay`], but returns a batch.
    fn batch(&mut self, setup: &Setup, payments: &[Payment]) -> Batch {
        let used = BTreeSet::from_iter(
            payments
                .iter()
                .flat_map(|&(sender, receiver, _)| [sender, receiver]),
        );
        let used = Vec::from_iter(used.into_iter().map(|number| self.accounts[number].clone()));
        let commitment = self.commitment(setup);
        let open = |account: &Account| {
            setup.prove(
                commitment,
                Fr::from(account.number as u64 + 1),
                account.leaf(),
            )
        };
        let openings = Vec::from_iter(used.iter().map(open));

        let json = json!({
            "accounts": Ledger { accounts: used }.json(),
            "proofs": Value::from_iter(openings.iter().map(|opening| g1(opening.proof))),
            "transfers": self.pay(payments),
        });
        Batch { json, openings }
    }
}

/// Returns a setup, its Lagrange points, and the first accounts.
fn genesis() -> (Setup, Value, Ledger) {
    let mut random = Random::new(1);
    let setup = Setup::new(random_number(&mut random));
    let balances: [u32; SIZE] = [50, 9, 4, 7, 0, 1000, 12, u32::MAX - 3];
    let account = |(number, balance)| {
        let secret = random_number(&mut random);
        Account {
            number,
            secret,
            owner: g1(secret),
            balance,
            nonce: 1 + random.below(9),
        }
    };
    let accounts = balances.into_iter().enumerate().map(account).collect();
    let points = lagrange(SIZE, setup.tau).into_iter().map(g1).collect();
    (setup, points, Ledger { accounts })
}

/// Returns the same number as `hash` of the starter.
fn hash(list: &Value) -> Fr {
    Fr::from_be_bytes_mod_order(&Sha256::digest(list.to_string()))
}

fn accounts(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &ACCOUNTS)?;
    let (setup, _, all) = genesis();
    for count in [1, 2, SIZE] {
        let accounts = all.accounts[..count].to_vec();
        let ledger = Ledger { accounts };
        let request =
            json!({"call": "commit_accounts", "setup": setup.json, "accounts": ledger.json()});
        learner.expect(
            "Commit to these accounts.",
            &request,
            g1(ledger.commitment(&setup)),
        )?;
    }
    Ok(None)
}

fn signature(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &SIGNATURE)?;
    let (_, _, ledger) = genesis();
    for sender in &ledger.accounts[..2] {
        let mut expect = |story: &str, transfer: &Value, is_valid: bool| {
            let request =
                json!({"call": "is_signed", "sender": sender.json(), "transfer": transfer});
            learner.expect(story, &request, is_valid)
        };

        let payment = (sender.number, 2, 3);
        let honest = sender.sign(payment);
        expect("The owner has signed.", &honest, true)?;

        for (name, value) in [
            ("sender", json!(5)),
            ("receiver", json!(6)),
            ("amount", json!(4)),
            ("r", g1(Fr::ONE)),
            ("s", json!("0")),
        ] {
            let mut changed = honest.clone();
            changed[name] = value;
            expect(&format!("Eve changes `{name}`."), &changed, false)?;
        }

        let earlier = Account {
            nonce: sender.nonce - 1,
            ..sender.clone()
        };
        expect(
            "Eve repeats an earlier transfer.",
            &earlier.sign(payment),
            false,
        )?;

        let eve = Account {
            secret: Fr::from(666),
            ..sender.clone()
        };
        expect("Eve signs with her own secret.", &eve.sign(payment), false)?;
    }
    Ok(None)
}

fn execute(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &EXECUTE)?;
    let mut expect = |story, accounts: Value, transfers: Value, after: Option<Value>| {
        let request = json!({"call": "execute", "accounts": accounts, "transfers": transfers});
        learner.expect(story, &request, after)
    };
    let (_, _, before) = genesis();
    // The positions in this list are not the numbers of the accounts.
    let part =
        |ledger: &Ledger| Value::from_iter([1, 2, 7].map(|number| ledger.accounts[number].json()));

    for (story, payments, is_valid) in [
        (
            "Account 1 pays 3 coins to account 2.",
            &[(1, 2, 3)][..],
            true,
        ),
        ("Account 1 pays all its coins.", &[(1, 2, 9)], true),
        ("Account 1 pays to itself.", &[(1, 1, 5)], true),
        (
            "Account 2 spends coins that it has just received.",
            &[(1, 2, 3), (2, 1, 7), (1, 2, 0)],
            true,
        ),
        (
            "Account 7 reaches the largest balance.",
            &[(1, 7, 3), (7, 7, 9)],
            true,
        ),
        ("Account 1 has 9 coins, and pays 10.", &[(1, 2, 10)], false),
        (
            "Account 1 has 9 coins, and pays 10 to itself.",
            &[(1, 1, 10)],
            false,
        ),
        (
            "Account 1 has 9 coins, and pays 5 twice.",
            &[(1, 2, 5), (1, 2, 5)],
            false,
        ),
        ("Account 7 would reach 2^32.", &[(1, 7, 4)], false),
        ("The sender is not in the list.", &[(0, 1, 1)], false),
        ("The receiver is not in the list.", &[(1, 0, 1)], false),
    ] {
        let mut after = before.clone();
        let transfers = after.pay(payments);
        expect(
            story,
            part(&before),
            transfers,
            is_valid.then(|| part(&after)),
        )?;
    }

    let transfer = before.accounts[1].sign((1, 2, 3));
    expect(
        "Eve sends one transfer twice.",
        part(&before),
        json!([transfer, transfer]),
        None,
    )?;

    let stolen = before.accounts[2].sign((1, 2, 3));
    expect(
        "The receiver has signed.",
        part(&before),
        json!([stolen]),
        None,
    )?;
    Ok(None)
}

fn propose(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &PROPOSE)?;
    let (setup, _, mut ledger) = genesis();
    let mut expect = |story, payments, is_valid: bool| {
        let before = ledger.json();
        let batch = ledger.batch(&setup, payments).json;
        let request = json!({"call": "propose", "setup": setup.json, "accounts": before, "transfers": batch["transfers"]});
        learner.expect(story, &request, is_valid.then_some(batch))
    };

    for payments in HISTORY {
        expect("The transfers are valid.", payments, true)?;
    }
    expect("Account 4 has no coins, and pays 1.", &[(4, 0, 1)], false)?;
    Ok(None)
}

fn submit(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &SUBMIT)?;
    let (setup, points, mut ledger) = genesis();
    let state = |ledger: &Ledger, accumulator: Accumulator| json!({"commitment": g1(ledger.commitment(&setup)), "accumulator": accumulator.json()});
    let request = |state: &Value, batch: &Value| json!({"call": "submit", "lagrange": points, "state": state, "batch": batch});

    let mut accumulator = Accumulator::default();
    for payments in HISTORY {
        let before = state(&ledger, accumulator);
        let batch = ledger.batch(&setup, payments);
        accumulator = accumulator.fold(&mut learner, &batch.openings)?;
        learner.expect(
            "The batch is valid.",
            &request(&before, &batch.json),
            state(&ledger, accumulator),
        )?;
    }

    let before = state(&ledger, accumulator);
    let honest = ledger.clone().batch(&setup, &[(0, 1, 0)]).json;
    // Returns the honest batch, in which the lists `names` have only the items at these indexes.
    let with = |names: &[&str], order: &[usize]| {
        let mut batch = honest.clone();
        for name in names {
            batch[name] = order
                .iter()
                .map(|index| honest[name][index].clone())
                .collect();
        }
        batch
    };
    let mut outside = with(&["accounts", "proofs"], &[0, 1, 1]);
    outside["accounts"][2]["number"] = json!(SIZE);

    for (story, batch) in [
        ("Eve leaves out the last proof.", with(&["proofs"], &[0])),
        (
            "Eve sends more proofs than accounts.",
            with(&["proofs"], &[0, 1, 1]),
        ),
        (
            "Eve lists an account twice.",
            with(&["accounts", "proofs"], &[0, 1, 1]),
        ),
        (
            "The accounts are not sorted.",
            with(&["accounts", "proofs"], &[1, 0]),
        ),
        (
            "Eve leaves out the receiver.",
            with(&["accounts", "proofs"], &[0]),
        ),
        ("Eve lists account 8, which does not exist.", outside),
        (
            "Account 4 has no coins, and pays 1.",
            ledger.batch(&setup, &[(4, 0, 1)]).json,
        ),
    ] {
        learner.expect(story, &request(&before, &batch), Value::Null)?;
    }
    Ok(None)
}

fn settle(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &SETTLE)?;
    let (setup, points, first) = genesis();
    let start = g1(first.commitment(&setup));
    let mut expect = |story, batches: &[&Value], after: Option<Value>| {
        let request = json!({"call": "settle", "setup": setup.json, "lagrange": points, "commitment": start, "batches": batches});
        learner.expect(story, &request, after)
    };

    let mut ledger = first.clone();
    let [a, b, c, d] = HISTORY.map(|payments| ledger.batch(&setup, payments).json);
    expect(
        "Four batches are valid.",
        &[&a, &b, &c, &d],
        Some(g1(ledger.commitment(&setup))),
    )?;

    expect("There is no batch.", &[], Some(start.clone()))?;
    expect("Eve repeats a batch.", &[&a, &a], None)?;
    expect("Eve swaps two batches.", &[&b, &a], None)?;
    expect("Eve leaves out a batch.", &[&a, &d], None)?;
    let overdraft = ledger.batch(&setup, &[(4, 0, 1)]).json;
    expect(
        "The last batch has an overdraft.",
        &[&a, &b, &d, &overdraft],
        None,
    )?;

    let mut rich = first.clone();
    let mut stolen = first.clone();
    rich.accounts[4].balance = 100;
    let secret = Fr::from(666);
    stolen.accounts[5].secret = secret;
    stolen.accounts[5].owner = g1(secret);

    for (story, mut forged, payment) in [
        ("Eve invents a balance.", rich, (4, 0, 100)),
        ("Eve claims to own account 5.", stolen, (5, 0, 1)),
    ] {
        let mut lie = forged.batch(&setup, &[payment]).json;
        lie["proofs"] = first.clone().batch(&setup, &[payment]).json["proofs"].take();
        expect(story, &[&lie], None)?;
    }

    // The false proof does not change the commitment, so all later openings are true.
    let mut wrong = a;
    wrong["proofs"][0] = g1(Fr::ONE);
    expect(
        "Only the first of three batches has a false proof.",
        &[&wrong, &b, &d],
        None,
    )?;
    Ok(None)
}
