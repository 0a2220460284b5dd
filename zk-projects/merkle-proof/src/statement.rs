//! The statement that a member proves.
//!
//! ```text
//! public   root, nullifier, scope, signal
//! private  secret, position, path
//!
//! root      = the root that path leads to from P1(secret) at position, arity 4, depth 16
//! nullifier = P2(secret, scope)
//! signal    is squared by one constraint, so that a proof is valid for one signal only
//! ```
//!
//! `signal` is the member's message, and `scope` is the subject of the message. `P1` and `P2` are
//! Poseidon hashes of one and two numbers.
//!
//! | input | chosen by | attack | prevented by |
//! |---|---|---|---|
//! | root | the prover, among roots the verifier knows | a root of the attacker's own tree | the verifier looks it up |
//! | nullifier | the member and the scope | two signals in one scope; a signal of one scope repeated in another | the verifier stores all used nullifiers; a nullifier is a hash of secret and scope |
//! | scope | the verifier | a scope that is not open | the verifier compares it |
//! | signal | the member | a copied proof with another signal | a constraint contains the signal |
//! | leaf | the member, when joining | a proof by an attacker who has the list of leaves | the leaf is a hash; its secret must be known |
//! | position, path | the tree | a path to a leaf that is not there; an inner node as a leaf | constraints force each bit of the position to be 0 or 1; all paths have the same length; a leaf is the hash of one number, an inner node that of four |
//!
//! A copied proof has the same effect as the original, and a verifier accepts it only once. If
//! there are several verifiers, the scope must name the verifier.
//!
//! # Membership of a public value
//!
//! ```text
//! public   root, leaf, signal
//! private  position, path
//!
//! root = the root that path leads to from P2("keyproof value", leaf) at position
//! ```
//!
//! This proof shows that a public value is in the tree, so the verifier does not need to hash a
//! path of 16 levels. Anyone who has the list of values can create such a proof for each of them:
//! the proof does not authenticate the prover, has no nullifier, and hides only the position. The
//! tag makes the leaf of a value differ from the leaf of a member: otherwise anyone could use the
//! value as a secret.

use ark_bn254::Fr;
use ark_ff::{PrimeField, UniformRand};
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::merkle::{Path, Quaternary, Tree};
use gadgets::nullifier;
use gadgets::poseidon::hash;
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};
use zeroize::ZeroizeOnDrop;

/// Shape of the tree: 16 levels with four children per node, so at most 2^32 leaves.
pub const TREE: Quaternary = Quaternary::new(16);

/// The statement: a member of the tree sends this message (signal) on this subject (scope).
#[derive(Debug, Clone, Copy)]
pub struct Membership;

/// The statement: a public value is in the tree.
#[derive(Debug, Clone, Copy)]
pub struct PublicMembership;

/// The public inputs of [`Membership`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Public {
    /// The current root of the tree, or an earlier one.
    #[serde(with = "proof::field_text")]
    pub root: Fr,
    /// Hash of the member's secret and `scope`. A verifier accepts it only once.
    #[serde(with = "proof::field_text")]
    pub nullifier: Fr,
    /// Subject of the member's message. A member can send one message on each subject.
    #[serde(with = "proof::field_text")]
    pub scope: Fr,
    /// The member's message, or the hash of the message.
    #[serde(with = "proof::field_text")]
    pub signal: Fr,
}

/// The private inputs of [`Membership`]. Wiped when dropped.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub struct Private {
    /// The member's secret, whose hash is the leaf.
    #[serde(with = "proof::field_text")]
    pub secret: Fr,
    /// Index of the leaf in the tree.
    pub position: u64,
    /// The sibling nodes from the leaf up to the root.
    #[serde(with = "proof::field_text")]
    pub path: Vec<[Fr; 3]>,
}

proof::secret_debug!(Private);

/// The public inputs of [`PublicMembership`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublicValue {
    /// The current root of the tree, or an earlier one.
    #[serde(with = "proof::field_text")]
    pub root: Fr,
    /// The public value that is in the tree.
    #[serde(with = "proof::field_text")]
    pub leaf: Fr,
    /// A message that the proof is bound to, or the hash of the message.
    #[serde(with = "proof::field_text")]
    pub signal: Fr,
}

/// The private inputs of [`PublicMembership`].
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ValuePath {
    /// Index of the leaf in the tree.
    pub position: u64,
    /// The sibling nodes from the leaf up to the root.
    #[serde(with = "proof::field_text")]
    pub path: Vec<[Fr; 3]>,
}

proof::secret_debug!(ValuePath);

/// Returns the leaf for a member's secret: the Poseidon hash of this number.
#[must_use]
pub fn leaf_of(secret: Fr) -> Fr {
    hash(&[secret])
}

/// Returns the domain tag of the leaves of public values: the text "keyproof value" as a number.
pub(crate) fn value_tag() -> Fr {
    Fr::from_be_bytes_mod_order(b"keyproof value")
}

/// Returns the leaf for a public value, `Poseidon("keyproof value", value)`.
#[must_use]
pub fn leaf_of_value(value: Fr) -> Fr {
    hash(&[value_tag(), value])
}

const ROOT: PublicInput = PublicInput::field_element(
    "root",
    "the prover, among the roots that the verifier knows",
);
const SIGNAL: PublicInput = PublicInput::field_element("signal", "the prover");

impl Statement for Membership {
    const NAME: &'static str = "merkle";

    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        ROOT,
        PublicInput::field_element("nullifier", "the member's secret and the scope"),
        PublicInput::field_element("scope", "the verifier"),
        SIGNAL,
    ];

    type Public = Public;
    type Private = Private;

    fn public_inputs(public: &Public) -> Vec<Fr> {
        vec![public.root, public.nullifier, public.scope, public.signal]
    }

    fn check(public: &Public, private: &Private) -> Result<(), InputError> {
        check_path(
            public.root,
            leaf_of(private.secret),
            private.position,
            &private.path,
        )?;

        if nullifier::scoped(private.secret, public.scope) != public.nullifier {
            let problem = "is not the hash of private.secret and public.scope";
            return Err(InputError::new("public.nullifier", problem));
        }
        Ok(())
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Public, Private) {
        let secret = Fr::rand(random);
        let scope = Fr::rand(random);
        let (root, path) = sample_tree(leaf_of(secret), random);

        let public = Public {
            root,
            nullifier: nullifier::scoped(secret, scope),
            scope,
            signal: Fr::rand(random),
        };
        let private = Private {
            secret,
            position: path.position,
            path: path.siblings,
        };
        (public, private)
    }
}

impl Statement for PublicMembership {
    const NAME: &'static str = "merkle-public";

    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        ROOT,
        PublicInput::field_element("leaf", "the prover"),
        SIGNAL,
    ];

    type Public = PublicValue;
    type Private = ValuePath;

    fn public_inputs(public: &PublicValue) -> Vec<Fr> {
        vec![public.root, public.leaf, public.signal]
    }

    fn check(public: &PublicValue, private: &ValuePath) -> Result<(), InputError> {
        check_path(
            public.root,
            leaf_of_value(public.leaf),
            private.position,
            &private.path,
        )
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (PublicValue, ValuePath) {
        let leaf = Fr::rand(random);
        let (root, path) = sample_tree(leaf_of_value(leaf), random);
        let public = PublicValue {
            root,
            leaf,
            signal: Fr::rand(random),
        };
        let private = ValuePath {
            position: path.position,
            path: path.siblings,
        };
        (public, private)
    }
}

fn check_path(root: Fr, leaf: Fr, position: u64, siblings: &[[Fr; 3]]) -> Result<(), InputError> {
    let shape = TREE.check_path(position, siblings);
    shape.map_err(|error| {
        InputError::new(format!("private.{}", error.field()), error.to_string())
    })?;

    let siblings = siblings.to_vec();
    if (Path { position, siblings }).root(leaf) != root {
        let problem = "does not lead to public.root from this leaf";
        return Err(InputError::new("private.path", problem));
    }
    Ok(())
}

fn sample_tree<R: RngCore>(leaf: Fr, random: &mut R) -> (Fr, Path<3>) {
    let mut leaves: Vec<Fr> = (0..random.gen_range(0..20))
        .map(|_| Fr::rand(random))
        .collect();
    let position = leaves.len() as u64;
    leaves.push(leaf);
    leaves.extend((0..random.gen_range(0..5)).map(|_| Fr::rand(random)));

    let mut tree = Tree::new(TREE);
    tree.append(&leaves).expect("there is room for 25 leaves");
    let path = tree.path(position).expect("the leaf was appended");
    (tree.root(), path)
}
