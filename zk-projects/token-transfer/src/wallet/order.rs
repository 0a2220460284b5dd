//! Preparing a transfer: choosing notes, and computing what is proved and sent.

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, UniformRand};
use ark_std::rand::{CryptoRng, Rng, RngCore};
use gadgets::merkle::Path;
use gadgets::nullifier;
use storage::Engine;

use super::{Event, OwnNote, PAIRS, Wallet, WalletError, nullifier_key};
use crate::keys::Address;
use crate::note::{Note, amount, encrypt_note};
use crate::statement::{ExtData, Input, Private, Public, TREE};

/// A transfer that the wallet's owner requests. A deposit sets `amount_in`, a withdrawal sets
/// `amount_out`, and a payment to another wallet sets `pay`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TransferRequest {
    /// Current id of the contract's chain.
    pub chain_id: u64,
    /// Address of the shielding contract.
    pub contract: [u8; 20],
    /// Address of the token contract.
    pub token: [u8; 20],
    /// The recipient of a private payment, and the amount.
    pub pay: Option<(Address, u128)>,
    /// Amount that the sender of the transaction deposits.
    pub amount_in: u128,
    /// Withdrawn amount, including the fee.
    pub amount_out: u128,
    /// The account that gets the withdrawn amount minus the fee. Zero if nothing is withdrawn.
    pub recipient: [u8; 20],
    /// The account that gets the fee. Zero if the fee is 0.
    pub relayer: [u8; 20],
    /// Amount that the relayer gets, in the token's smallest unit.
    pub fee: u128,
    /// True to withdraw exactly one whole note, without creating new notes. The wallet always does
    /// this if the pool is full.
    pub whole_note: bool,
    /// The nullifiers of an earlier transfer that was sent, but is not on the chain. The new
    /// transfer spends the same notes, so that at most one of the two takes effect. Set this
    /// to repeat or cancel a transfer: a proof never expires.
    pub replaces: Option<[Fr; 2]>,
}

/// The inputs of a proof, and the data that is sent with it.
#[derive(Debug, Clone)]
pub struct PreparedTransfer {
    /// The public inputs of the proof.
    pub public: Public,
    /// The private inputs of the proof.
    pub private: Private,
    /// The arguments that the proof is bound to.
    pub call: ExtData,
    /// The event that the contract will emit if this is its next transfer.
    pub event: Event,
}

impl<E: Engine> Wallet<E> {
    /// Chooses notes to spend, creates the notes for recipient and change, and computes the inputs
    /// of the proof. Writes nothing: notes count as spent when their nullifiers appear in an
    /// event.
    ///
    /// # Errors
    ///
    /// [`WalletError`].
    pub fn prepare<R: RngCore + CryptoRng>(
        &self,
        request: &TransferRequest,
        random: &mut R,
    ) -> Result<PreparedTransfer, WalletError> {
        self.check_pool(request)?;
        check_payees(request)?;
        if request.whole_note || PAIRS.leaves(&self.engine)? == TREE.capacity() {
            return self.prepare_whole_note(request, random);
        }

        let paid = request.pay.map_or(0, |(_, value)| value);
        let needed = paid
            .checked_add(request.amount_out)
            .ok_or(WalletError::TooLarge)?;
        let notes = self.spendable(request)?;
        let from_notes = needed.saturating_sub(request.amount_in);
        let chosen = match request.replaces {
            None => choose(notes, from_notes)?,
            Some(_) if sum(&notes) < from_notes => return Err(WalletError::ReplacedIsTooSmall),
            Some(_) => notes,
        };

        let spent = chosen.iter().try_fold(request.amount_in, |sum, note| {
            sum.checked_add(note.note.value)
        });
        let change = spent.and_then(|spent| spent.checked_sub(needed));
        let change = change.ok_or(WalletError::TooLarge)?;

        let own = self.keys.address();
        let mut outputs = [request.pay.unwrap_or((own, 0)), (own, change)];
        // Choose a random order: otherwise the second note would always belong to the sender.
        if random.r#gen() {
            outputs.swap(0, 1);
        }

        let [(first_address, first_note), (second_address, second_note)] =
            &outputs.map(|(to, value)| (to, Note::random(value, to.owner, random)));
        let ciphertexts = [
            encrypt_note(first_note, first_address, random)?,
            encrypt_note(second_note, second_address, random)?,
        ];

        let private = Private {
            secret_key: self.keys.secret_key(),
            inputs: self.inputs(&chosen, random)?,
            outputs: [first_note.output(), second_note.output()],
            amount_in: amount(request.amount_in),
            amount_out: amount(request.amount_out),
        };
        self.assemble(request, private, ciphertexts)
    }

    /// Returns the fewest transfers to the wallet's own address after which two notes cover
    /// `request`. Each one merges the two largest notes, pays the fee of `request`, and must be
    /// scanned before the next one is prepared. The list is empty unless [`Self::prepare`] fails
    /// with [`WalletError::Scattered`].
    ///
    /// # Errors
    ///
    /// [`WalletError::MergesTooExpensive`], or as [`Self::notes`].
    pub fn merges<R: RngCore + CryptoRng>(
        &self,
        request: &TransferRequest,
        random: &mut R,
    ) -> Result<Vec<TransferRequest>, WalletError> {
        let Err(WalletError::Scattered {
            needed,
            mut largest,
        }) = self.prepare(request, random)
        else {
            return Ok(Vec::new());
        };

        let mut values = Vec::from_iter(self.notes()?.iter().map(|own| own.note.value));
        values.sort_unstable();
        let others = values.into_iter().rev().skip(2);

        let mut merges = Vec::new();
        // A note that is not worth its fee adds nothing.
        for next in others.take_while(|value| *value > request.fee) {
            let merged = largest - request.fee;
            merges.push(TransferRequest {
                pay: Some((self.keys.address(), merged)),
                amount_in: 0,
                amount_out: request.fee,
                recipient: [0; 20],
                ..request.clone()
            });

            largest = merged.checked_add(next).ok_or(WalletError::TooLarge)?;
            if largest >= needed {
                return Ok(merges);
            }
        }
        Err(WalletError::MergesTooExpensive)
    }

    /// Returns the notes that a transfer may spend: all unspent ones, or only those of the transfer
    /// that it replaces.
    fn spendable(&self, request: &TransferRequest) -> Result<Vec<OwnNote>, WalletError> {
        let mut notes = self.notes()?;
        let Some(earlier) = request.replaces else {
            return Ok(notes);
        };

        let key = self.keys.secret_key();
        notes.retain(|own| {
            let nullifier = nullifier::for_note(key, own.note.commitment(), own.position);
            earlier.contains(&nullifier)
        });

        let is_known = |nullifier| self.engine.contains(&nullifier_key(nullifier));
        let known = usize::from(is_known(earlier[0])?) + usize::from(is_known(earlier[1])?);
        // The store has the nullifiers of all our notes, and `notes` has only the unspent ones.
        // Even if only one note is spent, an earlier replacement may have paid with it.
        if known > notes.len() {
            return Err(WalletError::ReplacedIsSpent);
        }
        if notes.is_empty() {
            return Err(WalletError::ReplacedIsUnknown);
        }
        Ok(notes)
    }

    fn check_pool(&self, request: &TransferRequest) -> Result<(), WalletError> {
        // The chain's current id may differ from the pool's, because of a fork.
        let pool = self.keys.address().pool;
        if request.contract == pool.contract && request.pay.is_none_or(|(to, _)| to.pool == pool) {
            Ok(())
        } else {
            Err(WalletError::ForeignPool)
        }
    }

    /// Prepares a withdrawal without change, which needs no room in the tree.
    fn prepare_whole_note<R: RngCore + CryptoRng>(
        &self,
        request: &TransferRequest,
        random: &mut R,
    ) -> Result<PreparedTransfer, WalletError> {
        let notes = self.spendable(request)?;
        let is_withdrawal = request.pay.is_none() && request.amount_in == 0;
        let found = notes
            .iter()
            .find(|own| is_withdrawal && own.note.value == request.amount_out);
        let chosen = found.ok_or_else(|| WalletError::NotAWholeNote {
            values: notes.iter().map(|own| own.note.value).collect(),
        })?;

        let private = Private {
            secret_key: self.keys.secret_key(),
            inputs: self.inputs(std::slice::from_ref(chosen), random)?,
            outputs: [Note::EMPTY.output(), Note::EMPTY.output()],
            amount_in: Fr::ZERO,
            amount_out: amount(request.amount_out),
        };
        self.assemble(request, private, [Vec::new(), Vec::new()])
    }

    /// Adds the public inputs, the call and the expected event to the private inputs.
    fn assemble(
        &self,
        request: &TransferRequest,
        private: Private,
        ciphertexts: [Vec<u8>; 2],
    ) -> Result<PreparedTransfer, WalletError> {
        let call = ExtData {
            chain_id: request.chain_id,
            contract: request.contract,
            token: request.token,
            recipient: request.recipient,
            relayer: request.relayer,
            fee: request.fee,
            ciphertexts,
        };
        let event = Event {
            index: self.scanned()?,
            commitments: private.commitments(),
            ciphertexts: call.ciphertexts.clone(),
            nullifiers: private.nullifiers(),
            amount_in: request.amount_in,
            amount_out: request.amount_out,
        };

        // A deposit needs no note of the tree. With the empty root, its proof stays valid after a
        // reorganisation.
        let spends_a_note = private.inputs.iter().any(|input| input.value != Fr::ZERO);
        let root = if request.amount_in > 0 && !spends_a_note {
            PAIRS.empty_root()
        } else {
            self.root()?
        };

        Ok(PreparedTransfer {
            public: private.public(root, &call),
            private,
            call,
            event,
        })
    }

    /// Returns the chosen notes with their paths, in random order. If fewer than two notes were
    /// chosen, adds dummies of value 0.
    fn inputs<R: RngCore + CryptoRng>(
        &self,
        chosen: &[OwnNote],
        random: &mut R,
    ) -> Result<[Input; 2], WalletError> {
        let mut inputs = [dummy(random), dummy(random)];
        for (input, own) in inputs.iter_mut().zip(chosen) {
            let Path { siblings, .. } = PAIRS.path(&self.engine, own.position >> 1)?;
            *input = Input {
                value: amount(own.note.value),
                blinding: own.note.blinding,
                other: own.other,
                position: own.position,
                path: siblings,
            };
        }

        if random.r#gen() {
            inputs.swap(0, 1);
        }
        Ok(inputs)
    }
}

/// Checks that the withdrawn tokens do not go to an account that cannot use them.
fn check_payees(request: &TransferRequest) -> Result<(), WalletError> {
    let rest = request.amount_out.checked_sub(request.fee);
    let rest = rest.ok_or(WalletError::Fee)?;

    for (payee, account, amount) in [
        ("recipient", request.recipient, rest),
        ("relayer", request.relayer, request.fee),
    ] {
        let unusable_accounts = [
            ("the zero address", [0; 20]),
            ("the shielding contract", request.contract),
            ("the token", request.token),
        ];
        for (name, unusable) in unusable_accounts {
            if amount > 0 && account == unusable {
                return Err(WalletError::Lost {
                    payee,
                    account: name,
                });
            }
        }
    }
    Ok(())
}

/// Creates an input of value 0, which need not be in the tree. Because of the random blinding, its
/// nullifier looks like any other.
fn dummy<R: RngCore + CryptoRng>(random: &mut R) -> Input {
    Input {
        value: Fr::ZERO,
        blinding: Fr::rand(random),
        other: Fr::rand(random),
        position: 0,
        path: vec![[Fr::ZERO; 3]; TREE.depth() as usize],
    }
}

/// Returns the sum of the notes' values, but at most [`u128::MAX`].
pub(super) fn sum(notes: &[OwnNote]) -> u128 {
    let values = notes.iter().map(|note| note.note.value);
    values.fold(0, u128::saturating_add)
}

/// Chooses at most two notes with a sum of at least `needed`: the smallest single note that is
/// enough, or else the two largest notes.
fn choose(mut notes: Vec<OwnNote>, needed: u128) -> Result<Vec<OwnNote>, WalletError> {
    if needed == 0 {
        return Ok(Vec::new());
    }

    let balance = sum(&notes);
    if balance < needed {
        return Err(WalletError::Insufficient { needed, balance });
    }

    notes.sort_by_key(|note| note.note.value);
    if let Some(single) = notes.iter().position(|note| note.note.value >= needed) {
        return Ok(vec![notes.swap_remove(single)]);
    }

    let largest_two = notes.split_off(notes.len().saturating_sub(2));
    let largest = sum(&largest_two);
    if largest < needed {
        return Err(WalletError::Scattered { needed, largest });
    }
    Ok(largest_two)
}
