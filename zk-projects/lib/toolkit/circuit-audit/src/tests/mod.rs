//! Tests of the audit with small circuits: each is audited in a correct version and in a version
//! with a bug.

mod bits;
mod curves;
mod integers;
mod patterns;
mod payments;
mod random;
mod reports;
mod search;
mod uniqueness;
mod whole;
mod windows;

use ark_ff::{Field, One, PrimeField, Zero};
use ark_std::rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::*;
use proof::r1cs::{Matrix, Term};

/// A linear combination under construction: wires with coefficients; wire 0 is the constant.
type Sum = Vec<(u32, Fr)>;

/// A constraint system under construction, and the value of each wire. The order of the wires is:
/// constant 1, inputs, all others.
#[derive(Default, Clone)]
struct Circuit {
    public: u32,
    private: u32,
    values: Vec<Fr>,
    rows: Vec<(Sum, Sum, Sum)>,
}

/// The place of a product that is part of a longer formula.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ProductForm {
    /// One constraint holds the whole formula.
    Inline,
    /// The product has its own wire and constraint.
    OwnWire,
}

fn one() -> Sum {
    vec![(0, Fr::one())]
}

fn number(k: i64) -> Sum {
    vec![(0, Fr::from(k))]
}

fn wire(wire: u32) -> Sum {
    vec![(wire, Fr::one())]
}

fn times(k: i64, sum: &Sum) -> Sum {
    sum.iter().map(|(w, c)| (*w, *c * Fr::from(k))).collect()
}

fn plus(x: &Sum, y: &Sum) -> Sum {
    x.iter().chain(y).copied().collect()
}

fn minus(x: &Sum, y: &Sum) -> Sum {
    plus(x, &times(-1, y))
}

impl Circuit {
    fn new(public: &[u64], private: &[u64]) -> Self {
        let inputs = public.iter().chain(private).map(|value| Fr::from(*value));
        Self {
            public: u32::try_from(public.len()).expect("few"),
            private: u32::try_from(private.len()).expect("few"),
            values: std::iter::once(Fr::one()).chain(inputs).collect(),
            rows: Vec::new(),
        }
    }

    fn value(&self, sum: &Sum) -> Fr {
        sum.iter().map(|(w, c)| self.values[*w as usize] * c).sum()
    }

    /// Adds a wire without a constraint.
    fn hint(&mut self, value: Fr) -> u32 {
        self.values.push(value);
        u32::try_from(self.values.len() - 1).expect("few")
    }

    /// Adds the constraint `a * b = c`.
    fn assert(&mut self, a: Sum, b: Sum, c: Sum) {
        self.rows.push((a, b, c));
    }

    fn product(&mut self, a: &Sum, b: &Sum) -> u32 {
        let out = self.hint(self.value(a) * self.value(b));
        self.assert(a.clone(), b.clone(), wire(out));
        out
    }

    fn quotient(&mut self, dividend: &Sum, divisor: &Sum) -> u32 {
        let quotient = self.hint(self.value(dividend) / self.value(divisor));
        self.assert(wire(quotient), divisor.clone(), dividend.clone());
        quotient
    }

    fn bit(&mut self, value: Fr) -> u32 {
        let bit = self.hint(value);
        self.assert(wire(bit), minus(&wire(bit), &one()), Vec::new());
        bit
    }

    fn make_bit(&mut self, bit: u32) {
        self.assert(wire(bit), minus(&one(), &wire(bit)), Vec::new());
    }

    /// Adds `count` bits, the lowest first, and the constraint that they represent the sum `of`.
    fn bits(&mut self, of: &Sum, count: usize) -> Vec<u32> {
        let value = self.value(of).into_bigint();
        let bits: Vec<u32> = (0..count)
            .map(|i| self.bit(Fr::from(ark_ff::BigInteger::get_bit(&value, i))))
            .collect();
        let sum = weighted(&bits);
        self.assert(sum, one(), of.clone());
        bits
    }

    /// Adds the constraints of a zero test. Returns the wires of the inverse and of the result.
    fn is_zero(&mut self, of: &Sum) -> (u32, u32) {
        let value = self.value(of);
        let inverse = self.hint(value.inverse().unwrap_or_default());
        let out = self.hint(Fr::from(value.is_zero()));
        self.assert(of.clone(), wire(inverse), minus(&one(), &wire(out)));
        self.assert(of.clone(), wire(out), Vec::new());
        (inverse, out)
    }

    /// Adds an assertion that depends on the sum.
    fn consume(&mut self, sum: &Sum) {
        let square = wire(self.product(sum, sum));
        self.quotient(&one(), &plus(&square, &number(7)));
    }

    /// Adds three products that compute `x^5`.
    fn fifth_power(&mut self, x: &Sum) -> u32 {
        let square = self.product(x, x);
        let fourth = self.product(&wire(square), &wire(square));
        self.product(&wire(fourth), x)
    }

    fn r1cs(&self) -> R1cs {
        let mut r1cs = R1cs {
            wires: u32::try_from(self.values.len()).expect("few"),
            public_inputs: self.public,
            private_inputs: self.private,
            ..R1cs::default()
        };
        let push = |matrix: &mut Matrix, sum: &Sum| {
            matrix.push_row(
                sum.iter()
                    .map(|&(wire, coefficient)| Term { wire, coefficient }),
            );
        };
        for (a, b, c) in &self.rows {
            push(&mut r1cs.a, a);
            push(&mut r1cs.b, b);
            push(&mut r1cs.c, c);
        }
        r1cs
    }

    fn audit(&self) -> Report {
        self.audit_with(&AuditOptions::default())
    }

    fn audit_with(&self, scope: &AuditOptions) -> Report {
        let report = audit(&self.r1cs(), scope, Some(&self.values)).expect("a sound circuit");
        println!("{report}");

        // Both witnesses of a finding must satisfy the circuit.
        for finding in &report.findings {
            if let (Some(first), Some(second)) = (&finding.witness, finding.second_witness()) {
                assert_eq!(self.r1cs().first_unsatisfied(first), None);
                assert_eq!(self.r1cs().first_unsatisfied(&second), None);
                let inputs = ..=(self.public + self.private) as usize;
                let changes_an_input = finding.certainty == Certainty::Suspicion
                    && finding.kind != FindingKind::RemovedInput;
                assert_eq!(second[inputs] != first[inputs], changes_an_input);
            }
        }
        report
    }

    fn without(&self, index: usize) -> Self {
        let mut less = self.clone();
        less.rows.remove(index);
        less
    }
}

/// Audits a circuit whose first public input is an output.
fn with_output(circuit: &Circuit) -> Report {
    let mut r1cs = circuit.r1cs();
    r1cs.public_outputs = 1;
    r1cs.public_inputs = circuit.public - 1;
    audit(&r1cs, &AuditOptions::default(), Some(&circuit.values)).expect("well formed")
}

/// Returns the number that the bits represent, the lowest first.
fn weighted(bits: &[u32]) -> Sum {
    let weights = std::iter::successors(Some(Fr::one()), |k| Some(*k + k));
    bits.iter().copied().zip(weights).collect()
}

fn assert_documented(report: &Report) {
    let docs = std::fs::read_to_string("../../../../docs/zk/audit.md").expect("the page exists");
    assert!(docs.contains(&format!("```text\n{report}```")), "{report}");
}

fn finding_kinds(report: &Report) -> Vec<FindingKind> {
    report.findings.iter().map(|finding| finding.kind).collect()
}

fn undecided_wires(report: &Report) -> Vec<u32> {
    match &report.verdict {
        Verdict::Undecided { wires } => wires.clone(),
        other => panic!("expected wires that are undecided, not {other:?}"),
    }
}

fn free_wires(report: &Report) -> Vec<u32> {
    match &report.verdict {
        Verdict::Underconstrained { wires } => wires.clone(),
        other => panic!("expected freedom, not {other:?}"),
    }
}
