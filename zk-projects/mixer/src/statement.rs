//! The statement that a withdrawal proves.
//!
//! ```text
//! public   root, nullifier_hash, context
//! private  nullifier, secret, position, path
//!
//! commitment     = P2(nullifier, secret)
//! nullifier_hash = P1(nullifier)
//! root           = the root that path leads to from commitment at position, arity 4, depth 10
//! context        is squared by one constraint, so that a proof is valid for one context only
//! ```
//!
//! `P1` and `P2` are Poseidon hashes of one and two numbers.
//!
//! The inputs, and the attacks on each of them:
//!
//! | input | chosen by | attack | prevented by |
//! |---|---|---|---|
//! | root | the prover, among roots the contract had | a root of the attacker's own tree | the contract keeps every root that its tree had |
//! | nullifier_hash | the note | withdrawing twice | the contract stores all used hashes; a note has only one |
//! | context | the contract, from the call | a copied proof sent with another recipient, relayer or fee; a proof of another chain or instance | the contract hashes `(chain id, its address, recipient, relayer, fee)` itself |
//! | position, path | the tree | a path to a leaf that is not there | constraints force each bit of the position to be 0 or 1; all paths have the same length |
//! | commitment | the depositor | an inner node or an empty leaf as a commitment | hashes of two and of four inputs differ; no known input hashes to 0 |
//!
//! Anyone can send a copied proof first. It pays the same recipient and can be sent only once.

use ark_bn254::Fr;
use ark_ff::UniformRand;
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::context::{self, abi_encode_address, abi_encode_uint};
use gadgets::merkle::{Path, Quaternary, Tree};
use gadgets::poseidon::hash;
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};
use zeroize::ZeroizeOnDrop;

use crate::note::Note;

/// Shape of the tree of commitments: 10 levels with four children per node, so at most 2^20
/// commitments.
pub const TREE: Quaternary = Quaternary::new(10);

/// The statement: the prover knows the secrets of a note in the tree, and `nullifier_hash` belongs
/// to this note.
#[derive(Debug, Clone, Copy)]
pub struct Withdraw;

/// The public inputs of [`Withdraw`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Public {
    /// A root that the tree had after the deposit.
    #[serde(with = "proof::field_text")]
    pub root: Fr,
    /// Hash of the note's nullifier, which marks the note as spent.
    #[serde(with = "proof::field_text")]
    pub nullifier_hash: Fr,
    /// Hash of the withdrawal's arguments: [`ExtData::context`].
    #[serde(with = "proof::field_text")]
    pub context: Fr,
}

/// The private inputs of [`Withdraw`]. Wiped when dropped.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub struct Private {
    /// The note's nullifier, whose hash marks the note as spent.
    #[serde(with = "proof::field_text")]
    pub nullifier: Fr,
    /// The note's second secret number. The commitment is the hash of `nullifier` and `secret`.
    #[serde(with = "proof::field_text")]
    pub secret: Fr,
    /// Index of the commitment among the leaves.
    pub position: u64,
    /// The sibling nodes from the leaf up to the root.
    #[serde(with = "proof::field_text")]
    pub path: Vec<[Fr; 3]>,
}

proof::secret_debug!(Private);

impl Private {
    pub(crate) fn commitment(&self) -> Fr {
        hash(&[self.nullifier, self.secret])
    }

    /// Returns `position` and `path` as a [`Path`].
    pub(crate) fn tree_path(&self) -> Path<3> {
        Path {
            position: self.position,
            siblings: self.path.clone(),
        }
    }
}

/// The arguments of a withdrawal, which the proof is bound to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExtData {
    /// Id of the contract's chain.
    pub chain_id: u64,
    /// The mixer's address.
    pub contract: [u8; 20],
    /// The account that gets the withdrawn amount minus the fee.
    pub recipient: [u8; 20],
    /// The account that gets the fee. Zero if the fee is 0.
    pub relayer: [u8; 20],
    /// Amount that the relayer gets from the deposit, in wei.
    pub fee: u128,
}

impl ExtData {
    /// Returns `uint256(keccak256(abi.encode(block.chainid, address(this), recipient, relayer,
    /// fee))) % r`.
    #[must_use]
    pub fn context(&self) -> Fr {
        context::hash(&[
            abi_encode_uint(self.chain_id.into()),
            abi_encode_address(self.contract),
            abi_encode_address(self.recipient),
            abi_encode_address(self.relayer),
            abi_encode_uint(self.fee),
        ])
    }
}

impl Statement for Withdraw {
    const NAME: &'static str = "mixer";

    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        PublicInput::field_element("root", "the prover, among the roots that the contract had"),
        PublicInput::field_element("nullifier_hash", "the note"),
        PublicInput::field_element("context", "the contract, from the call"),
    ];

    type Public = Public;
    type Private = Private;

    fn public_inputs(public: &Public) -> Vec<Fr> {
        vec![public.root, public.nullifier_hash, public.context]
    }

    fn check(public: &Public, private: &Private) -> Result<(), InputError> {
        let shape = TREE.check_path(private.position, &private.path);
        shape.map_err(|error| {
            InputError::new(format!("private.{}", error.field()), error.to_string())
        })?;
        if hash(&[private.nullifier]) != public.nullifier_hash {
            let problem = "is not the hash of private.nullifier";
            return Err(InputError::new("public.nullifier_hash", problem));
        }
        if private.tree_path().root(private.commitment()) != public.root {
            let problem =
                "does not lead to public.root from this commitment: was the tree rebuilt since?";
            return Err(InputError::new("private.path", problem));
        }
        Ok(())
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Public, Private) {
        let call = ExtData {
            chain_id: 31_337,
            contract: random.r#gen(),
            recipient: random.r#gen(),
            relayer: random.r#gen(),
            fee: random.r#gen(),
        };
        let note = Note::random(call.chain_id, call.contract, random);

        let mut leaves: Vec<Fr> = (0..random.gen_range(0..20))
            .map(|_| Fr::rand(random))
            .collect();
        let position = leaves.len() as u64;
        leaves.push(note.commitment());
        leaves.extend((0..random.gen_range(0..5)).map(|_| Fr::rand(random)));

        let mut tree = Tree::new(TREE);
        tree.append(&leaves).expect("there is room for 25 leaves");
        let path = tree.path(position).expect("the leaf was appended");
        (note.public(tree.root(), &call), note.private(path))
    }
}
