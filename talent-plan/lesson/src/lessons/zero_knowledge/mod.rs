//! The lessons on zero knowledge. The learner's program is a compiled circuit, and the stages
//! attack it.

mod circuit;
mod examples;
mod field;
mod forge;
mod stages;

use self::stages::{Rule, audit, bound, computed, inputs, positions};
use crate::{Hint, Lesson, Stage};

pub(super) const LESSONS: &[Lesson] = &[
    Lesson {
        name: "password",
        title: "Zero knowledge 2: log in without sending the password",
        page: "zk-password.md",
        series: "circuit",
        stages: &[
            Stage {
                name: "inputs",
                title: "public and private inputs",
                run: |trial| inputs(trial, "password", LOGIN_INPUTS),
            },
            Stage {
                name: "commitment",
                title: "a wrong password is refused",
                run: |trial| computed(trial, "password", &COMMITMENT),
            },
            Stage {
                name: "context",
                title: "a proof is valid for one login",
                run: |trial| bound(trial, "password", &CONTEXT),
            },
            Stage {
                name: "audit",
                title: "a forged witness is refused",
                run: |trial| audit(trial, "password", LOGIN_AUDIT),
            },
        ],
    },
    Lesson {
        name: "membership",
        title: "Zero knowledge 3: anonymous membership",
        page: "zk-merkle.md",
        series: "circuit",
        stages: &[
            Stage {
                name: "inputs",
                title: "public and private inputs",
                run: |trial| inputs(trial, "membership", MEMBERSHIP_INPUTS),
            },
            Stage {
                name: "path",
                title: "only members have a path to the root",
                run: |trial| computed(trial, "membership", &PATH),
            },
            Stage {
                name: "bits",
                title: "each position bit is 0 or 1",
                run: |trial| positions(trial, "membership", &BITS),
            },
            Stage {
                name: "nullifier",
                title: "a member has one nullifier in each scope",
                run: |trial| computed(trial, "membership", &NULLIFIER),
            },
            Stage {
                name: "message",
                title: "a proof is valid for one message",
                run: |trial| bound(trial, "membership", &MESSAGE),
            },
            Stage {
                name: "audit",
                title: "a forged witness is refused",
                run: |trial| audit(trial, "membership", MEMBERSHIP_AUDIT),
            },
        ],
    },
    Lesson {
        name: "mixer",
        title: "Zero knowledge 4: a mixer",
        page: "zk-mixer.md",
        series: "circuit",
        stages: &[
            Stage {
                name: "inputs",
                title: "public and private inputs",
                run: |trial| inputs(trial, "mixer", MIXER_INPUTS),
            },
            Stage {
                name: "deposit",
                title: "only a deposited note can be withdrawn",
                run: |trial| {
                    computed(trial, "mixer", &DEPOSIT)?;
                    positions(trial, "mixer", &BITS)
                },
            },
            Stage {
                name: "nullifier",
                title: "a note has one nullifier hash",
                run: |trial| computed(trial, "mixer", &NULLIFIER_HASH),
            },
            Stage {
                name: "recipient",
                title: "a proof is valid for one recipient",
                run: |trial| bound(trial, "mixer", &RECIPIENT),
            },
            Stage {
                name: "audit",
                title: "a forged witness is refused",
                run: |trial| audit(trial, "mixer", MIXER_AUDIT),
            },
        ],
    },
];

const LOGIN_INPUTS: Hint = Hint {
    question: "Which values does the verifier know, and which values must stay secret?",
    idea: "Declare each input with `signal input NAME;`. List the public ones in the line `component main {public [...]}`. Do not declare an output.",
    solution: ("password/circom/circuit.circom", "template Login"),
};

const COMMITMENT: Rule = Rule {
    input: "commitment",
    formula: "`commitment` must be Poseidon(password, key).",
    attack: "Otherwise an attacker can log in without the password and the key.",
    hint: Hint {
        question: "Which line of your circuit fails if the password is wrong?",
        idea: "Compute `signal hash <== Poseidon(2)([password, key]);`, and require with `===` that the hash is equal to the commitment.",
        solution: ("password/circom/circuit.circom", "template Login"),
    },
};

const CONTEXT: Rule = Rule {
    input: "context",
    formula: "`context` can be any number.",
    attack: "With such a key, an attacker can use a copied proof for another login.",
    hint: Hint {
        question: "The circuit does not need to know what the context means. What is the cheapest constraint that contains it, and allows every value?",
        idea: "Assign `context * context` to a new signal with `<==`.",
        solution: ("password/circom/circuit.circom", "template Login"),
    },
};

const LOGIN_AUDIT: Hint = Hint {
    question: "Which of your lines compute or check a value, but do not create a constraint?",
    idea: "`<--` and `assert` affect only the program that computes the witness. Use `<==` and `===`, and remove signals that you do not need.",
    solution: ("password/circom/circuit.circom", "template Login"),
};

const MEMBERSHIP_INPUTS: Hint = Hint {
    question: "Which values does the verifier know, and which values must stay secret?",
    idea: "Replace circuit.circom by the template on the page of the lesson. The secret and the path are private, because they show who the member is.",
    solution: ("membership/circom/circuit.circom", "template Membership"),
};

const PATH: Rule = Rule {
    input: "root",
    formula: "the leaf is Poseidon(secret), and each parent is Poseidon(left, right).\nA node is the left child if its bit is 0. The last parent must be `root`.",
    attack: "Otherwise a person who is not a member can send messages.",
    hint: Hint {
        question: "A circuit has no `if` for signals. Which formula gives `node` if the bit is 0, and `sibling` if it is 1?",
        idea: "The left child is `node + bit * (sibling - node)`. The right child is the sum of both, minus the left child. Hash them at each level, beginning with level 0, and compare the last hash with the root.",
        solution: ("membership/circom/merkle.circom", "template Parent"),
    },
};

const BITS: Rule = Rule {
    input: "root",
    formula: "each element of `bits` must be 0 or 1.",
    attack: "Otherwise an attacker can reach the root from a leaf that is not in the tree.",
    hint: Hint {
        question: "A signal can be any number. Which equation holds only for 0 and 1?",
        idea: "Require `bit * (bit - 1) === 0` at every level.",
        solution: ("membership/circom/merkle.circom", "template Parent"),
    },
};

const NULLIFIER: Rule = Rule {
    input: "nullifier",
    formula: "`nullifier` must be Poseidon(secret, scope).",
    attack: "Otherwise a member can send any number of messages in one scope.",
    hint: Hint {
        question: "The verifier refuses a nullifier that it has seen. What stops a member from choosing a new one?",
        idea: "Hash the secret of the leaf and the scope, and require that the result is equal to the nullifier.",
        solution: ("membership/circom/circuit.circom", "template Membership"),
    },
};

const MESSAGE: Rule = Rule {
    input: "message",
    formula: "`message` can be any number.",
    attack: "With such a key, an attacker can attach a copied proof to another message.",
    hint: Hint {
        question: "How did you bind the proof of a login to its context?",
        idea: "Assign `message * message` to a new signal with `<==`.",
        solution: ("membership/circom/circuit.circom", "template Membership"),
    },
};

const MEMBERSHIP_AUDIT: Hint = Hint {
    question: "Which of your lines compute or check a value, but do not create a constraint?",
    idea: "Constraints must lead from the secret to the root and to the nullifier, and limit each bit. Replace `<--` by `<==`, and `assert` by `===`.",
    solution: ("membership/circom/circuit.circom", "template Membership"),
};

const MIXER_INPUTS: Hint = Hint {
    question: "Which values does the verifier know, and which values must stay secret?",
    idea: "Replace circuit.circom by the template on the page of the lesson. The note and the path are private, because they show which deposit is withdrawn.",
    solution: ("mixer/circom/circuit.circom", "template Withdraw"),
};

const DEPOSIT: Rule = Rule {
    input: "root",
    formula: "the leaf is Poseidon(nullifier, secret), and its path must lead to `root`.",
    attack: "Otherwise an attacker can withdraw money without a deposit.",
    hint: Hint {
        question: "What does a user publish with a deposit, and where does the contract store it?",
        idea: "Hash both numbers of the note. Use the result as the leaf of the path from the membership lesson, and compare the last hash with the root.",
        solution: ("mixer/circom/circuit.circom", "template Withdraw"),
    },
};

const NULLIFIER_HASH: Rule = Rule {
    input: "nullifier_hash",
    formula: "`nullifier_hash` must be Poseidon(nullifier).",
    attack: "Otherwise a user can withdraw one note many times, with a new hash each time.",
    hint: Hint {
        question: "The contract refuses a nullifier hash that it has stored. What stops a user from sending another one for the same note?",
        idea: "Hash the same `nullifier` that is in the leaf, and require that the result is equal to `nullifier_hash`.",
        solution: ("mixer/circom/circuit.circom", "template Withdraw"),
    },
};

const RECIPIENT: Rule = Rule {
    input: "context",
    formula: "`context`, the hash of the recipient and the fee, can be any number.",
    attack: "With such a key, an attacker can copy a withdrawal and replace its recipient.",
    hint: Hint {
        question: "An attacker sees your withdrawal before it is in a block. Which input changes if the attacker replaces the recipient?",
        idea: "Assign `context * context` to a new signal with `<==`.",
        solution: ("mixer/circom/circuit.circom", "template Withdraw"),
    },
};

const MIXER_AUDIT: Hint = Hint {
    question: "Which of your lines compute or check a value, but do not create a constraint?",
    idea: "Constraints must lead from the nullifier to the root and to the nullifier hash, and limit each bit. Replace `<--` by `<==`, and `assert` by `===`.",
    solution: ("mixer/circom/circuit.circom", "template Withdraw"),
};
