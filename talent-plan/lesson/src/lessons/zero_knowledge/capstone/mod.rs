//! The capstone: an operator and a contract around the learner's circuit of the lesson `rollup`.

mod contract;
mod model;
mod operator;

use std::path::{Path, PathBuf};

use crate::{Hint, Lesson, Rule, Stage, StageResult, Stop, Trial, portfolio};

pub(super) const LESSON: Lesson = Lesson {
    name: "capstone",
    title: "Capstone: a rollup with a recursive proof",
    page: "zk-capstone.md",
    series: "capstone",
    stages: &[
        Stage {
            name: "root",
            title: "one root stands for all accounts",
            run: operator::root,
        },
        Stage {
            name: "transfer",
            title: "transfers, also of 0 coins and to oneself",
            run: operator::transfer,
        },
        Stage {
            name: "refuse",
            title: "theft, replay and overflow change nothing",
            run: operator::refuse,
        },
        Stage {
            name: "batch",
            title: "batches lose no transfer, and keep the order",
            run: operator::batch,
        },
        Stage {
            name: "circuit",
            title: "the circuit accepts the operator's batches",
            run: operator::circuit,
        },
        Stage {
            name: "settle",
            title: "the contract settles and publishes batches",
            run: contract::settle,
        },
        Stage {
            name: "forgery",
            title: "a forged proof or a changed batch is refused",
            run: contract::forgery,
        },
        Stage {
            name: "chain",
            title: "a replay or a broken chain of roots is refused",
            run: contract::chain,
        },
    ],
};

/// The public inputs of one transfer, in the order of the contract.
const PUBLIC_INPUTS: [&str; 5] = ["old_root", "new_root", "sender", "receiver", "amount"];

const ROOT: Rule = Rule {
    why: "a leaf is hash(owner, hash(balance, nonce)), and the root is hash(hash(leaf 0, leaf 1), hash(leaf 2, leaf 3)).",
    hint: Hint {
        question: "In which order does your circuit hash the three values of an account?",
        idea: "Convert the balance and the nonce with `Fr::from`, and hash them. Then hash the owner with this result. The owner is already a hash.",
        solution: ("capstone/rust/src/operator.rs", "fn leaf("),
    },
};

const TRANSFER: Rule = Rule {
    why: "a valid transfer takes the amount from the sender, adds 1 to its nonce, and then gives the amount to the receiver. So the root always changes.",
    hint: Hint {
        question: "What changes if the amount is 0? Which balance does the credit see if an account pays to itself?",
        idea: "Store the sender's new account and leaf before you read the receiver. Then neither case needs its own code.",
        solution: ("capstone/rust/src/operator.rs", "fn submit("),
    },
};

const REFUSE: Rule = Rule {
    why: "an invalid transfer must be refused, and must leave all accounts as they were.",
    hint: Hint {
        question: "Which of the five checks applies here? What have you already changed when it fails?",
        idea: "Execute the transfer on a copy of the accounts. Keep the copy only after the last check.",
        solution: ("capstone/rust/src/operator.rs", "fn submit("),
    },
};

const BATCH: Rule = Rule {
    why: "a batch has the two oldest accepted transfers that were in no batch before. A single transfer keeps waiting. The root stays.",
    hint: Hint {
        question: "What remains in your queue after a call with one waiting transfer, or with three?",
        idea: "Append only accepted transfers to a queue. Check its length before you remove anything from its front.",
        solution: ("capstone/rust/src/operator.rs", "fn next_batch("),
    },
};

const INPUT: Rule = Rule {
    why: "the inputs come in the order of the transfers. Each has the sender before the debit, and the receiver between the debit and the credit.",
    hint: Hint {
        question: "A transfer passes through three trees. From which of them did you take this value?",
        idea: "Build the input in `submit`. Open the sender, store the debit, open the receiver, and store the credit.",
        solution: ("capstone/rust/src/operator.rs", "fn submit("),
    },
};

const CIRCUIT: Rule = Rule {
    why: "your circuit in the directory `rollup` must accept each valid transfer. Its public inputs must have the contract's order, because a verifier knows no names.",
    hint: Hint {
        question: "In which order does your circuit declare its inputs? Does it still pass `lesson --lesson rollup`?",
        idea: "Declare `old_root`, `new_root`, `sender`, `receiver` and `amount` in this order. Do not limit the nonces.",
        solution: ("rollup/rust/src/main.rs", "fn transfer("),
    },
};

const SETTLE: Rule = Rule {
    why: "any account can settle a proved batch. The contract stores its last root, and emits `Transferred` for each transfer, in order.",
    hint: Hint {
        question: "Which root must the next batch begin with? Which ten numbers does the verifier get?",
        idea: "For each transfer, store its new root, and emit its event. The verifier gets the five fields of the first transfer, and then those of the second.",
        solution: ("capstone/rust/Rollup.sol", "function settle("),
    },
};

const FORGERY: Rule = Rule {
    why: "the verifier must check the proof for exactly the ten numbers of the batch. Otherwise the caller can choose the root, or publish false transfers.",
    hint: Hint {
        question: "Can a call reach the end of `settle` although the verifier has not accepted its numbers?",
        idea: "Copy the fields into a `new uint256[](10)`, and always call `verifier.verify`. If it reverts, your function reverts too.",
        solution: ("capstone/rust/Rollup.sol", "function settle("),
    },
};

const CHAIN: Rule = Rule {
    why: "each transfer must begin at the root that the one before it has left. The aggregate does not show this: a transfer between invented accounts has a valid proof too.",
    hint: Hint {
        question: "With what do you compare the old root of the first transfer, and that of the second?",
        idea: "In the loop, require that `oldRoot` equals `root`. Then set `root` to `newRoot`.",
        solution: ("capstone/rust/Rollup.sol", "function settle("),
    },
};

/// Returns the directory of `series` in the portfolio that contains the learner's operator.
fn directory_of(trial: &Trial, series: &str) -> StageResult<PathBuf> {
    let command = trial.program.command();
    let mut directories = Path::new(command.get_program()).ancestors();
    match directories.find(|directory| directory.join(portfolio::FILE).is_file()) {
        Some(top) => Ok(top.join(series)),
        None => Err(Stop::CannotTest(
            "your operator is outside of your repository; use `build` and `program` of the starter's lesson.toml".into(),
        )),
    }
}
