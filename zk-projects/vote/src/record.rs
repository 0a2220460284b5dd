//! The public record of a vote, from which anyone can compute and check the result.

use std::collections::BTreeSet;

use ark_bn254::Fr;
use ark_ec::AffineRepr;
use ark_ff::AdditiveGroup;
use gadgets::babyjubjub::elgamal::logarithms;
use gadgets::babyjubjub::{G, Point, ProjectivePoint, Scalar, coordinates, subgroup_point};
use gadgets::context::{self, abi_encode_address, abi_encode_uint, keccak};
use proof::payload::Payload;
use proof::solidity::read_proof_words;
use proof::verify::Verifier;
use serde::{Deserialize, Serialize};

use crate::ballot::{MAX_OPTIONS, Rules, max_voters};
use crate::decryption::{self, Step};
use crate::trustee::{Committee, Dealing, MAX_TRUSTEES, interpolate};

/// All that the contract of a vote has published.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    /// The id of the chain.
    pub chain_id: u64,
    /// The address of the contract.
    pub contract: [u8; 20],
    /// The question as the voters saw it.
    pub question: String,
    /// The names of the options.
    pub options: Vec<String>,
    /// Root of the tree of voters.
    #[serde(with = "proof::field_text")]
    pub root: Fr,
    /// Number of voters.
    pub voters: u32,
    /// Number of trustees that can decrypt together.
    pub threshold: u8,
    /// The public key of each trustee, in the order of their numbers.
    #[serde(with = "proof::field_text")]
    pub trustees: Vec<[Fr; 2]>,
    /// The dealing of each trustee, in the order of their numbers.
    pub dealings: Vec<Proved<Dealing>>,
    /// The ballots in the order in which they were cast.
    pub ballots: Vec<Proved<Cast>>,
    /// The shares of the decryption, in the order of the trustees' numbers.
    pub shares: Vec<Proved<Share>>,
    /// The number of votes for each option. Empty before the tally.
    pub counts: Vec<u64>,
}

/// Published values with their proof.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proved<T> {
    /// The values.
    pub values: T,
    /// The proof as the contract got it.
    pub proof: Vec<u8>,
}

/// The public part of a ballot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cast {
    /// The number by which the voter can find the ballot.
    #[serde(with = "proof::field_text")]
    pub nullifier: Fr,
    /// The coordinates of the points A and B of both ciphertexts.
    #[serde(with = "proof::field_text")]
    pub ciphertexts: [Fr; 8],
}

/// A trustee's share of the decryption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Share {
    /// The trustee's number, from 1.
    pub trustee: u8,
    /// The trustee's share of the key times the point A of each total.
    #[serde(with = "proof::field_text")]
    pub points: [[Fr; 2]; 2],
}

/// The first fault that a record has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AuditError {
    /// The contract would not have accepted these parameters.
    #[error("the numbers of options, voters, ballots or trustees are impossible")]
    Setup,
    /// The dealing of the trustee with this number is invalid.
    #[error(
        "the part of the key in the name of trustee {0} is invalid, or is not from this trustee"
    )]
    Dealing(u8),
    /// The ballot with this number, from 1, is invalid or repeated.
    #[error("ballot {0} is invalid, or is the second one of its voter")]
    Ballot(usize),
    /// The share of the trustee with this number is invalid or repeated.
    #[error("the share of trustee {0} is invalid, or is not for the sum of these ballots")]
    Share(u8),
    /// There are fewer shares than the threshold.
    #[error("too few trustees have published their shares")]
    TooFewShares,
    /// The counts do not match the decrypted totals.
    #[error("the counts are not the decrypted sum of the ballots")]
    Counts,
}

impl Record {
    /// Returns the vote's scope as the contract computes it:
    /// `keccak256(chain_id, contract, subject) % r`, where `subject` is a hash chain over the
    /// question and the options.
    #[must_use]
    pub fn scope(&self) -> Fr {
        let texts = self.options.iter().map(|option| keccak(option.as_bytes()));
        let subject = texts.fold(keccak(self.question.as_bytes()), |hash, option| {
            keccak([hash, option].as_flattened())
        });
        let chain = abi_encode_uint(self.chain_id.into());
        context::hash(&[chain, abi_encode_address(self.contract), subject])
    }

    /// Returns the trustees' public values.
    #[must_use]
    pub fn committee(&self) -> Committee {
        Committee {
            scope: self.scope(),
            threshold: self.threshold,
            encryption_keys: self.trustees.clone(),
        }
    }

    /// Returns the values that each ballot must have.
    ///
    /// # Errors
    ///
    /// [`AuditError::Setup`] or [`AuditError::Dealing`].
    pub fn rules(&self) -> Result<Rules, AuditError> {
        let voter_limit = max_voters(self.options.len()).ok_or(AuditError::Setup)?;
        let is_possible = u64::from(self.voters) <= voter_limit
            && self.ballots.len() <= self.voters as usize
            && (1..=self.dealings.len()).contains(&self.threshold.into())
            && self.dealings.len() == self.trustees.len()
            && self.dealings.len() <= MAX_TRUSTEES;
        if !is_possible {
            return Err(AuditError::Setup);
        }

        Ok(Rules {
            root: self.root,
            scope: self.scope(),
            key: coordinates(self.key_at(0)?),
            radix: self.voters + 1,
            mask: u8::MAX >> (MAX_OPTIONS - self.options.len()),
        })
    }

    /// Returns the public key of the trustee `number`, or for 0 that of the vote.
    fn key_at(&self, number: u8) -> Result<Point, AuditError> {
        let mut sum = ProjectivePoint::ZERO;
        for (dealer, Proved { values, .. }) in (1..=u8::MAX).zip(&self.dealings) {
            let has_degree = values.coefficients.len() == usize::from(self.threshold);
            let value = values.value_at(number).filter(|_| has_degree);
            sum += value.ok_or(AuditError::Dealing(dealer))?;
        }
        Ok(sum.into())
    }

    /// Returns the points A of both totals, and their points B. Like the contract, begins with the
    /// encryption (G, Y) of 0.
    ///
    /// # Errors
    ///
    /// [`AuditError::Dealing`], or [`AuditError::Ballot`] if a point is not on the curve.
    pub fn totals(&self) -> Result<[[Point; 2]; 2], AuditError> {
        let key = self.key_at(0)?;
        let mut sums = [G, key, G, key].map(Point::into_group);
        for (number, ballot) in (1..).zip(&self.ballots) {
            let (points, _) = ballot.values.ciphertexts.as_chunks();
            for (sum, [x, y]) in sums.iter_mut().zip(points) {
                let point = Point::new_unchecked(*x, *y);
                if !point.is_on_curve() {
                    return Err(AuditError::Ballot(number));
                }
                *sum += point;
            }
        }

        let [a0, b0, a1, b1] = sums.map(Point::from);
        Ok([[a0, a1], [b0, b1]])
    }

    /// Decrypts both totals with the first `threshold` shares. Returns each sum of messages times
    /// G.
    fn decrypt(&self) -> Result<[Point; 2], AuditError> {
        let shares = self.shares.get(..self.threshold.into());
        let mut columns = [Vec::new(), Vec::new()];
        for Proved { values, .. } in shares.ok_or(AuditError::TooFewShares)? {
            for (column, point) in columns.iter_mut().zip(values.read()?) {
                column.push((values.trustee, point));
            }
        }

        // A total is (A, B) = (r G, r Y + m G), and Y = x G. So B - x A = m G.
        let [_, masked] = self.totals()?;
        Ok([0, 1].map(|k| (masked[k] - interpolate(&columns[k])).into()))
    }

    /// Computes the number of votes for each option from the ballots and the shares. Verifies no
    /// proofs. For the largest votes, the search takes seconds.
    ///
    /// # Errors
    ///
    /// [`AuditError`].
    pub fn tally(&self) -> Result<Vec<u64>, AuditError> {
        let radix = u64::from(self.rules()?.radix);
        let ballots = self.ballots.len() as u64;
        let last = self.options.len() - 1;

        // Decryption gives only m G, so search for m. It is largest if all ballots have chosen the
        // option with the highest weight.
        let largest = ballots * weight(radix, last - 1);
        let messages = logarithms(self.decrypt()?, largest).ok_or(AuditError::Counts)?;

        // Each count is one digit of a message, in base `radix`.
        let count = |option| messages[option % 2] / weight(radix, option) % radix;
        let mut counts: Vec<u64> = (0..last).map(count).collect();

        // The last option has no digit: it gets the remaining ballots.
        let rest = ballots.checked_sub(counts.iter().sum());
        counts.push(rest.ok_or(AuditError::Counts)?);
        Ok(counts)
    }

    /// Checks that the named trustees have created the vote's key. A voter must do this before it
    /// encrypts a ballot.
    ///
    /// # Errors
    ///
    /// [`AuditError::Setup`] or [`AuditError::Dealing`].
    pub fn audit_key(&self, trustees: &Verifier) -> Result<Rules, AuditError> {
        let rules = self.rules()?;
        let committee = self.committee();

        for (number, dealing) in (1..=u8::MAX).zip(&self.dealings) {
            let payload = dealing.values.payload(rules.scope, number);
            let is_proved = payload.is_some_and(|payload| dealing.is_valid(trustees, payload));
            if !is_proved || !dealing.values.is_signed(&committee, number) {
                return Err(AuditError::Dealing(number));
            }
        }
        Ok(rules)
    }

    /// Checks the key and all ballots. A trustee must do this before it decrypts: a ballot without
    /// a valid proof could be a multiple of another one, whose content the total would then
    /// show.
    ///
    /// # Errors
    ///
    /// [`AuditError`].
    pub fn audit_ballots(
        &self,
        ballots: &Verifier,
        trustees: &Verifier,
    ) -> Result<Rules, AuditError> {
        let rules = self.audit_key(trustees)?;

        let mut nullifiers = BTreeSet::new();
        for (number, ballot) in (1..).zip(&self.ballots) {
            let Cast {
                nullifier,
                ciphertexts,
            } = ballot.values;
            let payload = Payload::of(&rules.words(nullifier, ciphertexts));
            if !nullifiers.insert(nullifier) || !ballot.is_valid(ballots, payload) {
                return Err(AuditError::Ballot(number));
            }
        }
        Ok(rules)
    }

    /// Verifies all proofs, adds the ballots again, and compares their decryption with the counts.
    ///
    /// # Errors
    ///
    /// [`AuditError`].
    pub fn audit(&self, ballots: &Verifier, trustees: &Verifier) -> Result<(), AuditError> {
        let rules = self.audit_ballots(ballots, trustees)?;

        let [bases, _] = self.totals()?;
        let mut previous = 0;
        for share in &self.shares {
            let number = share.values.trustee;
            let context = Step::Share.context(rules.scope, number);
            let words =
                decryption::words(context, self.key_at(number)?, bases, share.values.read()?);
            // Ascending numbers keep a trustee from counting twice towards the threshold.
            let is_next = previous < number && usize::from(number) <= self.dealings.len();
            if !is_next || !share.is_valid(trustees, Payload::of(&words)) {
                return Err(AuditError::Share(number));
            }
            previous = number;
        }

        self.check_counts(rules.radix.into())
    }

    /// Encodes the claimed counts as points, and compares them with the decrypted totals. Unlike
    /// [`Self::tally`], this needs no search.
    fn check_counts(&self, radix: u64) -> Result<(), AuditError> {
        let decrypted = self.decrypt()?;
        let sum = self
            .counts
            .iter()
            .try_fold(0_u64, |sum, count| sum.checked_add(*count));
        if self.counts.len() != self.options.len() || sum != Some(self.ballots.len() as u64) {
            return Err(AuditError::Counts);
        }

        let mut messages = [0; 2];
        for option in 0..self.counts.len() - 1 {
            messages[option % 2] += self.counts[option] * weight(radix, option);
        }
        let expected = messages.map(|message| Point::from(G * Scalar::from(message)));
        if expected != decrypted {
            return Err(AuditError::Counts);
        }
        Ok(())
    }
}

/// Returns the message of a ballot for `option`, in its ciphertext `option % 2`.
fn weight(radix: u64, option: usize) -> u64 {
    radix.pow(option as u32 / 2)
}

impl<T> Proved<T> {
    fn is_valid(&self, verifier: &Verifier, payload: Payload) -> bool {
        let proof = read_proof_words(&self.proof);
        proof.is_some_and(|proof| verifier.verify(&payload.to_vec(), &proof).is_ok())
    }
}

impl Share {
    fn read(&self) -> Result<[Point; 2], AuditError> {
        match self.points.map(subgroup_point) {
            [Some(first), Some(second)] => Ok([first, second]),
            _ => Err(AuditError::Share(self.trustee)),
        }
    }
}
