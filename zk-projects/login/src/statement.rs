//! The statement that a holder proves.
//!
//! ```text
//! public   root, pseudonym, scope, born_until, regions, context
//! private  secret, birth, region, blinding, position, path
//!
//! leaf      = P3(P1(secret), birth + 2^16 region, blinding)
//! root      = the root that path leads to from leaf at position, arity 4, depth 10
//! pseudonym = P2(secret, scope)
//! birth <= born_until,   bit number `region` of `regions` is 1
//! ```
//!
//! `P1` to `P3` are Poseidon hashes. The list of leaves is public. Without `blinding`, an attacker
//! who knows `P1(secret)` could try all dates and regions.
//!
//! | input | chosen by | attack | prevented by |
//! |---|---|---|---|
//! | root | the issuer | a list of one's own; a login after revocation | the service asks the contract `Roots` |
//! | pseudonym | secret and scope | two accounts for one holder; two services compare their users | it is a hash of both |
//! | scope | the service's address | a service asks for the pseudonym of another one | the wallet computes it from the address to which it returns |
//! | born_until | the service's clock | a holder with a wrong clock | the service computes it from its own request |
//! | regions | the service | a list that is read shifted by one | bit i is always region i |
//! | context | the service | an answer is repeated, or relayed | it is a hash of the address and of a request for one browser |

use ark_bn254::Fr;
use ark_ff::{BigInteger, PrimeField, UniformRand};
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::merkle::{Path, Quaternary, Tree};
use gadgets::nullifier;
use gadgets::poseidon::hash;
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};
use zeroize::ZeroizeOnDrop;

use crate::region::{MAX_REGIONS, Regions};

/// Shape of the issuer's list: 2^20 leaves.
pub const TREE: Quaternary = Quaternary::new(10);

/// The statement: the prover has a credential with a minimum age and one of some regions.
#[derive(Debug, Clone, Copy)]
pub struct Credential;

/// The public inputs of [`Credential`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Public {
    /// Root of the issuer's list.
    #[serde(with = "proof::field_text")]
    pub root: Fr,
    /// The holder's name at this service.
    #[serde(with = "proof::field_text")]
    pub pseudonym: Fr,
    /// The number that stands for the service.
    #[serde(with = "proof::field_text")]
    pub scope: Fr,
    /// The last allowed [day](crate::day::Day) of birth.
    #[serde(with = "proof::field_text")]
    pub born_until: Fr,
    /// The allowed [regions](Regions::number).
    #[serde(with = "proof::field_text")]
    pub regions: Fr,
    /// The number that stands for this login.
    #[serde(with = "proof::field_text")]
    pub context: Fr,
}

/// The private inputs of [`Credential`]. Wiped when dropped.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub struct Private {
    /// The holder's secret, which the issuer does not know.
    #[serde(with = "proof::field_text")]
    pub secret: Fr,
    /// The [day](crate::day::Day) of birth.
    pub birth: u16,
    /// The number of the [region](crate::region::Region).
    pub region: u8,
    /// A random number that hides birth and region in the leaf.
    #[serde(with = "proof::field_text")]
    pub blinding: Fr,
    /// Index of the leaf in the list.
    pub position: u64,
    /// The sibling nodes from the leaf up to the root.
    #[serde(with = "proof::field_text")]
    pub path: Vec<[Fr; 3]>,
}

proof::secret_debug!(Private);

impl Private {
    pub(crate) fn leaf(&self) -> Fr {
        leaf_of(hash(&[self.secret]), self.birth, self.region, self.blinding)
    }

    pub(crate) fn merkle_path(&self) -> Path<3> {
        Path {
            position: self.position,
            siblings: self.path.clone(),
        }
    }
}

/// Returns a credential's leaf, `Poseidon(holder, birth + 2^16 region, blinding)`, where `holder`
/// is `Poseidon(secret)`.
#[must_use]
pub fn leaf_of(holder: Fr, birth: u16, region: u8, blinding: Fr) -> Fr {
    let attributes = u32::from(birth) | u32::from(region) << u16::BITS;
    hash(&[holder, attributes.into(), blinding])
}

impl Statement for Credential {
    const NAME: &'static str = "login";

    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        PublicInput::field_element("root", "the issuer"),
        PublicInput::field_element("pseudonym", "the holder's secret and the scope"),
        PublicInput::field_element("scope", "the service"),
        PublicInput::field_element("born_until", "the service"),
        PublicInput::field_element("regions", "the service"),
        PublicInput::field_element("context", "the service"),
    ];

    type Public = Public;
    type Private = Private;

    fn public_inputs(public: &Public) -> Vec<Fr> {
        let Public {
            root,
            pseudonym,
            scope,
            born_until,
            regions,
            context,
        } = *public;
        vec![root, pseudonym, scope, born_until, regions, context]
    }

    fn check(public: &Public, private: &Private) -> Result<(), InputError> {
        let shape = TREE.check_path(private.position, &private.path);
        shape.map_err(|error| {
            InputError::new(format!("private.{}", error.field()), error.to_string())
        })?;

        let regions = public.regions.into_bigint();
        let (field, problem) = if private.merkle_path().root(private.leaf()) != public.root {
            (
                "private.path",
                "does not lead to public.root from this credential",
            )
        } else if nullifier::scoped(private.secret, public.scope) != public.pseudonym {
            (
                "public.pseudonym",
                "is not the hash of private.secret and public.scope",
            )
        } else if public.born_until - Fr::from(private.birth) > Fr::from(u16::MAX) {
            // As in the circuit, a negative difference wraps around to a number near r.
            ("private.birth", "is after public.born_until")
        } else if regions.num_bits() as usize > MAX_REGIONS {
            ("public.regions", "has more than 253 bits")
        } else if !regions.get_bit(private.region.into()) {
            ("private.region", "is not in public.regions")
        } else {
            return Ok(());
        };
        Err(InputError::new(field, problem))
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Public, Private) {
        let mut private = Private {
            secret: Fr::rand(random),
            birth: random.gen_range(20_000..30_000),
            region: random.gen_range(0..250),
            blinding: Fr::rand(random),
            position: random.gen_range(1..20),
            path: Vec::new(),
        };

        let mut leaves: Vec<Fr> = (0..20).map(|_| Fr::rand(random)).collect();
        leaves[private.position as usize] = private.leaf();
        let mut tree = Tree::new(TREE);
        tree.append(&leaves).expect("there is room for 20 leaves");
        private.path = tree
            .path(private.position)
            .expect("the leaf exists")
            .siblings;

        let scope = Fr::rand(random);
        let public = Public {
            root: tree.root(),
            pseudonym: nullifier::scoped(private.secret, scope),
            scope,
            born_until: Fr::from(39_000),
            regions: Regions::all().number(),
            context: Fr::rand(random),
        };
        (public, private)
    }
}
