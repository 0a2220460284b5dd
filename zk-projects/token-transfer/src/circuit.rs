//! The statement as constraints.
//!
//! | part | constraints |
//! |---|---|
//! | public key | 213 |
//! | two inputs: commitment 261, pair 242, path 3,020, nullifier 294, in the tree or of value 0: 1 | 7,636 |
//! | two outputs: commitment 261 | 522 |
//! | pair and spend, and the comparison with the public ones | 240 + 297 + 2 |
//! | nullifiers differ | 1 |
//! | six amounts below 2^128 | 774 |
//! | conservation, context | 2 |

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use gadgets::circuit::{CircuitBuilder, SynthesisError, Variable};
use gadgets::context;
use gadgets::merkle::{PathVariables, path_root};
use gadgets::nullifier::for_note_variables;
use gadgets::poseidon::hash_variables;
use gadgets::range::bits;
use proof::circuit::R1csCircuit;

use crate::statement::{AMOUNT_BITS, Input, JoinSplit, Private, public_key};

struct InputWires {
    value: Variable,
    blinding: Variable,
    in_pair: PathVariables,
    in_tree: PathVariables,
}

impl InputWires {
    fn allocate(
        circuit: &CircuitBuilder,
        input: &Input,
        owner: Fr,
    ) -> Result<Self, SynthesisError> {
        let commitment = input.commitment(owner);
        let in_pair = input.pair_path();
        let pair = in_pair.root(commitment);
        Ok(Self {
            value: circuit.private_input(input.value)?,
            blinding: circuit.private_input(input.blinding)?,
            in_pair: PathVariables::allocate(circuit, &in_pair, commitment)?,
            in_tree: PathVariables::allocate(circuit, &input.tree_path(), pair)?,
        })
    }

    /// Constrains the note to be in the tree or to have the value 0, and returns the note's
    /// nullifier.
    fn nullifier(
        &self,
        circuit: &CircuitBuilder,
        secret_key: &Variable,
        owner: &Variable,
        root: &Variable,
    ) -> Result<Variable, SynthesisError> {
        let contents = [self.value.clone(), owner.clone(), self.blinding.clone()];
        let commitment = hash_variables(circuit, &contents)?;
        let pair = path_root(circuit, &commitment, &self.in_pair)?;
        let computed = path_root(circuit, &pair, &self.in_tree)?;
        let zero = Variable::constant(Fr::ZERO);
        circuit.enforce_product(&computed.minus(root), &self.value, &zero)?;
        let mut position = self.in_pair.position();
        position.add_multiple(&self.in_tree.position(), Fr::from(2));
        for_note_variables(circuit, secret_key, &commitment, &position)
    }
}

impl R1csCircuit for JoinSplit {
    fn synthesize(circuit: &CircuitBuilder, private: &Private) -> Result<(), SynthesisError> {
        let [root, pair, spend, context] = circuit.public_inputs();

        let secret_key = circuit.private_input(private.secret_key)?;
        let key = public_key(private.secret_key);
        let [first, second] = &private.inputs;
        let first = InputWires::allocate(circuit, first, key)?;
        let second = InputWires::allocate(circuit, second, key)?;
        let mut outputs = Vec::with_capacity(2);
        for output in &private.outputs {
            let [value, owner, blinding] = [output.value, output.owner, output.blinding]
                .map(|number| circuit.private_input(number));
            outputs.push([value?, owner?, blinding?]);
        }
        let amount_in = circuit.private_input(private.amount_in)?;
        let amount_out = circuit.private_input(private.amount_out)?;

        let owner = hash_variables(circuit, std::slice::from_ref(&secret_key))?;
        let nullifiers = [
            first.nullifier(circuit, &secret_key, &owner, &root)?,
            second.nullifier(circuit, &secret_key, &owner, &root)?,
        ];
        circuit.enforce_nonzero(&nullifiers[0].minus(&nullifiers[1]))?;
        let commitments = [
            hash_variables(circuit, &outputs[0])?,
            hash_variables(circuit, &outputs[1])?,
        ];
        circuit.enforce_equal(&hash_variables(circuit, &commitments)?, &pair)?;
        let [nullifier_0, nullifier_1] = nullifiers;
        let spent = [
            nullifier_0,
            nullifier_1,
            amount_in.clone(),
            amount_out.clone(),
        ];
        circuit.enforce_equal(&hash_variables(circuit, &spent)?, &spend)?;
        conserve(
            circuit,
            [&amount_in, &first.value, &second.value],
            [&amount_out, &outputs[0][0], &outputs[1][0]],
        )?;
        context::constrain_unused_input(circuit, &context)
    }
}

/// Constrains the sum of `before` to equal the sum of `after`, and each amount to be below 2^128,
/// so that the sums cannot reach r.
fn conserve(
    circuit: &CircuitBuilder,
    before: [&Variable; 3],
    after: [&Variable; 3],
) -> Result<(), SynthesisError> {
    for amount in before.into_iter().chain(after) {
        bits(circuit, amount, AMOUNT_BITS)?;
    }
    let sum = |amounts: [&Variable; 3]| amounts[0].plus(amounts[1]).plus(amounts[2]);
    circuit.enforce_equal(&sum(before), &sum(after))
}
