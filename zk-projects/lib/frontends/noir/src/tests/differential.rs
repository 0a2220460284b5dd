//! Compares the R1CS with `acvm` for wrong witnesses of compiled programs, and for random programs.

use acir::AcirField;
use ark_ff::Field;
use ark_std::rand::seq::SliceRandom;
use ark_std::rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

/// Translates a program with the given values, and compares the verdicts for the values that the
/// wires represent. They differ from the given ones for witnesses that have a definition instead of
/// a wire. Returns the verdict, and the R1CS.
fn compare(program: &Program, public: &[Witness], values: Values) -> (bool, Translation) {
    let calls = Vec::new();
    let mut run = Run { values, calls };
    let translation = translate(program, &Sources::default(), public, Some(&run)).unwrap();
    let is_given_valid = acvm_accepts(program, &run.values);
    for (witness, sum) in &translation.witnesses {
        let value = FieldElement::from_repr(sum.evaluate(&translation.wires));
        run.values.insert(*witness, value);
    }
    let ours = is_satisfied(&translation);
    let theirs = acvm_accepts(program, &run.values);
    assert_eq!(ours, theirs, "{program} {:?}", run.values);
    assert!(ours || !is_given_valid, "{program} {:?}", run.values);
    (ours, translation)
}

#[test]
fn samples_refuse_the_same_witnesses_as_acvm() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let samples = [
        ("age", 50),
        ("transfer", 50),
        ("lookup", 80),
        ("echo", 20),
        ("root", 10),
        ("divide_loose", 20),
        ("sorted_loose", 40),
        ("pedersen", 12),
        ("tree", 6),
        ("letters", 4),
    ];
    for (name, count) in samples {
        let (noir, execution) = sample(name);
        let program = &noir.artifact.program;
        let public = Vec::from_iter(program.functions[0].public_inputs().0);
        let honest = Vec::from_iter(execution.run.values.clone());
        let mut refused = 0;
        for (witness, old) in honest.choose_multiple(&mut random, count) {
            let power = FieldElement::from_repr(Fr::from(2).pow([random.gen_range(1..253)]));
            let one = FieldElement::one();
            for new in [*old + one, *old - one, -*old, *old + power] {
                let mut values = execution.run.values.clone();
                values.insert(*witness, new);
                let (is_accepted, translation) = compare(program, &public, values);
                refused += usize::from(!is_accepted);
                // The constraints must not depend on the values.
                assert!(translation.r1cs == noir.circuit().r1cs, "{name}");
            }
        }
        assert!(refused > 0, "{name}");
    }
}

/// Returns a random opcode over five witnesses, with repeated witnesses, constants and zero
/// coefficients.
fn random_opcode(random: &mut ChaCha8Rng) -> String {
    let [a, b, c, d] = [0; 4].map(|_| format!("w{}", random.gen_range(0..5)));
    let [j, k, n] = [0; 3].map(|_| random.gen_range(0..4));
    match random.gen_range(0..11) {
        0 => format!("ASSERT {a} = {k}"),
        1 => format!("ASSERT 0 = {j}*{a} + {b} - {c} - {k}"),
        2 => format!("ASSERT 0 = {a}*{b} - {c}"),
        3 => format!("ASSERT 0 = {a}*{b} + {j}*{a}*{c} - {c}*{d} - {k}*{d}"),
        4 => format!("BLACKBOX::RANGE input: {a}, bits: {n}"),
        5 => format!("BLACKBOX::AND lhs: {a}, rhs: {b}, output: {c}, bits: {n}"),
        6 => format!("BLACKBOX::XOR lhs: {a}, rhs: {b}, output: {c}, bits: {n}"),
        7 => format!("BLACKBOX::XOR lhs: {a}, rhs: {k}, output: {c}, bits: {n}"),
        8 | 9 => format!("READ {a} = b0[{b}]"),
        _ => format!("WRITE b0[{a}] = {b}"),
    }
}

#[test]
fn random_programs_agree_with_acvm() {
    let mut random = ChaCha8Rng::seed_from_u64(2);
    let mut verdicts = [0; 2];
    for _ in 0..1500 {
        let cells = witness_list(5..5 + random.gen_range(0..6));
        let count = random.gen_range(1..5);
        let opcodes: Vec<_> = (0..count).map(|_| random_opcode(&mut random)).collect();
        let program = program(&format!("INIT b0 = {cells}\n{}", opcodes.join("\n")));
        let public: Vec<_> = (0..random.gen_range(0..3)).map(Witness).collect();
        for _ in 0..20 {
            let numbers = [0; 10].map(|_| [0, 0, 1, 1, 2, 3, 4, -1][random.gen_range(0..8)]);
            let (is_accepted, _) = compare(&program, &public, values(&numbers.map(Fr::from)));
            verdicts[usize::from(is_accepted)] += 1;
        }
    }
    assert!(verdicts.iter().all(|count| *count > 3000), "{verdicts:?}");
}
