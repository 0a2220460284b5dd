//! Translates ACIR's black box functions.
//!
//! The compiler removes the range checks that a black box implies, such as those of the operands of
//! XOR. So each function here enforces the range of each of its inputs.

use acir::FieldElement;
use acir::circuit::opcodes::{BlackBoxFuncCall, FunctionInput};
use acir::native_types::Witness;

use super::Frame;
use crate::builder::{Builder, Sum};
use crate::constraints::bits::{self, Bits, MAX_BITS};
use crate::constraints::curve::{self, Point, SCALAR_HALVES};
use crate::constraints::{blake, keccak, poseidon2, sha256};
use crate::error::NoirError;

type Call = BlackBoxFuncCall<FieldElement>;
type Input = FunctionInput<FieldElement>;

/// Upper bounds of the constraints for a byte of a hashed message, and for a product of a point and
/// a scalar.
const BYTE_COST: usize = 350;
const PRODUCT_COST: usize = 2700;

const ECDSA: &str = "it would need more than a million constraints; check the signature in the contract, or use a signature on the embedded curve";
const RECURSION: &str =
    "it verifies proofs of Barretenberg, another proof system; verify each proof separately";
const AES: &str = "it has no translation to R1CS here; encrypt with a key stream from Poseidon2";

impl Frame<'_, '_> {
    pub(super) fn black_box(&mut self, call: &Call) -> Result<(), NoirError> {
        match call {
            // Every field element has at most 254 bits.
            Call::RANGE { num_bits, .. } if *num_bits as usize > MAX_BITS => {}
            Call::RANGE { input, num_bits } => drop(self.words(&[*input], *num_bits as usize)),
            Call::AND {
                lhs,
                rhs,
                num_bits,
                output,
            } => {
                self.bitwise(bits::and, [*lhs, *rhs], *num_bits as usize, *output)?;
            }
            Call::XOR {
                lhs,
                rhs,
                num_bits,
                output,
            } => {
                self.bitwise(bits::xor, [*lhs, *rhs], *num_bits as usize, *output)?;
            }
            Call::Poseidon2Permutation { inputs, outputs } => self.poseidon2(inputs, outputs)?,
            Call::Sha256Compression {
                inputs,
                hash_values,
                outputs,
            } => {
                let block = self.words(&inputs[..], 32);
                let state = self.words(&hash_values[..], 32);
                let state = sha256::compress(self.builder(), block, &state);
                self.assign_words(&outputs[..], state);
            }
            Call::Keccakf1600 { inputs, outputs } => {
                let lanes = self.words(&inputs[..], 64);
                let lanes = keccak::permute(self.builder(), lanes);
                self.assign_words(&outputs[..], lanes);
            }
            Call::Blake2s { inputs, outputs } => self.hash(blake::blake2s, inputs, outputs)?,
            Call::Blake3 { inputs, outputs } => self.hash(blake::blake3, inputs, outputs)?,
            Call::EmbeddedCurveAdd {
                input1,
                input2,
                predicate,
                outputs,
            } => {
                self.add_points([**input1, **input2], *predicate, *outputs);
            }
            Call::MultiScalarMul {
                points,
                scalars,
                predicate,
                outputs,
            } => {
                self.multiply_points(points, scalars, *predicate, *outputs)?;
            }
            Call::EcdsaSecp256k1 { .. } | Call::EcdsaSecp256r1 { .. } => {
                return Err(self.unsupported(call.name(), ECDSA));
            }
            Call::RecursiveAggregation { .. } => {
                return Err(self.unsupported(call.name(), RECURSION));
            }
            Call::AES128Encrypt { .. } => return Err(self.unsupported(call.name(), AES)),
        }
        Ok(())
    }

    fn bitwise(
        &mut self,
        operation: fn(&mut Builder, &[Sum], &[Sum]) -> Bits,
        operands: [Input; 2],
        width: usize,
        output: Witness,
    ) -> Result<(), NoirError> {
        if width > MAX_BITS {
            let advice = "split the operands into smaller integers";
            return Err(self.unsupported("AND or XOR of 254 bits", advice));
        }

        let operands = self.words(&operands, width);
        let result = operation(self.builder(), &operands[0], &operands[1]);
        self.assign_words(&[output], vec![result]);
        Ok(())
    }

    fn poseidon2(&mut self, inputs: &[Input], outputs: &[Witness]) -> Result<(), NoirError> {
        let inputs = <[Input; 4]>::try_from(inputs).ok();
        let Some(inputs) = inputs.filter(|_| outputs.len() == 4) else {
            let advice = "on BN254, its state must have four elements";
            return Err(self.unsupported("poseidon2_permutation", advice));
        };

        let state = inputs.map(|input| self.input(input));
        let state = poseidon2::permute(self.builder(), &state);
        for (output, word) in outputs.iter().zip(state) {
            self.assign(*output, word);
        }
        Ok(())
    }

    fn hash(
        &mut self,
        function: fn(&mut Builder, &[Bits]) -> Vec<Bits>,
        inputs: &[Input],
        outputs: &[Witness; 32],
    ) -> Result<(), NoirError> {
        self.check_room_for(inputs.len().saturating_mul(BYTE_COST))?;
        let message = self.words(inputs, 8);
        let digest = function(self.builder(), &message);
        self.assign_words(outputs, digest);
        Ok(())
    }

    /// If the predicate is 0, both points are replaced by infinity. Then they may be invalid, and
    /// the result is infinity.
    fn add_points(
        &mut self,
        points: [[Input; 2]; 2],
        predicate: Input,
        (x_output, y_output): (Witness, Witness),
    ) {
        let predicate = self.predicate(predicate);
        let [a, b] = points.map(|point| {
            let point = self.point(point).only_if(self.builder(), &predicate);
            curve::enforce_valid(self.builder(), &point);
            point
        });

        let sum = curve::add(self.builder(), &a, &b);
        self.assign(x_output, sum.x);
        self.assign(y_output, sum.y);
    }

    /// If the predicate is 0, each scalar is replaced by 0, and each point that could be invalid by
    /// infinity.
    fn multiply_points(
        &mut self,
        points: &[Input],
        scalars: &[Input],
        predicate: Input,
        (x_output, y_output): (Witness, Witness),
    ) -> Result<(), NoirError> {
        if points.len() != scalars.len() || !points.len().is_multiple_of(2) {
            return Err(self.malformed("has different numbers of points and scalars"));
        }
        self.check_room_for((points.len() / 2).saturating_mul(PRODUCT_COST))?;

        let predicate = self.predicate(predicate);
        let mut total: Option<Point> = None;
        // Two inputs make a point (x and y), and two make a scalar (its low and its high half).
        let (points, _) = points.as_chunks::<2>();
        for (point, scalar) in points.iter().zip(scalars.chunks(2)) {
            let mut point = self.point(*point);
            if !point.is_valid_constant() {
                point = point.only_if(self.builder(), &predicate);
                curve::enforce_valid(self.builder(), &point);
            }

            let mut bits = Vec::new();
            for (half, width) in scalar.iter().zip(SCALAR_HALVES) {
                let half = self.input(*half);
                let half = self.builder().multiply(&predicate, &half);
                bits.extend(self.bits(&half, width));
            }

            let product = curve::multiply(self.builder(), &point, &bits);
            total = Some(match total {
                None => product,
                Some(sum) => curve::add(self.builder(), &sum, &product),
            });
        }

        let total = total.unwrap_or_default();
        self.assign(x_output, total.x);
        self.assign(y_output, total.y);
        Ok(())
    }

    fn input(&mut self, input: Input) -> Sum {
        match input {
            Input::Constant(value) => Sum::constant(value.into_repr()),
            Input::Witness(witness) => self.sum(witness),
        }
    }

    fn point(&mut self, coordinates: [Input; 2]) -> Point {
        let [x, y] = coordinates.map(|input| self.input(input));
        Point { x, y }
    }

    /// Enforces that a predicate is 0 or 1, and returns it.
    fn predicate(&mut self, input: Input) -> Sum {
        let predicate = self.input(input);
        self.bits(&predicate, 1);
        predicate
    }

    /// Enforces that each input has at most `width` bits, and returns the bits.
    fn words(&mut self, inputs: &[Input], width: usize) -> Vec<Bits> {
        let word = |input: &Input| {
            let sum = self.input(*input);
            self.bits(&sum, width)
        };
        inputs.iter().map(word).collect()
    }

    /// Assigns numbers to witnesses, and keeps their bits for later opcodes.
    fn assign_words(&mut self, outputs: &[Witness], words: Vec<Bits>) {
        for (output, word) in outputs.iter().zip(words) {
            self.assign(*output, bits::pack(&word));
            let sum = self.sum(*output);
            self.shared.bits.entry(sum).or_insert(word);
        }
    }
}
