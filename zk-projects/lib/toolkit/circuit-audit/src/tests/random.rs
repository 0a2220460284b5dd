//! Random small circuits whose answer is known. `KEYPROOF_AUDIT_CIRCUITS` sets their number.

use ark_std::rand::seq::SliceRandom;

use super::*;

type Random = ChaCha12Rng;

/// A circuit, and the witnesses of it that are known without the audit.
struct Case {
    circuit: Circuit,
    /// Groups of witnesses. All witnesses of a group have the same inputs.
    known: Vec<Vec<Vec<Fr>>>,
}

fn small_value(random: &mut Random) -> Fr {
    Fr::from(*[-2, -1, 0, 0, 0, 1, 1, 1, 2, 3].choose(random).unwrap())
}

/// Returns a sum of one or two of the first wires, including the constant.
fn random_sum(random: &mut Random, wires: usize) -> Sum {
    let term = |random: &mut Random| {
        let k = *[1, 1, 1, -1, -1, 2, -3].choose(random).unwrap();
        (random.gen_range(0..wires as u32), Fr::from(k))
    };
    (0..random.gen_range(1..=2)).map(|_| term(random)).collect()
}

fn random_row(random: &mut Random, wires: usize) -> (Sum, Sum, Sum) {
    let [a, b, c] = [(); 3].map(|()| random_sum(random, wires));
    match random.gen_range(0..4) {
        0 => (plus(&a, &b), one(), c),
        1 => (a, b, Sum::new()),
        _ => (a, b, c),
    }
}

/// Each wire can have only two or four values, so trying all of them finds all witnesses.
fn exhaustive(random: &mut Random) -> Case {
    let mut circuit = Circuit::new(&[0], &[0]);
    circuit.values.resize(6, Fr::zero());
    let mut witnesses = vec![circuit.values.clone()];

    // Limit each wire to a range by its bits, and list all combinations of values.
    for limited in 1..6 {
        let low = random.gen_range(-2..=1);
        let count = random.gen_range(1..=2);
        circuit.bits(&minus(&wire(limited), &number(low)), count);
        let extend = |witness: &Vec<Fr>, offset: i64| {
            let mut witness = witness.clone();
            witness[limited as usize] = Fr::from(low + offset);
            witness.extend((0..count).map(|bit| Fr::from(offset >> bit & 1)));
            witness
        };
        let all = witnesses
            .iter()
            .flat_map(|it| (0..1 << count).map(move |x| (it, x)));
        witnesses = all.map(|(witness, x)| extend(witness, x)).collect();
    }

    // Add random constraints, except those that would leave no witness.
    for _ in 0..random.gen_range(2..=5) {
        let row = random_row(random, 6);
        let holds = |witness: &&Vec<Fr>| satisfies(witness, &row);
        let left: Vec<_> = witnesses.iter().filter(holds).cloned().collect();
        if !left.is_empty() {
            witnesses = left;
            circuit.rows.push(row);
        }
    }

    circuit.values = witnesses.choose(random).unwrap().clone();
    let mut by_input: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for witness in witnesses {
        by_input
            .entry([witness[1], witness[2]])
            .or_default()
            .push(witness);
    }
    let known = by_input.into_values().collect();
    Case { circuit, known }
}

fn satisfies(witness: &[Fr], (a, b, c): &(Sum, Sum, Sum)) -> bool {
    let value = |sum: &Sum| -> Fr { sum.iter().map(|(w, k)| witness[*w as usize] * k).sum() };
    value(a) * value(b) == value(c)
}

/// Chooses two witnesses that differ in one or two wires, and adds many constraints and gadgets
/// that both satisfy.
fn planted(random: &mut Random) -> Case {
    let mut first = Circuit::new(&[0], &[0, 0]);
    first.values.resize(8, Fr::zero());
    first.values[1..].fill_with(|| small_value(random));
    let mut second = first.clone();
    second.values[4] += Fr::from(*[-2, -1, 1, 2].choose(random).unwrap());
    second.values[random.gen_range(5..8)] = small_value(random);

    // Keep a random gadget only if both witnesses satisfy it.
    for _ in 0..random.gen_range(0..4) {
        let kind = random.gen_range(0..3);
        let wires = first.values.len();
        let x = random_sum(random, wires);
        let y = random_sum(random, wires);
        let offset = number(random.gen_range(0..4));
        let bits = random.gen_range(1..4);
        let mut both = [first.clone(), second.clone()];
        for circuit in &mut both {
            match kind {
                0 => _ = circuit.is_zero(&x),
                1 => _ = circuit.product(&x, &y),
                _ => _ = circuit.bits(&plus(&x, &offset), bits),
            }
        }
        if both
            .iter()
            .all(|it| it.rows.iter().all(|row| satisfies(&it.values, row)))
        {
            [first, second] = both;
        }
    }

    for _ in 0..random.gen_range(20..200) {
        let row = random_row(random, first.values.len());
        if satisfies(&first.values, &row) && satisfies(&second.values, &row) {
            first.rows.push(row);
        }
    }

    let witnesses = vec![vec![first.values.clone(), second.values]];
    Case {
        circuit: first,
        known: witnesses,
    }
}

/// Combines gadgets whose results are unique.
fn correct(random: &mut Random) -> Case {
    let mut circuit = Circuit::new(&[random.gen_range(0..4)], &[random.gen_range(0..4), 5]);
    let mut results = vec![1, 2, 3];
    for _ in 0..random.gen_range(1..6) {
        let [x, y] = [(); 2].map(|()| {
            let result = wire(*results.choose(random).unwrap());
            plus(&result, &vec![(0, small_value(random))])
        });
        let range = Fr::from(64_u8);
        let result = match random.gen_range(0..5) {
            0 if x != y => circuit.is_zero(&minus(&x, &y)).1,
            1 => {
                // The divisor is y, or 1 if y is zero.
                let (_, is_zero) = circuit.is_zero(&y);
                circuit.quotient(&x, &plus(&y, &wire(is_zero)))
            }
            2 => {
                // Two constraints fix p + q and p - q. Only together do they fix p.
                let p = circuit.value(&x);
                let q = circuit.value(&y);
                let [p, q] = [p * q, p.square()].map(|value| circuit.hint(value));
                circuit.assert(x.clone(), plus(&y, &x), plus(&wire(p), &wire(q)));
                circuit.assert(x.clone(), minus(&y, &x), minus(&wire(p), &wire(q)));
                p
            }
            3 if circuit.value(&x) + range < range + range => {
                circuit.bits(&plus(&x, &vec![(0, range)]), 7)[random.gen_range(0..7)]
            }
            _ => circuit.product(&x, &y),
        };
        results.push(result);
    }
    Case {
        circuit,
        known: Vec::new(),
    }
}

/// Checks a report against the known witnesses, and checks the witnesses in the report.
fn check_report(report: &Report, Case { circuit, known }: &Case) {
    let is_valid = |witness: &[Fr]| circuit.rows.iter().all(|row| satisfies(witness, row));

    // This verdict needs evidence: two valid witnesses with the same inputs that differ in the
    // first reported wire.
    if let Verdict::Underconstrained { wires } = &report.verdict {
        let is_shown = |finding: &Finding| {
            let first = finding.witness.as_ref()?;
            let second = finding.second_witness()?;
            let inputs = ..=(circuit.public + circuit.private) as usize;
            let differs = first[wires[0] as usize] != second[wires[0] as usize];
            let is_pair = first[inputs] == second[inputs] && first[0].is_one();
            Some(differs && is_pair && is_valid(first) && is_valid(&second))
        };
        assert!(report.findings.iter().any(|it| is_shown(it) == Some(true)));
    }

    for (first, other) in known
        .iter()
        .flat_map(|all| all.iter().map(move |it| (&all[0], it)))
    {
        // Only harmless hints may differ, and each of them can change alone.
        let differing = (0..first.len()).filter(|wire| first[*wire] != other[*wire]);
        for wire in differing.filter(|_| report.verdict == Verdict::Deterministic) {
            let mut mixed = first.clone();
            mixed[wire] = other[wire];
            assert!(report.ignored_hints.contains(&(wire as u32)) && is_valid(&mixed));
        }
    }
}

/// Checks the proof alone: a second witness in a report would hide a wire that is wrongly unique.
fn check_proof(Case { circuit, known }: &Case) {
    let scope = AuditOptions::default();
    let environment = Environment::default();
    let system = System::new(&circuit.r1cs(), &scope).unwrap();
    let Analysis { unique, facts, .. } = Analysis::new(&system, &scope, &Clock::new(&environment));
    for witnesses in known {
        for witness in witnesses {
            for (wire, value) in (0..).zip(witness) {
                assert!(!unique.is_known(wire) || *value == witnesses[0][wire as usize]);
                assert!(facts.ranges.get(wire).is_none_or(|it| it.contains(*value)));
            }
        }
    }
}

#[test]
fn random_circuits_get_no_false_verdict() {
    let count = std::env::var("KEYPROOF_AUDIT_CIRCUITS").map_or(600, |it| it.parse().unwrap());
    let families = [
        ("exhaustive", exhaustive as fn(&mut Random) -> Case),
        ("planted", planted),
        ("correct", correct),
    ];

    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    for seed in 0..count {
        let (family, generate) = families[seed as usize % families.len()];
        let case = generate(&mut Random::seed_from_u64(seed));
        let witness = (seed % 2 == 0).then_some(case.circuit.values.as_slice());
        let report = audit(&case.circuit.r1cs(), &AuditOptions::default(), witness).unwrap();
        let result =
            std::panic::catch_unwind(|| (check_report(&report, &case), check_proof(&case)));
        assert!(
            result.is_ok(),
            "seed {seed}: {report}\n{:?}",
            case.circuit.rows
        );

        let verdict = match report.verdict {
            Verdict::Deterministic => "deterministic",
            Verdict::Undecided { .. } => "undecided",
            Verdict::Underconstrained { .. } => "underconstrained",
        };
        *counts.entry((family, verdict)).or_default() += 1;
    }

    println!("{counts:#?}");
    assert!(counts[&("correct", "deterministic")] > count * 3 / 10);
    assert!(!counts.contains_key(&("correct", "underconstrained")));
    assert!(counts[&("planted", "underconstrained")] > count / 6);
    assert!(counts[&("exhaustive", "deterministic")] > 0);
}
