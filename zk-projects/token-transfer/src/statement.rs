//! The statement that a transfer proves.
//!
//! ```text
//! public   root, pair, spend, context
//! private  secret_key, two inputs (value, blinding, place in the tree), two outputs (value, owner, blinding), amount_in, amount_out
//!
//! for each input   commitment = P3(value, P1(secret_key), blinding)
//!                  nullifier  = P4(tag, secret_key, commitment, position)
//!                  value = 0, or root is the root that the path leads to from the pair with commitment at position
//! for each output  commitment = P3(value, owner, blinding)
//! pair    = P2(both output commitments)
//! spend   = P4(both nullifiers, amount_in, amount_out), the nullifiers being different
//! amount_in + values of inputs = values of outputs + amount_out, each of the six below 2^128
//! context is squared by one constraint, so that a proof is valid for one context only
//! ```
//!
//! The position of a note is twice that of its pair, plus one for the second of the pair. An input
//! of value 0 (a dummy) need not be in the tree. It fills the place of a missing input.
//!
//! | input | chosen by | attack | prevented by |
//! |---|---|---|---|
//! | root | the prover, among roots the contract had | notes in the attacker's own tree | the contract keeps every root that its tree had |
//! | pair | the prover | making notes without value | conservation; ranges, so that no sum wraps at r |
//! | spend | the contract, from nullifiers and amounts | spending twice, other amounts than paid | the contract hashes them itself; one nullifier for each note and position; the two differ |
//! | context | the contract, from the call | a copied proof with another recipient, relayer, fee, token or ciphertext | the contract hashes all of them, its address and the chain id |
//!
//! The fee is a part of `amount_out`: the contract pays `fee` to the relayer and the rest to the
//! recipient.
//!
//! Anyone can send a copied proof first. It has the same effect and can be sent only once. A second
//! note with the same content has another position and therefore another nullifier.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, BigInteger, PrimeField, UniformRand};
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::context::{self, abi_encode_address, abi_encode_uint, keccak};
use gadgets::merkle::{Path, Quaternary, Tree};
use gadgets::nullifier;
use gadgets::poseidon::hash;
use proof::statement::{InputError, PublicInput, Statement};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// Shape of the tree: 10 levels with four children per node, so at most 2^20 leaves. Each leaf is
/// the hash of a pair of commitments.
pub const TREE: Quaternary = Quaternary::new(10);
/// Maximum length of an amount in bits.
pub const AMOUNT_BITS: usize = 128;

/// The statement: the prover spends notes of the tree, and creates new notes. No tokens are created
/// or lost.
#[derive(Debug, Clone, Copy)]
pub struct JoinSplit;

/// The public inputs of [`JoinSplit`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Public {
    /// The current root of the tree, or an earlier one.
    #[serde(with = "proof::field_text")]
    pub root: Fr,
    /// Hash of the commitments to the two new notes.
    #[serde(with = "proof::field_text")]
    pub pair: Fr,
    /// Hash of the spent notes' nullifiers and the public amounts.
    #[serde(with = "proof::field_text")]
    pub spend: Fr,
    /// Hash of the transfer's arguments: [`ExtData::context`].
    #[serde(with = "proof::field_text")]
    pub context: Fr,
}

/// A note that is spent.
#[derive(Clone, Serialize, Deserialize, Zeroize)]
#[serde(deny_unknown_fields)]
pub struct Input {
    /// Amount in the token's smallest unit; 0 for a dummy note.
    #[serde(with = "proof::field_text")]
    pub value: Fr,
    /// Random number that hides the value in the commitment.
    #[serde(with = "proof::field_text")]
    pub blinding: Fr,
    /// The commitment to the other note in the same leaf. Each leaf of the tree is the hash of two
    /// commitments.
    #[serde(with = "proof::field_text")]
    pub other: Fr,
    /// Position of the note: twice the index of its leaf, plus one for the second note of the
    /// leaf.
    pub position: u64,
    /// The sibling nodes from the leaf up to the root.
    #[serde(with = "proof::field_text")]
    pub path: Vec<[Fr; 3]>,
}

/// A note that is created.
#[derive(Clone, Serialize, Deserialize, Zeroize)]
#[serde(deny_unknown_fields)]
pub struct Output {
    /// Amount in the token's smallest unit.
    #[serde(with = "proof::field_text")]
    pub value: Fr,
    /// The owner's public key.
    #[serde(with = "proof::field_text")]
    pub owner: Fr,
    /// Random number that hides the value in the commitment.
    #[serde(with = "proof::field_text")]
    pub blinding: Fr,
}

/// The private inputs of [`JoinSplit`]. Wiped when dropped.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub struct Private {
    /// The secret key of the owner of both spent notes.
    #[serde(with = "proof::field_text")]
    pub secret_key: Fr,
    /// The notes that are spent.
    pub inputs: [Input; 2],
    /// The notes that are created.
    pub outputs: [Output; 2],
    /// Amount that the sender pays to the contract.
    #[serde(with = "proof::field_text")]
    pub amount_in: Fr,
    /// Amount that the contract pays out, including the relayer's fee.
    #[serde(with = "proof::field_text")]
    pub amount_out: Fr,
}

proof::secret_debug!(Private);

/// Returns the public key `Poseidon(secret_key)`.
#[must_use]
pub fn public_key(secret_key: Fr) -> Fr {
    hash(&[secret_key])
}

/// Returns the note commitment `Poseidon(value, owner, blinding)`.
#[must_use]
pub fn commitment(value: Fr, owner: Fr, blinding: Fr) -> Fr {
    hash(&[value, owner, blinding])
}

impl Input {
    /// Returns the path from the note's leaf to the root of the tree.
    pub(crate) fn tree_path(&self) -> Path<3> {
        Path {
            position: self.position >> 1,
            siblings: self.path.clone(),
        }
    }

    /// Returns the path from the note's commitment to its leaf: the leaf is the root of a tree with
    /// two commitments.
    pub(crate) fn pair_path(&self) -> Path<1> {
        Path {
            position: self.position & 1,
            siblings: vec![[self.other]],
        }
    }

    /// Returns the commitment `Poseidon(value, owner, blinding)`. `owner` is a public key.
    pub(crate) fn commitment(&self, owner: Fr) -> Fr {
        commitment(self.value, owner, self.blinding)
    }
}

impl Output {
    /// Returns the commitment `Poseidon(value, owner, blinding)`.
    #[must_use]
    pub fn commitment(&self) -> Fr {
        commitment(self.value, self.owner, self.blinding)
    }
}

impl Private {
    /// Returns each input's nullifier, `Poseidon(tag, secret_key, commitment, position)`, which the
    /// contract publishes.
    #[must_use]
    pub fn nullifiers(&self) -> [Fr; 2] {
        let owner = public_key(self.secret_key);
        self.inputs.each_ref().map(|input| {
            nullifier::for_note(self.secret_key, input.commitment(owner), input.position)
        })
    }

    /// Returns the commitments of the outputs, which the contract publishes.
    #[must_use]
    pub fn commitments(&self) -> [Fr; 2] {
        self.outputs.each_ref().map(Output::commitment)
    }

    /// Returns the public inputs that belong to these private inputs and to the arguments in
    /// `call`.
    #[must_use]
    pub fn public(&self, root: Fr, call: &ExtData) -> Public {
        let [first, second] = self.nullifiers();
        Public {
            root,
            pair: hash(&self.commitments()),
            spend: hash(&[first, second, self.amount_in, self.amount_out]),
            context: call.context(),
        }
    }
}

/// The arguments of a transfer, which the proof is bound to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExtData {
    /// Id of the contract's chain.
    pub chain_id: u64,
    /// The shielding contract's address.
    pub contract: [u8; 20],
    /// The token's address.
    pub token: [u8; 20],
    /// The account that gets the withdrawn amount minus the fee.
    pub recipient: [u8; 20],
    /// The account that gets the fee. Zero if the fee is 0.
    pub relayer: [u8; 20],
    /// The part of the withdrawn amount that the relayer gets.
    pub fee: u128,
    /// The new notes, each encrypted to its owner, in the order of the commitments.
    pub ciphertexts: [Vec<u8>; 2],
}

impl ExtData {
    /// Returns `uint256(keccak256(abi.encode(block.chainid, address(this), token, recipient,
    /// relayer, fee, keccak256(ciphertext_0), keccak256(ciphertext_1)))) % r`.
    #[must_use]
    pub fn context(&self) -> Fr {
        let [first, second] = self.ciphertexts.each_ref().map(|bytes| keccak(bytes));
        context::hash(&[
            abi_encode_uint(self.chain_id.into()),
            abi_encode_address(self.contract),
            abi_encode_address(self.token),
            abi_encode_address(self.recipient),
            abi_encode_address(self.relayer),
            abi_encode_uint(self.fee),
            first,
            second,
        ])
    }
}

impl Statement for JoinSplit {
    const NAME: &'static str = "token";

    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        PublicInput::field_element("root", "the prover, among the roots that the contract had"),
        PublicInput::field_element("pair", "the prover"),
        PublicInput::field_element(
            "spend",
            "the contract, from nullifiers and amounts of the call",
        ),
        PublicInput::field_element("context", "the contract, from the call"),
    ];

    type Public = Public;
    type Private = Private;

    fn public_inputs(public: &Public) -> Vec<Fr> {
        vec![public.root, public.pair, public.spend, public.context]
    }

    fn check(public: &Public, private: &Private) -> Result<(), InputError> {
        check_amounts(private)?;

        let owner = public_key(private.secret_key);
        for (index, input) in private.inputs.iter().enumerate() {
            let field = format!("private.inputs[{index}]");
            check_input(public.root, owner, &field, input)?;
        }

        let [first, second] = private.nullifiers();
        if first == second {
            return Err(InputError::new("private.inputs", "are the same note"));
        }

        if hash(&private.commitments()) != public.pair {
            return Err(InputError::new(
                "public.pair",
                "is not the hash of the outputs' commitments",
            ));
        }
        if hash(&[first, second, private.amount_in, private.amount_out]) != public.spend {
            let problem = "is not the hash of the inputs' nullifiers and the amounts";
            return Err(InputError::new("public.spend", problem));
        }
        Ok(())
    }

    fn example<R: RngCore + CryptoRng>(random: &mut R) -> (Public, Private) {
        sample(random)
    }
}

fn check_amounts(private: &Private) -> Result<(), InputError> {
    let [input_0, input_1] = &private.inputs;
    let [output_0, output_1] = &private.outputs;
    for (field, amount) in [
        ("private.inputs[0].value", input_0.value),
        ("private.inputs[1].value", input_1.value),
        ("private.outputs[0].value", output_0.value),
        ("private.outputs[1].value", output_1.value),
        ("private.amount_in", private.amount_in),
        ("private.amount_out", private.amount_out),
    ] {
        if amount.into_bigint().num_bits() > AMOUNT_BITS as u32 {
            return Err(InputError::new(field, "is not below 2^128"));
        }
    }

    let spent = private.amount_in + input_0.value + input_1.value;
    if spent != output_0.value + output_1.value + private.amount_out {
        let problem = "the new notes and amount_out do not add up to the spent notes and amount_in";
        return Err(InputError::new("private.outputs", problem));
    }
    Ok(())
}

fn check_input(root: Fr, owner: Fr, field: &str, input: &Input) -> Result<(), InputError> {
    let shape = TREE.check_path(input.position >> 1, &input.path);
    shape.map_err(|error| {
        InputError::new(format!("{field}.{}", error.field()), error.to_string())
    })?;

    let pair = input.pair_path().root(input.commitment(owner));
    if input.value != Fr::ZERO && input.tree_path().root(pair) != root {
        let problem = "does not lead to public.root from this note";
        return Err(InputError::new(format!("{field}.path"), problem));
    }
    Ok(())
}

/// Creates an example: a transfer from an owner who spends two notes, or one note and a dummy of
/// value 0.
fn sample<R: RngCore + CryptoRng>(random: &mut R) -> (Public, Private) {
    let secret_key = Fr::rand(random);
    let owner = public_key(secret_key);
    let second: u64 = if random.r#gen() { random.r#gen() } else { 0 };
    let values = [random.r#gen::<u64>(), second].map(Fr::from);
    let blindings = [Fr::rand(random), Fr::rand(random)];
    let others = [Fr::rand(random), Fr::rand(random)];
    let sides: [u64; 2] = [random.gen_range(0..2), random.gen_range(0..2)];
    let mut inputs = [0, 1].map(|i| Input {
        value: values[i],
        blinding: blindings[i],
        other: others[i],
        position: sides[i],
        path: Vec::new(),
    });

    // The two notes follow some leaves of other users.
    let mut leaves: Vec<Fr> = (0..random.gen_range(0..9))
        .map(|_| Fr::rand(random))
        .collect();
    let first_leaf = leaves.len() as u64;
    for input in &inputs {
        leaves.push(input.pair_path().root(input.commitment(owner)));
    }
    let mut tree = Tree::new(TREE);
    tree.append(&leaves).expect("there is room for ten leaves");

    for (leaf, input) in (first_leaf..).zip(&mut inputs) {
        input.position += 2 * leaf;
        input.path = tree.path(leaf).expect("the leaf was appended").siblings;
    }

    let amount_in = Fr::from(random.r#gen::<u32>());
    let amount_out = Fr::from(random.gen_range(0..1000_u32));
    let change = Fr::from(random.gen_range(0..1000_u32));
    let total = values[0] + values[1] + amount_in;
    let outputs = [total - amount_out - change, change].map(|value| Output {
        value,
        owner: Fr::rand(random),
        blinding: Fr::rand(random),
    });

    let private = Private {
        secret_key,
        inputs,
        outputs,
        amount_in,
        amount_out,
    };
    let call = ExtData {
        chain_id: 31_337,
        contract: random.r#gen(),
        token: random.r#gen(),
        recipient: random.r#gen(),
        relayer: random.r#gen(),
        fee: 0,
        ciphertexts: [vec![1; 96], vec![2; 96]],
    };
    (private.public(tree.root(), &call), private)
}
