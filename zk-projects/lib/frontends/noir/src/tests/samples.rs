//! Tests of the compiled programs in `samples`.

use ark_ff::One;
use ark_std::rand::SeedableRng;
use gadgets::merkle::{Quaternary, Tree};
use gadgets::poseidon::hash;
use proof::prove::Prover;
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::*;

/// A key fits only the constraints for which it was created. If this test fails, the change makes
/// all keys of Noir programs unusable.
#[test]
fn constraints_of_the_samples_do_not_change() {
    let expected = include_str!("../../samples/constraints.txt");
    let line = |line: &str| {
        let name = line.split(' ').next().unwrap();
        let (noir, _) = sample(name);
        let r1cs = &noir.circuit().r1cs;
        format!("{name} {} {}\n", r1cs.constraints(), r1cs.digest())
    };
    let actual: String = expected.lines().map(line).collect();
    assert!(actual == expected, "{actual}");
}

#[test]
fn public_inputs_are_parameters_and_then_results() {
    let (noir, execution) = sample("echo");
    let names = "unused shown flag return.0 return.1 return.2 return.3 return.4";
    let inputs = noir.circuit().public_inputs.iter();
    assert!(inputs.map(|input| &input.name).eq(names.split(' ')));
    assert_eq!(
        execution.public_inputs(),
        [11, 22, 1, 22, 33, 33, 5, 0].map(Fr::from)
    );
}

#[test]
fn proof_is_bound_to_each_public_input() {
    let mut random = ChaCha8Rng::seed_from_u64(3);
    let (noir, execution) = sample("echo");
    let key = proof::setup::insecure_setup(&noir.circuit().r1cs, &mut random).unwrap();
    let prover = Prover::new(key).unwrap();
    let proof = prover.prove(execution.wires(), &mut random).unwrap();
    prover
        .verifier()
        .verify(execution.public_inputs(), &proof)
        .unwrap();
    for index in 0..execution.public_inputs().len() {
        let mut public = execution.public_inputs().to_vec();
        public[index] += Fr::one();
        assert!(
            prover.verifier().verify(&public, &proof).is_err(),
            "{index}"
        );
    }
}

#[test]
fn folded_function_is_constrained_in_each_call() {
    let (noir, execution) = sample("folded");
    assert_eq!(execution.public_inputs(), [Fr::from(21_954)]);
    for wire in 1..execution.wires().len() {
        let mut wires = execution.wires().to_vec();
        wires[wire] += Fr::one();
        assert!(
            noir.circuit().r1cs.first_unsatisfied(&wires).is_some(),
            "{wire}"
        );
    }
}

#[test]
fn curve_is_checked_only_if_the_condition_holds() {
    let noir = load("guarded");
    let inputs = |check: bool, y: &str| {
        let point = json!({"x": 1, "y": y});
        json!({"check": check, "value": 1, "x": 1, "a": point, "b": point}).to_string()
    };
    let valid = "17631683881184975370165255887551781615748388533673675138860";
    assert!(noir.execute(inputs(true, valid).as_bytes()).is_ok());
    assert!(noir.execute(inputs(false, "4").as_bytes()).is_ok());
    assert!(noir.execute(inputs(true, "4").as_bytes()).is_err());
}

#[test]
fn membership_has_the_tree_of_the_crate_gadgets() {
    let noir = load("membership");
    let mut tree = Tree::new(Quaternary::new(16));
    let secrets = Vec::from_iter((100..120).map(Fr::from));
    tree.append(&Vec::from_iter(secrets.iter().map(|s| hash(&[*s]))))
        .unwrap();
    let inputs = |secret: Fr, position: u64| {
        let siblings = tree.path(position).unwrap().siblings;
        let path = Vec::from_iter(siblings.iter().map(|row| row.map(|n| n.to_string())));
        let nullifier = gadgets::nullifier::scoped(secret, Fr::from(7));
        let inputs = json!({
            "root": tree.root().to_string(), "nullifier": nullifier.to_string(), "scope": 7, "signal": 1,
            "secret": secret.to_string(), "position": position, "path": path,
        });
        inputs.to_string().into_bytes()
    };
    for position in [0, 9, 14, 19] {
        noir.execute(&inputs(secrets[position], position as u64))
            .unwrap();
    }
    let error = noir.execute(&inputs(secrets[0], 1)).err().unwrap();
    assert!(
        error.to_string().ends_with("the secret is not in the tree"),
        "{error}"
    );
}

#[test]
fn errors_name_the_source_line() {
    let error = NoirProgram::from_artifact("sample", &file("ecdsa.json"))
        .err()
        .unwrap();
    assert!(
        error
            .to_string()
            .starts_with("ecdsa.nr:3: `ecdsa_secp256k1` is not supported")
    );

    let fails = |name: &str, old: &str, new: &str| {
        let inputs = String::from_utf8(file(&format!("{name}.toml"))).unwrap();
        let result = load(name).execute(inputs.replace(old, new).as_bytes());
        result.err().unwrap().to_string()
    };
    let expected = "transfer.nr:16: the program fails for these inputs: not enough";
    assert_eq!(fails("transfer", "5000", "5"), expected);
    let expected = "lookup.nr:4: the program fails for these inputs: index out of bounds";
    assert_eq!(fails("lookup", "from = 3", "from = 987654"), expected);
    assert!(
        fails("oracle", "91", "91")
            .starts_with("oracle.nr:12: the program asks the oracle `factor`")
    );
}

#[test]
fn costs_add_up_to_the_constraints() {
    for name in ["lookup", "folded", "tree"] {
        let noir = load(name);
        let costs = noir.costs_by_opcode();
        let total: usize = costs.iter().map(|cost| cost.constraints).sum();
        assert_eq!(total, noir.circuit().r1cs.constraints());
    }
    assert_eq!(load("tree").costs_by_line()[0].name, "tree.nr:3");
}
