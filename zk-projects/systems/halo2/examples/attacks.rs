//! A dishonest prover against aggregation and recursion. `tests/long-run.sh` runs this program.
//!
//! - `attacks aggregation` and `attacks recursion` fill the whole table for each attack. Either the
//!   mock prover or the check of the accumulator must refuse it.
//! - `attacks forge-aggregate DIR` and `attacks forge-step DIR` create real proofs of false claims
//!   in the directory of a demo. Only their accumulators are false.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use halo2_axiom::dev::MockProver;
use halo2_axiom::halo2curves::bn256::Fr;
use halo2_axiom::plonk::{keygen_pk, keygen_vk};
use merkle_proof::Membership;
use proof::statement::Statement;
use rand::rngs::OsRng;
use zk_prove_halo2::circuit::MembershipCircuit;
use zk_prove_halo2::keys::{self, K};
use zk_prove_halo2::layout::{Layout, Table};
use zk_prove_halo2::outer::{self, Builder, Key, Shape};
use zk_prove_halo2::recursion::{self, Previous};
use zk_prove_halo2::reference::{self, Params};
use zk_prove_halo2::snark::{self, ACCUMULATOR_LIMBS};
use zk_prove_halo2::{Proof, aggregation, inner};

/// The result of an attack.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Verdict {
    Accepted,
    FalseAccumulator,
    NotSatisfied,
}
use Verdict::{Accepted, FalseAccumulator, NotSatisfied};

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["aggregation"] => attack_aggregation(),
        ["recursion"] => attack_recursion(),
        ["forge-aggregate", demo] => forge_aggregate(demo.as_ref()),
        ["forge-step", demo] => forge_step(demo.as_ref()),
        _ => bail!("usage: attacks aggregation | recursion | forge-aggregate DIR | forge-step DIR"),
    }
}

/// Fills `circuit`, and fails unless the verdict is `expected`. `decide` checks the accumulator.
fn expect(
    name: &str,
    expected: Verdict,
    shape: Shape,
    circuit: impl FnOnce(&mut Builder) -> Result<()>,
    decide: impl FnOnce(&[Fr]) -> Result<()>,
) -> Result<()> {
    let mut builder = shape.builder();
    circuit(&mut builder)?;
    let instance = outer::instance(&builder);

    let found = if decide(&instance).is_err() {
        FalseAccumulator
    } else {
        let verified = MockProver::run(shape.k, &builder, vec![instance])?.verify();
        verified.map_or(NotSatisfied, |()| Accepted)
    };

    println!("{name}: {found:?}");
    ensure!(found == expected, "expected {expected:?}");
    Ok(())
}

/// Returns a valid proof of a circuit with the same gates, but for a tree of one level.
fn proof_of_another_circuit(params: &Params) -> Result<Proof> {
    let (mut public, private) = Membership::example(&mut OsRng);
    let layout = Layout::new(1);
    let mut table = Table::new(&private, public.scope);
    let root = layout.levels[0].result;
    table.0.drain(root + 1..keys::layout().nullifier.first);
    public.root = table.0[root][0];

    let circuit = MembershipCircuit {
        layout,
        table: Some(table),
    };
    let key = keygen_pk(params, keygen_vk(params, &circuit)?, &circuit)?;
    inner::prove(params, &key, circuit, &Membership::public_inputs(&public))
}

fn attack_aggregation() -> Result<()> {
    let params = &reference::insecure(&[K])[0];
    let key = keys::inner_key(params)?;
    let shape = aggregation::shape(&key, 2)?;

    let (public, private) = Membership::example(&mut OsRng);
    let valid = keys::prove_inner(params, &public, &private)?;
    let other = proof_of_another_circuit(params)?;
    let mut nullifier = valid.clone();
    nullifier.public[1] = 1.into();
    let mut opening = valid.clone();
    let last = valid.bytes.len() - 32;
    opening.bytes.copy_within(..32, last);

    for (name, expected, proofs) in [
        ("valid proofs", Accepted, [&valid, &valid]),
        ("false nullifier", FalseAccumulator, [&nullifier, &valid]),
        ("false opening", FalseAccumulator, [&valid, &opening]),
        ("another circuit", FalseAccumulator, [&valid, &other]),
    ] {
        let circuit =
            |builder: &mut _| aggregation::circuit(builder, &key, &proofs.map(Proof::clone));
        expect(name, expected, shape, circuit, |instance| {
            let [left, right] = snark::points(&instance[instance.len() - ACCUMULATOR_LIMBS..])?;
            snark::decide(params.s_g2(), left, right)
        })?;
    }
    Ok(())
}

fn attack_recursion() -> Result<()> {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/recursion");
    let key = Key::load(&stored.join("keys"), recursion::PROTOCOL)?;
    let read = |name| Previous::new(&key, &Proof::read(&stored.join(name), recursion::PROTOCOL)?);
    let check = |name, expected, previous: &Previous, amount| {
        let circuit = |builder: &mut _| recursion::circuit(builder, previous, amount);
        expect(name, expected, key.shape, circuit, |instance| {
            key.check_accumulator(instance)
        })
    };

    let valid = read("step-1")?;
    let one = Fr::one();
    check("valid step", Accepted, &valid, one)?;
    check("negative amount", NotSatisfied, &valid, -one)?;

    for (name, expected, state) in [
        ("valid first step", Accepted, [0, 0, 0]),
        ("first step with a total", NotSatisfied, [0, 9, 0]),
        ("first step with a hash", NotSatisfied, [0, 0, 9]),
        (
            "first step with a later number",
            FalseAccumulator,
            [9, 0, 0],
        ),
    ] {
        let previous = Previous {
            state: state.map(Fr::from),
            ..valid.clone()
        };
        check(name, expected, &previous, one)?;
    }

    let other = Previous {
        key: one,
        ..valid.clone()
    };
    check("another key", FalseAccumulator, &other, one)?;

    let mut forged = read("forged")?;
    check("step after a forged step", FalseAccumulator, &forged, one)?;
    forged.points = valid.points;
    forged.scalars = valid.scalars;
    check("replaced accumulator", FalseAccumulator, &forged, one)
}

/// Aggregates the demo's proofs, but replaces the last one by a proof of another circuit.
fn forge_aggregate(demo: &Path) -> Result<()> {
    let directory = demo.join("keys");
    let params = reference::load(&directory, K)?;
    let member =
        |number: u8| Proof::read(&demo.join(format!("member-{number}")), inner::PROTOCOL).ok();
    let mut proofs: Vec<_> = (1..).map_while(member).collect();
    proofs.pop();
    proofs.push(proof_of_another_circuit(&params)?);

    let key = Key::load(&directory, aggregation::PROTOCOL)?;
    let inner = keys::inner_key(&params)?;
    let proof = key.prove(&directory, &|builder| {
        aggregation::circuit(builder, &inner, &proofs)
    })?;
    proof.write(&demo.join("forged"), aggregation::PROTOCOL)?;
    Ok(())
}

/// Proves a second step after a first step with a false total.
fn forge_step(demo: &Path) -> Result<()> {
    let directory = demo.join("keys");
    let key = Key::load(&directory, recursion::PROTOCOL)?;
    let mut first = Proof::read(&demo.join("step-1"), recursion::PROTOCOL)?;
    first.public[1] = 1_000_000.into();
    let first = Previous::new(&key, &first)?;
    let proof = key.prove(&directory, &|builder| {
        recursion::circuit(builder, &first, Fr::one())
    })?;
    proof.write(&demo.join("forged"), recursion::PROTOCOL)?;
    Ok(())
}
