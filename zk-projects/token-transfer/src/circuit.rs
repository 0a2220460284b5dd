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
use gadgets::context;
use gadgets::merkle::{PathVariables, path_root};
use gadgets::nullifier::for_note_variables;
use gadgets::poseidon::hash_variables;
use gadgets::prelude::*;
use gadgets::range::bits;
use proof::circuit::{R1csCircuit, unpack};

use crate::statement::{AMOUNT_BITS, Input, JoinSplit, Private, public_key};

/// Index of the value among the wires of a new note: value, owner, blinding.
const VALUE: usize = 0;

/// The wires of a note that is spent.
struct InputWires {
    value: FpVar<Fr>,
    blinding: FpVar<Fr>,
    in_pair: PathVariables,
    in_tree: PathVariables,
}

impl InputWires {
    fn allocate(
        cs: &ConstraintSystemRef<Fr>,
        input: &Input,
        owner: Fr,
    ) -> Result<Self, SynthesisError> {
        let commitment = input.commitment(owner);
        let in_pair = input.pair_path();
        let pair = in_pair.root(commitment);
        Ok(Self {
            value: private_input(cs, "value", || Ok(input.value))?,
            blinding: private_input(cs, "blinding", || Ok(input.blinding))?,
            in_pair: PathVariables::private_input(cs, "pair", 1, || Ok((in_pair, commitment)))?,
            in_tree: PathVariables::private_input(cs, "path", input.path.len(), || {
                Ok((input.tree_path(), pair))
            })?,
        })
    }

    /// Constrains the note to be in the tree or to have the value 0, and returns the note's
    /// nullifier.
    fn nullifier(
        &self,
        secret_key: &FpVar<Fr>,
        owner: &FpVar<Fr>,
        root: &FpVar<Fr>,
    ) -> Result<FpVar<Fr>, SynthesisError> {
        let contents = [self.value.clone(), owner.clone(), self.blinding.clone()];
        let commitment = hash_variables(&contents)?;

        let pair = path_root(&commitment, &self.in_pair)?;
        let computed = path_root(&pair, &self.in_tree)?;
        // Merkle membership: without it, the prover could spend an invented note. The product is 0
        // if and only if the roots are equal or the value is 0, which exempts dummy inputs.
        (computed - root).mul_equals(&self.value, &FpVar::zero())?;

        // The position comes from the bits of the path just checked: a free position would give one
        // note many nullifiers. With no position at all, two identical notes would share a
        // nullifier, and their recipient could spend only one (Zcash's Faerie Gold attack).
        let position = self.in_pair.position() + self.in_tree.position().double()?;
        for_note_variables(secret_key, &commitment, &position)
    }
}

impl R1csCircuit for JoinSplit {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        let [root, pair, spend, context] = unpack(public);

        let secret_key = private_input(cs, "secret_key", || Ok(private.secret_key))?;
        let key = public_key(private.secret_key);
        let [first, second] = &private.inputs;
        let first = InputWires::allocate(cs, first, key)?;
        let second = InputWires::allocate(cs, second, key)?;

        let mut outputs = Vec::with_capacity(2);
        for output in &private.outputs {
            let note = [output.value, output.owner, output.blinding];
            outputs.push(private_inputs(cs, "output", note.len(), || Ok(note))?);
        }
        let amount_in = private_input(cs, "amount_in", || Ok(private.amount_in))?;
        let amount_out = private_input(cs, "amount_out", || Ok(private.amount_out))?;

        // Spend authority: owner = P1(secret_key). If `owner` were a free input, a note's sender,
        // who knows its opening, could spend it too, and each key would give it a new nullifier.
        let owner = hash_variables(std::slice::from_ref(&secret_key))?;
        let nullifiers = [
            first.nullifier(&secret_key, &owner, root)?,
            second.nullifier(&secret_key, &owner, root)?,
        ];
        // A note that is used as both inputs would count twice in the balance equation.
        nullifiers[0].enforce_not_equal(&nullifiers[1])?;

        // The contract appends `pair` to the tree. Without this equality, that leaf could commit to
        // notes of higher value than the outputs that are balanced below.
        let commitments = [hash_variables(&outputs[0])?, hash_variables(&outputs[1])?];
        hash_variables(&commitments)?.enforce_equal(pair)?;

        // The contract computes `spend` from the nullifiers it records and the amounts it moves.
        // Without this equality, the prover could double-spend under made-up nullifiers, or
        // withdraw more than `amount_out`.
        let [nullifier_0, nullifier_1] = nullifiers;
        let spent = [
            nullifier_0,
            nullifier_1,
            amount_in.clone(),
            amount_out.clone(),
        ];
        hash_variables(&spent)?.enforce_equal(spend)?;

        // The balance equation prevents minting. It holds only modulo r, hence the range checks:
        // without them, outputs of 100 and r - 100 would balance inputs of 0.
        conserve(
            [&amount_in, &first.value, &second.value],
            [&amount_out, &outputs[0][VALUE], &outputs[1][VALUE]],
        )?;

        // Binds the proof to recipient, relayer, fee and ciphertexts, so that a front-runner can
        // neither redirect a withdrawal nor make the new notes undecryptable.
        context::constrain_unused_input(context)
    }
}

/// Constrains the sum of `before` to equal the sum of `after`, and each amount to be below 2^128,
/// so that the sums cannot reach r.
fn conserve(before: [&FpVar<Fr>; 3], after: [&FpVar<Fr>; 3]) -> Result<(), SynthesisError> {
    for amount in before.into_iter().chain(after) {
        bits(amount, AMOUNT_BITS)?;
    }
    let sum = |amounts: [&FpVar<Fr>; 3]| amounts[0] + amounts[1] + amounts[2];
    sum(before).enforce_equal(&sum(after))
}
