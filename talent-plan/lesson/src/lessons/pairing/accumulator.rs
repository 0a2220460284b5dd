//! The lesson `accumulator`: many openings, and one pairing check.
//!
//! The learner chooses the hash for the challenge. A stage that needs a challenge asks the
//! learner's program for it, as an attacker could.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, BigInteger, Field, PrimeField};
use serde_json::{Value, json};
use simulation::Random;

use super::kzg::{Opening, Setup};
use super::{
    Learner, Variant, brief, g1, number, parse_number, powers, random_number, small, variants,
};
use crate::{Hint, Lesson, Rule, Stage, StageResult, Trial};

pub(super) const LESSON: Lesson = Lesson {
    name: "accumulator",
    title: "Zero knowledge: recursion and folding",
    page: "zk-folding.md",
    series: "pairing",
    stages: &[
        Stage {
            name: "defer",
            title: "an opening becomes two points",
            run: defer,
        },
        Stage {
            name: "decide",
            title: "the one pairing check",
            run: decide,
        },
        Stage {
            name: "challenge",
            title: "the challenge depends on everything",
            run: challenge,
        },
        Stage {
            name: "fold",
            title: "add openings to an accumulator",
            run: fold,
        },
        Stage {
            name: "chain",
            title: "many steps, and errors that cancel out",
            run: chain,
        },
        Stage {
            name: "edges",
            title: "one forgery hidden in a generated chain",
            run: edges,
        },
    ],
};

const DEFER: Rule = Rule {
    why: "left is commitment - value G + point * proof, and right is the proof.",
    hint: Hint {
        question: "Multiply out commitment - value G = (tau - point) * proof. Which term contains tau?",
        idea: "Move point * proof to the left side. Only tau * proof remains on the right.",
        solution: ("accumulator/rust/src/accumulator.rs", "fn defer("),
    },
};

const DECIDE: Rule = Rule {
    why: "an accumulator is true exactly if left = tau * right.",
    hint: Hint {
        question: "You know tau only as the point tau H. How do you multiply `right` by it?",
        idea: "Compare e(left, H) with e(right, tau H). The point zero needs no special case.",
        solution: ("accumulator/rust/src/accumulator.rs", "fn decide("),
    },
};

const CHALLENGE: Rule = Rule {
    why: "the challenge must be a hash of the accumulator and of all openings. Otherwise a prover can choose a value after it knows the weights.",
    hint: Hint {
        question: "Which value can the prover change without changing your challenge?",
        idea: "Pass the whole accumulator and the whole list to `hash`. Do not add values before you hash them.",
        solution: ("accumulator/rust/src/accumulator.rs", "fn challenge("),
    },
};

const FOLD: Rule = Rule {
    why: "the result is accumulator + r * defer(first) + r^2 * defer(second) + ..., where r is your challenge for these arguments.",
    hint: Hint {
        question: "Which weight does the old accumulator have? May an opening have the same one?",
        idea: "Compute r once. Begin with the weight 1, and multiply it by r before each opening. Use the same weight for left and right.",
        solution: ("accumulator/rust/src/accumulator.rs", "fn fold("),
    },
};

const CHAIN: Rule = Rule {
    why: "the result is true only if the first accumulator and all openings of all steps are valid.",
    hint: Hint {
        question: "How does an error in the first step reach the last accumulator?",
        idea: "Pass the result of each `fold` to the next one, and call `decide` on the last. Zeros, repeated commitments and empty steps need no special case.",
        solution: ("accumulator/rust/src/accumulator.rs", "fn verify_all("),
    },
};

/// An accumulator, with numbers in the place of points.
#[derive(Clone, Copy, Default)]
struct Accumulator {
    left: Fr,
    right: Fr,
}

impl Accumulator {
    /// Returns a random accumulator that is true.
    fn random(setup: &Setup, random: &mut Random) -> Self {
        Self::from_opening(&setup.random_opening(random))
    }

    fn from_opening(opening: &Opening) -> Self {
        Self {
            left: opening.commitment - opening.value + opening.point * opening.proof,
            right: opening.proof,
        }
    }

    fn plus(self, left: Fr, right: Fr) -> Self {
        Self {
            left: self.left + left,
            right: self.right + right,
        }
    }

    fn json(self) -> Value {
        json!({"left": g1(self.left), "right": g1(self.right)})
    }

    /// Folds the openings with the challenge of the learner's program.
    fn fold(self, learner: &mut Learner, openings: &[Opening]) -> StageResult<Self> {
        let r = self.challenge(learner, "Compute the challenge.", openings)?;
        let weighted = openings
            .iter()
            .map(Self::from_opening)
            .zip(powers(r).skip(1));
        Ok(weighted.fold(self, |sum, (claim, weight)| {
            sum.plus(claim.left * weight, claim.right * weight)
        }))
    }

    fn challenge(
        self,
        learner: &mut Learner,
        story: &str,
        openings: &[Opening],
    ) -> StageResult<Fr> {
        let got = learner.call(story, &self.request("challenge", openings))?;
        // An attacker can guess a short challenge.
        let is_long = |r: &Fr| r.into_bigint().num_bits() > 100;
        let r = parse_number(&got).filter(is_long);
        r.ok_or_else(|| learner.wrong("a number of more than 100 bits", &brief(&got)))
    }

    fn request(self, call: &str, openings: &[Opening]) -> Value {
        json!({"call": call, "accumulator": self.json(), "openings": list(openings)})
    }
}

fn list(openings: &[Opening]) -> Value {
    openings.iter().map(Opening::json).collect()
}

/// Returns a setup, a true accumulator and three valid openings.
fn honest(seed: u64) -> (Setup, Accumulator, [Opening; 3]) {
    let mut random = Random::new(seed);
    let setup = Setup::new(random_number(&mut random));
    let accumulator = Accumulator::random(&setup, &mut random);
    let openings = [(); 3].map(|()| setup.random_opening(&mut random));
    (setup, accumulator, openings)
}

fn defer(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &DEFER)?;
    let mut expect = |story, opening: Opening| {
        let request = json!({"call": "defer", "opening": opening.json()});
        learner.expect(story, &request, Accumulator::from_opening(&opening).json())
    };

    let example = Setup::new(Fr::from(5)).open(&small(&[1, 2, 3]), Fr::from(2));
    expect("This is the first opening of the worked example.", example)?;

    let (_, _, [opening, ..]) = honest(1);
    expect("The opening is valid.", opening)?;
    for (_, opening) in opening.changed(Fr::ONE) {
        expect(
            "The opening is false, which only `decide` will notice.",
            opening,
        )?;
    }
    Ok(None)
}

fn decide(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &DECIDE)?;
    for seed in 0..2 {
        let (setup, Accumulator { left, right }, _) = honest(seed);
        for (story, left, right) in [
            ("The accumulator is true.", left, right),
            ("Both points are zero.", Fr::ZERO, Fr::ZERO),
            ("Eve changes the left point.", left + Fr::ONE, right),
            ("Eve swaps the points.", right, left),
            ("Eve negates one point.", left, -right),
            ("Eve sets the left point to zero.", Fr::ZERO, right),
            ("Eve sets the right point to zero.", left, Fr::ZERO),
        ] {
            let accumulator = Accumulator { left, right }.json();
            let request =
                json!({"call": "decide", "setup": setup.json, "accumulator": accumulator});
            learner.expect(story, &request, left == setup.tau * right)?;
        }
    }
    Ok(None)
}

fn challenge(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &CHALLENGE)?;
    let (_, accumulator, openings) = honest(2);
    let r = accumulator.challenge(&mut learner, "Compute the challenge.", &openings)?;
    let request = accumulator.request("challenge", &openings);
    learner.expect(
        "The same arguments must give the same challenge.",
        &request,
        number(r),
    )?;

    let mut differs = |change: &str, accumulator: Accumulator, openings: &[Opening]| {
        let story = format!("Eve has seen the challenge, and now {change}.");
        if accumulator.challenge(&mut learner, &story, openings)? == r {
            return Err(learner.wrong("another challenge", "the same challenge as before"));
        }
        Ok(())
    };
    differs(
        "changes the left point",
        accumulator.plus(Fr::ONE, Fr::ZERO),
        &openings,
    )?;
    differs(
        "changes the right point",
        accumulator.plus(Fr::ZERO, Fr::ONE),
        &openings,
    )?;
    differs(
        "moves G from right to left",
        accumulator.plus(Fr::ONE, -Fr::ONE),
        &openings,
    )?;

    for index in 0..openings.len() {
        for (name, opening) in openings[index].changed(Fr::ONE) {
            let mut changed = openings;
            changed[index] = opening;
            differs(
                &format!("changes the {name} of opening {index}"),
                accumulator,
                &changed,
            )?;
        }
    }

    let [first, second, third] = openings;
    for ((name, more), (_, less)) in first
        .changed(Fr::ONE)
        .into_iter()
        .zip(second.changed(-Fr::ONE))
    {
        differs(
            &format!("raises one {name} and lowers another"),
            accumulator,
            &[more, less, third],
        )?;
    }
    differs("swaps two openings", accumulator, &[second, first, third])?;
    Ok(None)
}

fn fold(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &FOLD)?;
    let (_, old, openings) = honest(3);
    let false_openings = openings[0].changed(Fr::ONE).map(|(_, opening)| opening);

    for (story, accumulator, openings) in [
        (
            "Fold one opening into zeros.",
            Accumulator::default(),
            &openings[..1],
        ),
        (
            "Fold three openings into zeros.",
            Accumulator::default(),
            &openings,
        ),
        ("Fold three openings into an accumulator.", old, &openings),
        ("Fold no opening.", old, &[]),
        ("Fold four false openings.", old, &false_openings),
    ] {
        let expected = accumulator.fold(&mut learner, openings)?;
        learner.expect(
            story,
            &accumulator.request("fold", openings),
            expected.json(),
        )?;
    }
    Ok(None)
}

fn chain(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &CHAIN)?;
    let (setup, start, [a, b, c]) = honest(4);
    let lie = |opening: Opening, error: Fr| Opening {
        value: opening.value + error,
        ..opening
    };
    let high = lie(a, Fr::ONE);
    let low = lie(b, -Fr::ONE);
    let false_start = start.plus(Fr::ONE, Fr::ZERO);

    // A value that is too large by 1 makes the left point too small by its weight times G.
    // Eve fits a second error to this weight. The errors cancel out only if her change leaves the
    // challenge the same.
    let mut peek =
        |openings: &[Opening]| start.challenge(&mut learner, "Eve computes a challenge.", openings);
    let fitted_opening = lie(a, peek(&[a, b])?);
    let fitted_start = start.plus(peek(&[high])?, Fr::ZERO);

    let mut expect = |story, start: Accumulator, steps: &[&[Opening]], is_valid: bool| {
        let steps: Value = steps.iter().copied().map(list).collect();
        let request = json!({"call": "verify_all", "setup": setup.json, "accumulator": start.json(), "steps": steps});
        learner.expect(story, &request, is_valid)
    };
    expect("All is valid.", start, &[&[a, b], &[], &[c], &[a]], true)?;
    expect("There is no step.", Accumulator::default(), &[], true)?;

    let attacks: [(_, _, &[&[Opening]]); 9] = [
        ("The last step is false.", start, &[&[c], &[b, high]]),
        ("The first step is false.", start, &[&[high], &[b], &[c]]),
        ("The accumulator is false.", false_start, &[&[a], &[b]]),
        ("The accumulator is false.", false_start, &[]),
        ("Two errors have the sum 0.", start, &[&[high, low]]),
        ("Two errors have the sum 0.", start, &[&[high], &[low]]),
        ("Two errors have the sum 0.", false_start, &[&[high]]),
        (
            "Eve fits two errors to the challenge of the true values.",
            start,
            &[&[fitted_opening, low]],
        ),
        (
            "Eve fits the accumulator to the challenge of a false value.",
            fitted_start,
            &[&[high]],
        ),
    ];
    for (story, start, steps) in attacks {
        expect(story, start, steps, false)?;
    }
    Ok(None)
}

fn edges(trial: &Trial) -> StageResult {
    let mut learner = Learner::start(trial, &CHAIN)?;
    let mut random = Random::new(5);
    let (setup, old, _) = honest(6);
    let starts = [Accumulator::default(), old];
    let mut expect = |story: &str, start: Accumulator, steps: &[Vec<Value>], is_valid: bool| {
        let request = json!({"call": "verify_all", "setup": setup.json, "accumulator": start.json(), "steps": steps});
        learner.expect(story, &request, is_valid)
    };

    // Each variant hides among copies of its valid original, which a verifier may have seen before.
    for valid in setup.edge_openings(&mut random) {
        let original = valid.input.json();
        for Variant { story, input } in valid.input.variants(&valid.story) {
            let start = starts[random.below(2) as usize];
            let mut steps = random_steps(&mut random, &original);
            let step = random.below(steps.len() as u64) as usize;
            let index = random.between(0, steps[step].len() as u64) as usize;
            steps[step].insert(index, input.json());

            let story = format!("{story} It is `steps[{step}][{index}]`, and all else is valid.");
            expect(&story, start, &steps, setup.accepts(&input))?;
        }
    }

    let opening = setup.random_opening(&mut random);
    for start in starts {
        let story = "The accumulator and all openings are valid.";
        for Variant { story, input } in
            variants(story, ["left", "right"], [start.left, start.right])
        {
            let [left, right] = input;
            let steps = random_steps(&mut random, &opening.json());
            expect(
                &story,
                Accumulator { left, right },
                &steps,
                left == setup.tau * right,
            )?;
        }
    }

    let mut long = vec![opening.json(); 32];
    long.push(
        Opening {
            value: Fr::ONE,
            ..opening
        }
        .json(),
    );
    expect("The last of 33 openings is false.", old, &[long], false)?;
    Ok(None)
}

/// Returns one to four steps, each with up to two copies of `opening`.
fn random_steps(random: &mut Random, opening: &Value) -> Vec<Vec<Value>> {
    let steps = 0..random.between(1, 4);
    steps
        .map(|_| vec![opening.clone(); random.below(3) as usize])
        .collect()
}
