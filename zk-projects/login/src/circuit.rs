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
use gadgets::circuit::select;
use gadgets::context;
use gadgets::merkle::{PathVariables, path_root};
use gadgets::nullifier::scoped_variables;
use gadgets::poseidon::hash_variables;
use gadgets::prelude::*;
use gadgets::range::bits;
use proof::circuit::{R1csCircuit, unpack};

use crate::region::MAX_REGIONS;
use crate::statement::{Credential, Private};

const DAY_BITS: usize = 16;
const REGION_BITS: usize = 8;
/// Number of regions in each group of [`bit_at`].
const GROUP_SIZE: usize = 16;

impl R1csCircuit for Credential {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        let [root, pseudonym, scope, born_until, regions, context] = unpack(public);
        let secret = private_input(cs, "secret", || Ok(private.secret))?;
        let birth = private_input(cs, "birth", || Ok(private.birth.into()))?;
        let region = private_input(cs, "region", || Ok(private.region.into()))?;
        let blinding = private_input(cs, "blinding", || Ok(private.blinding))?;
        let path = PathVariables::private_input(cs, "path", private.path.len(), || {
            Ok((private.merkle_path(), private.leaf()))
        })?;

        // The leaf commits only to birth + 2^16 region. The two range checks make this packing
        // injective: otherwise the prover could open it to another birth date and region.
        bits(&birth, DAY_BITS)?;
        let region_bits = bits(&region, REGION_BITS)?;
        let attributes = &birth + region * Fr::from(1 << DAY_BITS);

        // Membership in the issuer's tree certifies the attributes, which the prover could
        // otherwise invent. Requiring the preimage of `holder` keeps the issuer, who knows the
        // leaf's three inputs, from using the credential.
        let holder = hash_variables(std::slice::from_ref(&secret))?;
        let leaf = hash_variables(&[holder, attributes, blinding])?;
        path_root(&leaf, &path)?.enforce_equal(root)?;

        // Sybil resistance: with an unconstrained pseudonym, one credential could open any number
        // of accounts at a service, or log in to another holder's account.
        scoped_variables(&secret, scope)?.enforce_equal(pseudonym)?;

        // The age check, birth <= born_until. For a later birth date, the difference wraps around
        // to a field element near r, which fails the range check.
        bits(&(born_until - birth), DAY_BITS)?;

        // The region check. Its index bits decompose the same `region` that the leaf contains: with
        // free bits, the prover could point at any allowed region.
        let is_excluded = FpVar::one() - bit_at(regions, &region_bits)?;
        is_excluded.enforce_equal(&FpVar::zero())?;

        // Binds the proof to one request of one service, which prevents replay in another session.
        context::constrain_unused_input(context)
    }
}

/// Returns the bit of `set` whose index has the eight bits `index`. Selects one of 16 groups of 16
/// bits first, and then a bit of this group. That needs 47 constraints, and a selection among all
/// bits would need 252.
fn bit_at(set: &FpVar<Fr>, index: &[Boolean<Fr>]) -> Result<FpVar<Fr>, SynthesisError> {
    let (index_in_group, group_index) = index.split_at(GROUP_SIZE.ilog2() as usize);

    let mut all = bits(set, MAX_REGIONS)?;
    all.resize(1 << REGION_BITS, Boolean::FALSE);
    let groups = all.chunks(GROUP_SIZE).map(Boolean::le_bits_to_fp);
    let group = element_at(groups.collect::<Result<_, _>>()?, group_index);

    let group = bits(&group, GROUP_SIZE)?.into_iter().map(FpVar::from);
    Ok(element_at(group.collect(), index_in_group))
}

/// Returns the element of `list` whose index has the bits `index`, lowest first.
fn element_at(mut list: Vec<FpVar<Fr>>, index: &[Boolean<Fr>]) -> FpVar<Fr> {
    // A circuit cannot index by a secret. So each bit keeps one element of every pair.
    for bit in index {
        let halved = list.chunks(2).map(|pair| select(bit, &pair[1], &pair[0]));
        list = halved.collect();
    }
    list.swap_remove(0)
}
