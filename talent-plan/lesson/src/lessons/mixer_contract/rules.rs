//! The rules of the mixer's contract, with their hints.

use crate::{Hint, Rule};

pub(super) const DEPOSIT: Rule = Rule {
    why: "a deposit pays exactly `amount`, has a new commitment below R, and emits `Deposit`.\nOtherwise a user gets more or less money back than they paid.",
    hint: Hint {
        question: "Each withdrawal pays `amount`, and each note is paid once. Which deposits do not fit these rules?",
        idea: "Check `msg.value` and the commitment with `require`. Keep a mapping of all commitments, and a counter that begins at 0. Emit the event before you increase the counter.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function deposit("),
    },
};

pub(super) const TREE: Rule = Rule {
    why: "the root must be that of 2^depth leaves: the commitments from the left, and then zeros.\nWith another root, or beyond the last leaf, a deposit can never be withdrawn.",
    hint: Hint {
        question: "On the way up from a new leaf, what is the sibling of a left child? And of a right child?",
        idea: "A left child has an empty subtree as its sibling, whose value is 0 only among the leaves. Store the left child: it is the sibling of later right children. Refuse the index 2^depth.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function insert("),
    },
};

pub(super) const PAYMENT: Rule = Rule {
    why: "a withdrawal pays `fee` to the relayer, and `amount - fee` to the recipient.\nThe fee is at most `amount`, and any account may send the transaction.",
    hint: Hint {
        question: "Who gets which part of the deposit? Is `msg.sender` one of them?",
        idea: "Require that the fee is at most the amount, and make two payments. If you already call the verifier, pass the root, the nullifier hash and the context, in this order.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function withdraw("),
    },
};

pub(super) const PROOF: Rule = Rule {
    why: "the verifier must return true for the proof and [root, nullifierHash, context].\nOtherwise Eve can withdraw without a note.",
    hint: Hint {
        question: "What does `verifyProof` do if the proof is invalid?",
        idea: "It returns false, and does not revert. Put the call into a `require`.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function withdraw("),
    },
};

pub(super) const ROOT: Rule = Rule {
    why: "the mixer accepts exactly the roots that its tree had after a deposit.\nEve can prove membership in a tree of her own, and new deposits must not block Ben.",
    hint: Hint {
        question: "The proof shows that a note is below `root`. Who has chosen `root`?",
        idea: "After each deposit, mark the new root in a mapping that holds only roots. In `withdraw`, require this mark, and give the same root to the verifier.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function withdraw("),
    },
};

pub(super) const NULLIFIER: Rule = Rule {
    why: "each nullifier hash is paid exactly once, whatever the other arguments are.",
    hint: Hint {
        question: "The owner of a note can create many proofs. Which argument is the same in all of them?",
        idea: "Keep a mapping whose key is only the nullifier hash. Use it for nothing else.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function withdraw("),
    },
};

pub(super) const FIELD: Rule = Rule {
    why: "a nullifier hash is valid exactly if it is below R.\nFor a proof, x and x + R are the same number. For a mapping, they are different keys.",
    hint: Hint {
        question: "How many values of a `uint256` are equal modulo R?",
        idea: "Require that the nullifier hash is below R. Do not rely on the verifier for this.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function withdraw("),
    },
};

pub(super) const CONTEXT: Rule = Rule {
    why: "the context must follow the formula of the task, and `withdraw` must verify it.\nEve can copy a proof, and change everything that the context does not contain.",
    hint: Hint {
        question: "Eve sees a withdrawal before it is in a block. What can she change without changing a public input?",
        idea: "Hash the chain's id, the mixer's address, the recipient, the relayer and the fee with `keccak256(abi.encode(...))`. Reduce the result modulo R. Call this function in `withdraw`.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function context("),
    },
};

pub(super) const FAILED_PAYMENT: Rule = Rule {
    why: "a contract can receive a payment too. If it refuses, the whole withdrawal must revert.\nOtherwise the note is spent, but its money stays in the mixer.",
    hint: Hint {
        question: "What does `call` do if the receiver reverts? How much gas does `transfer` give it?",
        idea: "Make both payments with `call`, and require that its first result is true.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function pay("),
    },
};

pub(super) const REENTRANCY: Rule = Rule {
    why: "a note is paid once, even if its receiver calls `withdraw` during the payment.",
    hint: Hint {
        question: "The receiver's code runs in the middle of `withdraw`. What is in your storage at that moment?",
        idea: "First check, then change the storage, and only then pay.",
        solution: ("mixer-contract/solidity/Mixer.sol", "function withdraw("),
    },
};

pub(super) const REAL_PROOF: Rule = Rule {
    why: "your circuit and your contract must agree on the tree, and on the order of the public inputs.",
    hint: Hint {
        question: "A verifier gets a list of numbers without names. In which order does your circuit declare them?",
        idea: "Finish the lesson `mixer`. In its circuit, declare `root`, `nullifier_hash` and `context` in this order.",
        solution: ("mixer/rust/src/main.rs", "fn withdraw("),
    },
};
