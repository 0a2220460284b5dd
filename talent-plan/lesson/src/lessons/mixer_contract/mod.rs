//! The mixer's contract. The learner writes it in Solidity, and the stages attack it on anvil.

mod pool;
mod rules;

use std::process::Command;
use std::time::Duration;

use ark_bn254::Fr;
use ark_ff::{BigInteger, PrimeField};
use constraints::{Element, poseidon};
use simulation::Random;

use self::pool::{Pool, RECIPIENT, RELAYER, WITHDRAW, Withdrawal, to_word};
use crate::anvil::Word;
use crate::process::last_lines;
use crate::{
    Failure, Lesson, Process, Rule, Stage, StageResult, Status, Stop, Trial, quote, tools,
};

pub(super) const LESSONS: &[Lesson] = &[Lesson {
    name: "mixer-contract",
    title: "Zero knowledge: the mixer's contract",
    page: "zk-mixer-contract.md",
    series: "mixer-contract",
    stages: &[
        Stage {
            name: "deposit",
            title: "wrong amounts and commitments are rejected",
            run: deposit,
        },
        Stage {
            name: "tree",
            title: "the root is right, and the tree cannot overflow",
            run: tree,
        },
        Stage {
            name: "payment",
            title: "a withdrawal pays exactly one deposit",
            run: payment,
        },
        Stage {
            name: "proof",
            title: "an invalid proof is rejected",
            run: proof,
        },
        Stage {
            name: "root",
            title: "a foreign root is rejected, an old one is not",
            run: root,
        },
        Stage {
            name: "nullifier",
            title: "a repeated nullifier hash is rejected",
            run: nullifier,
        },
        Stage {
            name: "field",
            title: "a nullifier hash plus the modulus is rejected",
            run: field,
        },
        Stage {
            name: "context",
            title: "a changed recipient, relayer or fee is rejected",
            run: context,
        },
        Stage {
            name: "failed-payment",
            title: "a failed payment does not spend the note",
            run: failed_payment,
        },
        Stage {
            name: "reentrancy",
            title: "a receiver that calls again is paid once",
            run: reentrancy,
        },
        Stage {
            name: "history",
            title: "random deposits, withdrawals and attacks",
            run: history,
        },
        Stage {
            name: "real-proof",
            title: "a real proof of your circuit is paid once",
            run: real_proof,
        },
    ],
}];

/// The value of a deposit in most stages, in wei.
const AMOUNT: u64 = 1000;
const EVE: &str = "0x3333333333333333333333333333333333333333";
const NO_ADDRESS: &str = "0x0000000000000000000000000000000000000000";
/// The time for the demo, which may have to build the circuit.
const DEMO_TIME_LIMIT: Duration = Duration::from_secs(1800);

fn deposit(trial: &Trial) -> StageResult {
    let mut pool = Pool::start(trial, AMOUNT, 3)?;
    pool.fill(3)?;

    let new = pool.new_number();
    for value in [0, AMOUNT - 1, AMOUNT + 1, 2 * AMOUNT] {
        pool.refuses_deposit(&format!("A user pays {value} wei."), new, value)?;
    }

    for index in 0..3 {
        let event = format!("A user repeats the commitment of deposit {index}.");
        pool.refuses_deposit(&event, pool.leaves[index], AMOUNT)?;
    }

    pool.refuses_deposit("A commitment is R.", Fr::MODULUS, AMOUNT)?;
    pool.refuses_deposit("A commitment is above R.", plus_r(new), AMOUNT)?;
    for commitment in [new, Word::zero(), to_word(-Element::ONE)] {
        pool.accepts_deposit(commitment)?;
    }
    Ok(None)
}

fn tree(trial: &Trial) -> StageResult {
    let mut pool = Pool::start(trial, AMOUNT, 3)?;
    pool.rule = &rules::TREE;

    for next_depth in [1, 4, 20] {
        while pool.leaves.len() < 1 << pool.depth {
            pool.fill(1)?;
            pool.check_root()?;
        }

        let commitment = pool.new_number();
        pool.refuses_deposit("A user deposits into the full tree.", commitment, AMOUNT)?;
        pool.new_mixer(AMOUNT, next_depth)?;
    }

    // The gas suffices only if a deposit does not hash this whole tree.
    for commitment in [5_u64, 6, 0, 7, 8] {
        pool.accepts_deposit(commitment.into())?;
        pool.check_root()?;
    }
    Ok(None)
}

fn payment(trial: &Trial) -> StageResult {
    let mut pool = with_deposits(trial, &rules::PAYMENT)?;
    for fee in [10, 0, 1, AMOUNT] {
        let withdrawal = Withdrawal {
            fee,
            ..pool.withdrawal()
        };
        pool.pays(&format!("A user withdraws with the fee {fee}."), withdrawal)?;
    }

    pool.fill(2)?;
    for fee in [AMOUNT + 1, u64::MAX] {
        let withdrawal = Withdrawal {
            fee,
            ..pool.withdrawal()
        };
        pool.refuses_proved(&format!("Eve withdraws with the fee {fee}."), withdrawal)?;
    }

    let same = Withdrawal {
        relayer: RECIPIENT,
        ..pool.withdrawal()
    };
    pool.pays("The recipient is also the relayer.", same)?;
    let alone = Withdrawal {
        relayer: NO_ADDRESS,
        fee: 0,
        ..pool.withdrawal()
    };
    pool.pays("A user needs no relayer, and passes the address 0.", alone)?;

    for (role, withdrawal) in in_both_roles(&mut pool, NO_ADDRESS) {
        pool.pays(&format!("The {role} has the address 0."), withdrawal)?;
    }
    pool.refuses_deposit(
        "A user deposits, but all leaves are used.",
        Word::one(),
        AMOUNT,
    )?;
    Ok(None)
}

fn proof(trial: &Trial) -> StageResult {
    let mut pool = with_deposits(trial, &rules::PROOF)?;
    for fee in [10, 0, AMOUNT] {
        let invented = Withdrawal {
            fee,
            ..pool.withdrawal()
        };
        pool.refuses(
            &format!("Eve invents a proof, with the fee {fee}."),
            invented,
        )?;
    }

    let ben = pool.withdrawal();
    pool.prove(ben)?;
    let root = pool.root_after(1);
    pool.refuses(
        "Eve changes a point of Ben's proof.",
        Withdrawal { proof: 0, ..ben },
    )?;
    pool.refuses(
        "Eve sends Ben's proof with another root.",
        Withdrawal { root, ..ben },
    )?;
    pool.pays("Ben withdraws.", ben)?;

    let copy = Withdrawal {
        nullifier_hash: pool.new_number(),
        ..ben
    };
    pool.refuses("Eve sends Ben's proof with a new nullifier hash.", copy)?;
    Ok(None)
}

fn root(trial: &Trial) -> StageResult {
    let mut pool = with_deposits(trial, &rules::ROOT)?;
    let empty_root = (0..SMALL_DEPTH).fold(Element::ZERO, |node, _| poseidon(&[node, node]));
    for (name, root) in [
        ("the root of her own tree", pool.new_number()),
        ("the root 0", Word::zero()),
        ("the root of the empty tree", to_word(empty_root)),
        (
            "a root that she has deposited as a commitment",
            pool.leaves[4],
        ),
        ("the current root plus R", plus_r(pool.root_after(6))),
    ] {
        let withdrawal = Withdrawal {
            root,
            ..pool.withdrawal()
        };
        pool.refuses_proved(&format!("Eve has a valid proof for {name}."), withdrawal)?;
    }

    pool.new_mixer(AMOUNT, 6)?;
    pool.fill(40)?;
    for index in [39, 38, 0, 0] {
        let withdrawal = Withdrawal {
            root: pool.root_after(index + 1),
            ..pool.withdrawal()
        };
        pool.pays(
            &format!("A user withdraws with the root after deposit {index}."),
            withdrawal,
        )?;
    }
    Ok(None)
}

fn nullifier(trial: &Trial) -> StageResult {
    let mut pool = with_deposits(trial, &rules::NULLIFIER)?;
    let eve = pool.withdrawal();
    pool.pays("Eve withdraws her note.", eve)?;
    pool.refuses("Eve sends the same call again.", eve)?;

    let ben = pool.withdrawal();
    pool.accepts_deposit(ben.nullifier_hash)?;
    pool.pays(
        "Ben withdraws. Eve's last commitment was his nullifier hash.",
        ben,
    )?;

    for (name, again) in [
        ("proof and sender", Withdrawal { proof: 2, ..eve }),
        (
            "root",
            Withdrawal {
                root: pool.root_after(7),
                ..eve
            },
        ),
        (
            "recipient",
            Withdrawal {
                recipient: EVE,
                ..eve
            },
        ),
        (
            "relayer",
            Withdrawal {
                relayer: EVE,
                ..eve
            },
        ),
        ("fee", Withdrawal { fee: 0, ..eve }),
    ] {
        pool.refuses_proved(
            &format!("Eve proves her note again, with another {name}."),
            again,
        )?;
    }

    for fee in [0, AMOUNT] {
        let withdrawal = Withdrawal {
            fee,
            ..pool.withdrawal()
        };
        pool.pays(
            &format!("Eve withdraws another note, with the fee {fee}."),
            withdrawal,
        )?;
        pool.refuses("Eve sends the same call again.", withdrawal)?;
    }
    Ok(None)
}

fn field(trial: &Trial) -> StageResult {
    let mut pool = with_deposits(trial, &rules::FIELD)?;
    for nullifier_hash in [pool.new_number(), Word::zero(), to_word(-Element::ONE)] {
        let valid = Withdrawal {
            nullifier_hash,
            ..pool.withdrawal()
        };
        pool.pays(
            &format!("Eve withdraws with the nullifier hash {nullifier_hash}."),
            valid,
        )?;
        pool.refuses("Eve sends the same call again.", valid)?;

        let mut alias = valid;
        for _ in 0..4 {
            alias.nullifier_hash = plus_r(alias.nullifier_hash);
            pool.refuses("Eve adds R to it, and sends the same proof.", alias)?;
        }
    }

    let mut unspent = pool.withdrawal();
    unspent.nullifier_hash = plus_r(unspent.nullifier_hash);
    pool.refuses_proved(
        "Eve adds R to the nullifier hash of an unspent note.",
        unspent,
    )?;
    Ok(None)
}

fn context(trial: &Trial) -> StageResult {
    let mut pool = with_deposits(trial, &rules::CONTEXT)?;
    let ben = pool.withdrawal();
    pool.prove(ben)?;

    let copies = [
        (
            "makes herself the recipient",
            Withdrawal {
                recipient: EVE,
                ..ben
            },
        ),
        (
            "makes herself the relayer",
            Withdrawal {
                relayer: EVE,
                ..ben
            },
        ),
        ("raises the fee", Withdrawal { fee: AMOUNT, ..ben }),
        ("removes the fee", Withdrawal { fee: 0, ..ben }),
        (
            "swaps the two addresses",
            Withdrawal {
                recipient: RELAYER,
                relayer: RECIPIENT,
                ..ben
            },
        ),
    ];
    for (change, copy) in copies {
        pool.refuses(&format!("Eve copies Ben's withdrawal, and {change}."), copy)?;
    }
    pool.pays("Ben's own withdrawal arrives.", ben)?;

    let leaves = pool.leaves.clone();
    pool.new_mixer(AMOUNT, 3)?;
    for commitment in leaves {
        pool.accepts_deposit(commitment)?;
    }
    pool.refuses(
        "Eve sends Ben's proof to this second mixer with the same tree.",
        ben,
    )?;

    for chain_id in [31337, 5] {
        pool.tell(&format!("The id of the chain is now {chain_id}."));
        pool.chain.set_id(chain_id)?;
        for (_, copy) in copies {
            pool.check_context(copy, chain_id)?;
        }
    }
    Ok(None)
}

fn failed_payment(trial: &Trial) -> StageResult {
    let mut pool = with_deposits(trial, &rules::FAILED_PAYMENT)?;
    let wallet = pool.deploy("TestWallet", "")?;

    for (role, withdrawal) in in_both_roles(&mut pool, &wallet) {
        pool.prepare(&wallet, "close()", "")?;
        pool.refuses_proved(
            &format!("The {role} is a contract that refuses the payment."),
            withdrawal,
        )?;

        pool.prepare(&wallet, "open()", "")?;
        pool.pays("It accepts payments now, and Ben tries again.", withdrawal)?;
    }
    Ok(None)
}

fn reentrancy(trial: &Trial) -> StageResult {
    let mut pool = with_deposits(trial, &rules::REENTRANCY)?;
    let attacker = pool.deploy("TestAttacker", "")?;

    for (role, withdrawal) in in_both_roles(&mut pool, &attacker) {
        pool.prepare(&attacker, WITHDRAW, &withdrawal.arguments())?;
        let event = format!("The {role} is Eve's contract. When it is paid, it repeats the call.");
        pool.pays(&event, withdrawal)?;
    }
    Ok(None)
}

/// Mixes the steps of the other stages, with sums that do not fit in 64 bits.
fn history(trial: &Trial) -> StageResult {
    let mut random = Random::new(1);
    let amount = u64::MAX - 1;
    let mut pool = Pool::start(trial, amount, 6)?;
    let mut spent = Vec::new();

    for _ in 0..60 {
        // The mixer keeps a deposit, so that no attack fails for lack of money.
        if pool.leaves.len() < spent.len() + 2 || random.chance(300) {
            pool.rule = &rules::TREE;
            pool.fill(1)?;
            pool.check_root()?;
            continue;
        }

        let mut withdrawal = Withdrawal {
            proof: random.between(1, 2),
            root: pool.root_after(1 + random.below(pool.leaves.len() as u64) as usize),
            fee: random.below(amount),
            ..pool.withdrawal()
        };
        pool.rule = &rules::PROOF;
        pool.refuses("Eve invents a proof.", withdrawal)?;

        pool.rule = &rules::PAYMENT;
        pool.pays(
            &format!("A user withdraws with the fee {}.", withdrawal.fee),
            withdrawal,
        )?;
        spent.push(withdrawal.nullifier_hash);

        pool.rule = &rules::NULLIFIER;
        withdrawal.nullifier_hash = random.pick(&spent).expect("a note is spent");
        pool.refuses_proved("Eve proves a spent note again.", withdrawal)?;
    }
    Ok(None)
}

/// Runs the demo of the starter, which checks its own results.
fn real_proof(trial: &Trial) -> StageResult {
    if tools::find("zk-prove").is_none() {
        return Err(Stop::NotInstalled(tools::missing("zk-prove")));
    }

    let demo = pool::project(trial).join("demo.sh");
    let mut shell = trial.program.with_environment(Command::new("bash"));
    shell.env("PATH", tools::search_path());
    let output = Process::run(shell.arg(&demo), DEMO_TIME_LIMIT)?;
    if output.status == Status::Code(0) {
        return Ok(None);
    }

    Err(Stop::from(Failure {
        timeline: output.stdout.lines().map(String::from).collect(),
        commands: vec![format!("bash {}", quote(&demo.to_string_lossy()))],
        expected: "the mixer pays Ben exactly once".into(),
        got: format!("{}{}", output.status, last_lines(&output.stderr, 6, "")),
        why: rules::REAL_PROOF.why.into(),
        hint: rules::REAL_PROOF.hint,
    }))
}

/// The depth of the tree in [`with_deposits`].
const SMALL_DEPTH: u32 = 3;

/// Returns a mixer with six deposits and two free leaves, for a test of `rule`.
fn with_deposits(trial: &Trial, rule: &'static Rule) -> StageResult<Pool> {
    let mut pool = Pool::start(trial, AMOUNT, SMALL_DEPTH)?;
    pool.fill(6)?;
    pool.rule = rule;
    Ok(pool)
}

/// Returns two withdrawals that pay `contract`, each with the name of its role.
fn in_both_roles<'a>(pool: &mut Pool, contract: &'a str) -> [(&'static str, Withdrawal<'a>); 2] {
    let as_recipient = Withdrawal {
        recipient: contract,
        ..pool.withdrawal()
    };
    let as_relayer = Withdrawal {
        relayer: contract,
        ..pool.withdrawal()
    };
    [("recipient", as_recipient), ("relayer", as_relayer)]
}

fn plus_r(mut number: Word) -> Word {
    number.add_with_carry(&Fr::MODULUS);
    number
}
