//! The lesson `light-client`: a verifier of signed headers and of Merkle proofs.

mod chain;
mod relayer;

use serde_json::{Value, json};

use self::chain::{Header, merkle, random_hash, validators_hash};
use self::relayer::Verdict::{self, Accepted, Refused};
use self::relayer::{Relayer, Update};
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSONS: &[Lesson] = &[Lesson {
    name: "light-client",
    title: "Zero knowledge: a light client",
    page: "zk-light-client.md",
    series: "light-client",
    stages: &[
        Stage {
            name: "signatures",
            title: "the validators have signed this header",
            run: signatures,
        },
        Stage {
            name: "quorum",
            title: "more than two thirds of the stake",
            run: quorum,
        },
        Stage {
            name: "once",
            title: "each validator counts once",
            run: once,
        },
        Stage {
            name: "replay",
            title: "old headers, and headers of other chains",
            run: replay,
        },
        Stage {
            name: "handover",
            title: "the validators change",
            run: handover,
        },
        Stage {
            name: "state",
            title: "a Merkle proof of a value",
            run: state,
        },
        Stage {
            name: "model",
            title: "one forged part at each position and limit",
            run: model,
        },
    ],
}];

const SIGNED: Rule = Rule {
    why: "a vote counts only if it is a signature of this header's hash, by the validator at the position `signer`.",
    hint: Hint {
        question: "Which 81 bytes do you hash, and with whose key do you check each signature?",
        idea: "Hash the byte 2 and the four fields in the order of the page, with numbers as 8 big-endian bytes. Pass this hash to `is_valid_signature` for each vote.",
        solution: ("light-client/rust/src/client.rs", "fn header_hash("),
    },
};

const QUORUM: Rule = Rule {
    why: "a header needs valid votes of more than two thirds of the total stake. Invalid votes are ignored.",
    hint: Hint {
        question: "Do you add stakes, or count votes? What does your comparison say for exactly two thirds?",
        idea: "Compare 3 * signed with 2 * total, in `u128`. The total includes the validators that did not vote.",
        solution: ("light-client/rust/src/client.rs", "fn has_quorum("),
    },
};

const ONCE: Rule = Rule {
    why: "a validator's stake counts exactly once if at least one of its votes is valid.",
    hint: Hint {
        question: "Can one validator create two different valid signatures? Can the relayer add an invalid vote in its name?",
        idea: "Loop over the validators, and ask for each whether any of its votes is valid.",
        solution: ("light-client/rust/src/client.rs", "fn has_quorum("),
    },
};

const NEWER: Rule = Rule {
    why: "an accepted header is of the trusted chain, is higher than the trusted header, and replaces it. A refused header changes nothing.",
    hint: Hint {
        question: "The signatures are genuine. What else must be true of the header? When do you store it?",
        idea: "Compare the chain and the height with those of the trusted header. Store the new header only after all checks.",
        solution: ("light-client/rust/src/client.rs", "fn update("),
    },
};

const HANDOVER: Rule = Rule {
    why: "the hash of the list of validators must be `next_validators` of the trusted header.",
    hint: Hint {
        question: "The relayer sends the list of validators. What stops it from sending its own keys?",
        idea: "Hash the byte 3 and each key with its stake. Compare the result with the trusted header, not with the new one.",
        solution: ("light-client/rust/src/client.rs", "fn update("),
    },
};

const PATH: Rule = Rule {
    why: "a claim is true if its path leads from the hash of its key and value to `state` of the trusted header.",
    hint: Hint {
        question: "For the step `left`, which hash comes first in the parent: yours or the sibling's?",
        idea: "Begin with the leaf. For each step, hash the byte 1 and both children, with the sibling on the side that the step names. Compare only the last hash with the state.",
        solution: ("light-client/rust/src/client.rs", "fn verify("),
    },
};

fn signatures(trial: &Trial) -> StageResult {
    let mut relayer = Relayer::start(trial)?;
    for size in 1..=3 {
        let validators = relayer.trust(&vec![1; size])?;
        let header = relayer.next_header();
        let update = relayer.signed(header, &validators);
        let hash = hex::encode(header.hash());
        let reason = format!("all validators have signed the hash {hash}");
        relayer.accepts(&update, &reason, &SIGNED)?;

        let header = relayer.next_header();
        let genuine = relayer.signed(header, &validators);
        for field in ["height", "state", "next_validators"] {
            let mut update = genuine.clone();
            match field {
                "height" => update.header.height += 1,
                "state" => update.header.state[31] ^= 1,
                _ => update.header.next_validators[31] ^= 1,
            }
            let reason = format!("`{field}` was changed after the validators signed");
            relayer.refuses(&update, &reason, &SIGNED)?;
        }

        let mut update = genuine.clone();
        let strangers = relayer.validators(&vec![1; size]);
        update.votes = relayer.signed(header, &strangers).votes;
        relayer.refuses(&update, "other keys made the signatures", &SIGNED)?;
        update.votes.clear();
        relayer.refuses(&update, "there is no vote", &SIGNED)?;
    }
    Ok(None)
}

fn quorum(trial: &Trial) -> StageResult {
    const HUGE: u64 = u64::MAX;
    let mut relayer = Relayer::start(trial)?;
    let mut cases = vec![
        (vec![1, 1, 1, 1], vec![3, 0, 2]),
        (vec![1, 1, 1], vec![0, 1]),
        (vec![70, 10, 10, 10], vec![0]),
        (vec![40, 20, 20, 20], vec![1, 2, 3]),
        (vec![67, 33], vec![0]),
        (vec![66, 34], vec![0]),
        (vec![3, 2], vec![0]),
        (vec![HUGE, HUGE, HUGE], vec![0, 1]),
        (vec![HUGE, HUGE, HUGE - 1], vec![0, 1]),
    ];
    for _ in 0..12 {
        let stakes = Vec::from_iter((0..5).map(|_| relayer.random.between(1, 9)));
        let signers = (0..5).filter(|_| relayer.random.chance(700));
        cases.push((stakes, signers.collect()));
    }

    for (stakes, signers) in cases {
        let validators = relayer.trust(&stakes)?;
        let header = relayer.next_header();
        let update = relayer.signed_by(header, &validators, &signers);

        let stake = |signer: &u64| u128::from(stakes[*signer as usize]);
        let signed: u128 = signers.iter().map(stake).sum();
        let total: u128 = stakes.iter().copied().map(u128::from).sum();
        let reason = format!("the signers have a stake of {signed} out of {total}");
        if 3 * signed > 2 * total {
            relayer.accepts(&update, &reason, &QUORUM)?;
        } else {
            relayer.refuses(&update, &reason, &QUORUM)?;
        }
    }

    for position in 0..3 {
        let validators = relayer.trust(&[1; 4])?;
        let header = relayer.next_header();
        let mut update = relayer.signed_by(header, &validators, &[0, 1, 2]);
        update.votes[position].signature = "00".repeat(64);
        let reason = format!("the vote of signer {position} is invalid, so 2 of 4 have signed");
        relayer.refuses(&update, &reason, &QUORUM)?;

        let vote = relayer.signed_by(header, &validators, &[3]).votes.remove(0);
        update.votes.push(vote.with_signer(7));
        relayer.refuses(&update, "there is no validator 7", &QUORUM)?;

        update.votes.push(vote);
        let reason = "3 of 4 have signed, and the two invalid votes do not matter";
        relayer.accepts(&update, reason, &QUORUM)?;
    }
    Ok(None)
}

fn once(trial: &Trial) -> StageResult {
    let mut relayer = Relayer::start(trial)?;
    // The large set does not fit into a bit mask of 64 bits.
    for stakes in [vec![100; 4], [vec![0; 64], vec![100; 4]].concat()] {
        let [a, b, c] = [1, 2, 3].map(|back| stakes.len() as u64 - back);
        let validators = relayer.trust(&stakes)?;
        let header = relayer.next_header();
        let mut update = relayer.signed_by(header, &validators, &[a]);
        let vote = update.votes[0].clone();
        update.votes = vec![vote.clone(); 3];
        relayer.refuses(&update, "these are copies of one vote", &ONCE)?;

        update.votes = [a, b, c].map(|signer| vote.with_signer(signer)).into();
        relayer.refuses(&update, "all votes have the first one's signature", &ONCE)?;

        let update = relayer.signed_by(header, &validators, &[a, b, a]);
        let reason =
            "one validator made two different signatures, so only half of the stake signed";
        relayer.refuses(&update, reason, &ONCE)?;

        let mut update = relayer.signed_by(header, &validators, &[a, a, b, b, c, c]);
        for position in [0, 3] {
            update.votes[position].signature = "ff".repeat(64);
        }
        let reason =
            "three validators have a valid vote; only the first and the fourth vote are invalid";
        relayer.accepts(&update, reason, &ONCE)?;
    }
    Ok(None)
}

fn replay(trial: &Trial) -> StageResult {
    let mut relayer = Relayer::start(trial)?;
    let validators = relayer.trust(&[2, 3])?;
    for step in [1, 5, 1 << 40] {
        let mut header = relayer.next_header();
        header.height = relayer.trusted.height + step;
        let update = relayer.signed(header, &validators);
        relayer.accepts(&update, "the header is newer; gaps are allowed", &NEWER)?;
        relayer.refuses(&update, "this header is already trusted", &NEWER)?;

        for (height, reason) in [
            (header.height, "another header of this height is trusted"),
            (header.height - 1, "a newer header is trusted"),
        ] {
            let state = random_hash(&mut relayer.random);
            let old = Header {
                height,
                state,
                ..header
            };
            let update = relayer.signed(old, &validators);
            relayer.refuses(&update, reason, &NEWER)?;
        }

        header.height += 1000;
        let update = relayer.signed_by(header, &validators, &[0]);
        relayer.refuses(&update, "there is no quorum", &QUORUM)?;

        header.chain += 1;
        let update = relayer.signed(header, &validators);
        relayer.refuses(&update, "the header is of another chain", &NEWER)?;
    }
    Ok(None)
}

fn handover(trial: &Trial) -> StageResult {
    let mut relayer = Relayer::start(trial)?;
    let mut old = relayer.trust(&[10, 20, 30])?;
    for stakes in [&[25, 25][..], &[5, 6, 7], &[8, 9]] {
        let new = relayer.validators(stakes);
        let same = relayer.next_header();
        let change = Header {
            next_validators: validators_hash(&new),
            ..same
        };
        let mut inflated = old.clone();
        inflated[0].stake = 1000;

        for (header, list, signers, reason) in [
            (
                same,
                &new[..],
                &[0, 1][..],
                "the relayer invented the validators",
            ),
            (
                change,
                &new,
                &[0, 1],
                "the new validators approve themselves",
            ),
            (same, &inflated, &[0], "the relayer raised the first stake"),
            (same, &old[..1], &[0], "the relayer left out validators"),
            (change, &old, &[0], "too few approve the change"),
            (same, &new, &[0, 1], "the change was refused"),
        ] {
            let update = relayer.signed_by(header, list, signers);
            relayer.refuses(&update, reason, &HANDOVER)?;
        }

        let update = relayer.signed(change, &old);
        relayer.accepts(&update, "the old validators name new ones", &HANDOVER)?;

        let header = relayer.next_header();
        let update = relayer.signed(header, &old);
        relayer.refuses(&update, "these validators were replaced", &HANDOVER)?;
        let update = relayer.signed(header, &new);
        relayer.accepts(&update, "the new validators have signed", &HANDOVER)?;
        old = new;
    }
    Ok(None)
}

fn state(trial: &Trial) -> StageResult {
    let mut relayer = Relayer::start(trial)?;
    let validators = relayer.trust(&[1])?;
    let mut earlier: Option<(_, Vec<Value>)> = None;
    for size in [1, 2, 5, 8, 21] {
        let pair = |id| (format!("café/{id}"), relayer.random.below(1000).to_string());
        let pairs = Vec::from_iter((0..size).map(pair));
        let (state, path) = merkle(&pairs, 0);
        let mut header = relayer.next_header();
        header.state = state;

        let update = relayer.signed_by(header, &validators, &[]);
        relayer.refuses(&update, "there is no vote", &SIGNED)?;
        let reason = "the header with this state was refused";
        claim(&mut relayer, &pairs[0], &path, Refused, reason)?;

        let update = relayer.signed(header, &validators);
        relayer.accepts(&update, "the validator has signed", &SIGNED)?;
        for (position, pair) in pairs.iter().enumerate() {
            let (_, path) = merkle(&pairs, position);
            claims(&mut relayer, pair, &path)?;
        }

        if let Some((pair, path)) = earlier.replace((pairs[0].clone(), path)) {
            let reason = "the path leads to the state of an earlier header";
            claim(&mut relayer, &pair, &path, Refused, reason)?;
        }
    }
    Ok(None)
}

/// Generates true messages, and breaks one rule at a time.
fn model(trial: &Trial) -> StageResult {
    const HEIGHTS: [u64; 4] = [0, u32::MAX as u64, i64::MAX as u64, u64::MAX - 1];
    let mut relayer = Relayer::start(trial)?;
    for (_, height) in trial.seeds(4).zip(HEIGHTS.into_iter().cycle()) {
        // The stakes are so close that a quorum needs three of the four validators.
        let unit = relayer.random.between(100, u64::MAX - 10);
        let stakes = [(); 4].map(|()| unit + relayer.random.below(10));
        let validators = relayer.trust(&stakes)?;
        relayer.trust_header(Header {
            height,
            ..relayer.trusted
        })?;

        let absent = relayer.random.below(4);
        let signers = [1, 2, 3].map(|offset| (absent + offset) % 4);
        let mut header = relayer.next_header();
        header.height = height.saturating_add(relayer.random.between(1, 9));
        let genuine = relayer.signed_by(header, &validators, &signers);
        forged_updates(&mut relayer, &genuine, &signers)?;
        relayer.accepts(&genuine, "3 of 4 have signed a newer header", &NEWER)?;

        for height in [0, height, header.height] {
            let update = relayer.signed(Header { height, ..header }, &validators);
            relayer.refuses(&update, "the header is not newer", &NEWER)?;
        }
    }

    for stakes in [&[][..], &[0]] {
        let validators = relayer.trust(stakes)?;
        let header = relayer.next_header();
        let update = relayer.signed(header, &validators);
        relayer.refuses(&update, "0 is not more than two thirds of 0", &QUORUM)?;
    }
    similar_hashes(&mut relayer)?;
    Ok(None)
}

/// Sends forgeries of an update that needs the votes of all its `signers`.
fn forged_updates(relayer: &mut Relayer, genuine: &Update, signers: &[u64]) -> StageResult<()> {
    let Update {
        header,
        validators,
        votes,
    } = genuine;
    for chain in [0, header.chain - 1, header.chain + (1 << 32)] {
        let update = relayer.signed(Header { chain, ..*header }, validators);
        relayer.refuses(&update, "the header is of another chain", &NEWER)?;
    }

    for position in 0..validators.len() {
        let mut update = genuine.clone();
        update.validators[position].stake += 1;
        let reason = format!("the relayer changed the stake of validator {position}");
        relayer.refuses(&update, &reason, &HANDOVER)?;
    }

    let count = validators.len() as u64;
    let other_header = relayer.next_header();
    let other = relayer.signed_by(other_header, validators, signers);
    for (position, &signer) in signers.iter().enumerate() {
        let mut update = genuine.clone();
        update.votes[position] = other.votes[position].clone();
        let reason = format!("validator {signer} has signed another header");
        relayer.refuses(&update, &reason, &SIGNED)?;

        for outside in [count, signer + (1 << 32)] {
            update.votes[position] = votes[position].with_signer(outside);
            let reason = format!("there is no validator {outside}");
            relayer.refuses(&update, &reason, &QUORUM)?;
        }
    }
    Ok(())
}

/// Changes each byte of the trusted hashes. The true claims have empty and long texts.
fn similar_hashes(relayer: &mut Relayer) -> StageResult<()> {
    let validators = relayer.trust(&[1])?;
    let pairs = [
        (String::new(), " V ".repeat(100)),
        (" K ".repeat(100), String::new()),
    ];
    let (state, path) = merkle(&pairs, 0);
    let trusted = Header {
        state,
        ..relayer.trusted
    };
    relayer.trust_header(trusted)?;
    for (position, pair) in pairs.iter().enumerate() {
        let (_, path) = merkle(&pairs, position);
        claim(
            relayer,
            pair,
            &path,
            Accepted,
            "the state contains this pair",
        )?;
    }

    let header = relayer.next_header();
    let update = relayer.signed(header, &validators);
    for byte in 0..state.len() {
        let mut similar = trusted;
        similar.state[byte] ^= 1;
        similar.next_validators[byte] ^= 1;
        relayer.trust_header(similar)?;

        let reason = format!("byte {byte} of the trusted hash is different");
        claim(relayer, &pairs[0], &path, Refused, &reason)?;
        relayer.refuses(&update, &reason, &HANDOVER)?;
    }
    Ok(())
}

/// Sends a true claim, and forgeries of it.
fn claims(relayer: &mut Relayer, pair: &(String, String), path: &[Value]) -> StageResult<()> {
    let (key, value) = pair;
    claim(
        relayer,
        pair,
        path,
        Accepted,
        "the state contains this pair",
    )?;

    for (forged, reason) in [
        ((key.clone(), format!("{value}0")), "the value was changed"),
        ((format!("{key}x"), value.clone()), "the key was changed"),
        (
            (format!("{key}{value}"), String::new()),
            "the value was moved into the key",
        ),
    ] {
        claim(relayer, &forged, path, Refused, reason)?;
    }

    let extra = json!({"left": hex::encode(random_hash(&mut relayer.random))});
    let longer = [path, &[extra]].concat();
    claim(
        relayer,
        pair,
        &longer,
        Refused,
        "the path goes past the root",
    )?;

    if let Some((_, shorter)) = path.split_last() {
        claim(relayer, pair, shorter, Refused, "the last step is missing")?;
    }
    for (level, step) in path.iter().enumerate() {
        let mut mirrored = path.to_vec();
        mirrored[level] = match step.get("left") {
            Some(hash) => json!({"right": hash}),
            None => json!({"left": step["right"]}),
        };
        let reason = format!("sibling {level} is on the wrong side");
        claim(relayer, pair, &mirrored, Refused, &reason)?;
    }
    Ok(())
}

fn claim(
    relayer: &mut Relayer,
    (key, value): &(String, String),
    path: &[Value],
    expected: Verdict,
    reason: &str,
) -> StageResult<()> {
    let message = json!({"message": "claim", "key": key, "value": value, "path": path});
    let summary = format!("claim {key:?} = {value:?}, path of length {}", path.len());
    relayer.check(&message, &summary, expected, reason, &PATH)
}
