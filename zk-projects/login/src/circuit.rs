//! The constraints of the statement, and their number for each part.
//!
//! | part | constraints |
//! |---|---|
//! | leaf | 213 + 261 |
//! | path of ten levels, and the comparison with the root | 3,020 + 1 |
//! | pseudonym | 240 + 1 |
//! | birth has 16 bits, and is not after born_until | 17 + 17 |
//! | region has 8 bits, and is in regions | 9 + 302 |
//! | context | 1 |

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use gadgets::circuit::{CircuitBuilder, SynthesisError, Variable};
use gadgets::context;
use gadgets::merkle::{PathVariables, path_root};
use gadgets::nullifier::scoped_variables;
use gadgets::poseidon::hash_variables;
use gadgets::range::bits;
use proof::circuit::R1csCircuit;

use crate::region::MAX_REGIONS;
use crate::statement::{Credential, Private};

const DAY_BITS: usize = 16;
const REGION_BITS: usize = 8;

impl R1csCircuit for Credential {
    fn synthesize(circuit: &CircuitBuilder, private: &Private) -> Result<(), SynthesisError> {
        let [root, pseudonym, scope, born_until, regions, context] = circuit.public_inputs();
        let secret = circuit.private_input(private.secret)?;
        let birth = circuit.private_input(private.birth.into())?;
        let region = circuit.private_input(private.region.into())?;
        let blinding = circuit.private_input(private.blinding)?;
        let path = PathVariables::allocate(circuit, &private.merkle_path(), private.leaf())?;

        // Without both ranges, the prover could split the same attributes into another birth and
        // region.
        bits(circuit, &birth, DAY_BITS)?;
        let region_bits = bits(circuit, &region, REGION_BITS)?;
        let attributes = birth.plus(&region.times(Fr::from(1 << DAY_BITS)));
        let holder = hash_variables(circuit, std::slice::from_ref(&secret))?;
        let leaf = hash_variables(circuit, &[holder, attributes, blinding])?;
        circuit.enforce_equal(&path_root(circuit, &leaf, &path)?, &root)?;

        circuit.enforce_equal(&scoped_variables(circuit, &secret, &scope)?, &pseudonym)?;
        bits(circuit, &born_until.minus(&birth), DAY_BITS)?;
        let is_allowed = bit_at(circuit, &regions, &region_bits)?;
        circuit.enforce_equal(&is_allowed, &Variable::constant(Fr::ONE))?;
        context::constrain_unused_input(circuit, &context)
    }
}

/// Returns the bit of `set` whose index has the eight bits `index`. Selects one of 16 groups of 16
/// bits first, and then a bit of this group. That needs 47 constraints, and a selection among all
/// bits would need 252.
fn bit_at(
    circuit: &CircuitBuilder,
    set: &Variable,
    index: &[Variable],
) -> Result<Variable, SynthesisError> {
    let mut all = bits(circuit, set, MAX_REGIONS)?;
    all.resize(1 << REGION_BITS, Variable::constant(Fr::ZERO));
    let groups = all.chunks(16).map(Variable::from_bits).collect();
    let group = select(circuit, groups, &index[4..])?;
    select(circuit, bits(circuit, &group, 16)?, &index[..4])
}

/// Returns the element of `list` whose index has the bits `index`, lowest first.
fn select(
    circuit: &CircuitBuilder,
    mut list: Vec<Variable>,
    index: &[Variable],
) -> Result<Variable, SynthesisError> {
    for bit in index {
        let halved = list
            .chunks(2)
            .map(|pair| circuit.select(bit, &pair[1], &pair[0]));
        list = halved.collect::<Result<_, _>>()?;
    }
    Ok(list.swap_remove(0))
}
