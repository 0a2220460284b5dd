//! The issuer's side: the list of credentials.

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use gadgets::encoding::{number_bytes, read_number};
use gadgets::merkle::Tree;

use crate::protocol::long_name;
use crate::statement::TREE;
use crate::wallet::Enrolment;

/// Minimum number of digits of an id with which a revocation names a holder.
const MIN_ID_DIGITS: usize = 8;

/// The public list, and the id of the holder of each leaf. The issuer does not keep dates of birth
/// or regions.
#[derive(Debug, Clone)]
pub struct Issuer {
    list: Tree<3>,
    /// For each leaf: its holder. A revoked leaf is 0, and keeps its holder.
    holders: Vec<Fr>,
}

/// The reason why the list cannot be changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum IssuerError {
    /// The holder has a credential.
    #[error("the holder {} is already on the list", long_name(*.0))]
    AlreadyListed(Fr),
    /// The list has 2^20 leaves.
    #[error("the list is full")]
    Full,
    /// No holder's id begins with the given digits.
    #[error(
        "no holder on the list has this id: pass at least 8 digits of the id that `issue` printed"
    )]
    UnknownHolder,
    /// Several ids begin with the given digits.
    #[error("the ids of several holders begin with these digits: pass more digits")]
    SeveralHolders,
}

impl Default for Issuer {
    fn default() -> Self {
        Self {
            list: Tree::new(TREE),
            holders: Vec::new(),
        }
    }
}

impl Issuer {
    /// Returns the list, which all holders need.
    #[must_use]
    pub fn list(&self) -> &Tree<3> {
        &self.list
    }

    /// Returns the number of credentials that are not revoked.
    #[must_use]
    pub fn holders(&self) -> usize {
        self.listed().count()
    }

    /// Returns the ids of the holders whose credential is not revoked.
    fn listed(&self) -> impl Iterator<Item = Fr> {
        let entries = self.holders.iter().zip(self.list.all_leaves());
        entries.filter_map(|(id, leaf)| (*leaf != Fr::ZERO).then_some(*id))
    }

    /// Adds a credential. The caller must have checked its attributes, and that this person has no
    /// other credential.
    ///
    /// # Errors
    ///
    /// [`IssuerError::AlreadyListed`] or [`IssuerError::Full`].
    pub fn issue(&mut self, enrolment: &Enrolment) -> Result<(), IssuerError> {
        if enrolment.holder() == Fr::ZERO || self.listed().any(|id| id == enrolment.holder()) {
            return Err(IssuerError::AlreadyListed(enrolment.holder()));
        }

        let appended = self.list.append(&[enrolment.leaf()]);
        appended.map_err(|_| IssuerError::Full)?;
        self.holders.push(enrolment.holder());
        Ok(())
    }

    /// Removes the credential of the holder whose [id](long_name) begins with `digits`, and returns
    /// this id. A repeated call changes nothing.
    ///
    /// # Errors
    ///
    /// [`IssuerError::UnknownHolder`] or [`IssuerError::SeveralHolders`].
    pub fn revoke(&mut self, digits: &str) -> Result<Fr, IssuerError> {
        let has_prefix =
            |id: &Fr| digits.len() >= MIN_ID_DIGITS && long_name(*id).starts_with(digits);
        // A holder can get a new credential after a revocation, so the last entry counts.
        let index = self.holders.iter().rposition(has_prefix);
        let index = index.ok_or(IssuerError::UnknownHolder)?;
        let holder = self.holders[index];

        let earlier = &self.holders[..index];
        if earlier.iter().any(|id| *id != holder && has_prefix(id)) {
            return Err(IssuerError::SeveralHolders);
        }

        let removed = self.list.set(index as u64, Fr::ZERO);
        removed.expect("each holder has a leaf");
        Ok(holder)
    }

    /// Returns the public list and the private ids as bytes.
    #[must_use]
    pub fn to_bytes(&self) -> [Vec<u8>; 2] {
        let holders = self.holders.iter().copied().flat_map(number_bytes);
        [self.list.to_bytes(), holders.collect()]
    }

    /// Reads the result of [`Self::to_bytes`]. Returns `None` if the bytes are damaged, or the list
    /// does not have the root `root`.
    #[must_use]
    pub fn from_bytes(list: &[u8], holders: &[u8], root: Fr) -> Option<Self> {
        let list = verified_list(list, root)?;
        let holders: Vec<Fr> = holders.chunks(32).map(read_number).collect::<Option<_>>()?;
        let fits = holders.len() == list.all_leaves().len() && !holders.contains(&Fr::ZERO);
        fits.then_some(Self { list, holders })
    }
}

/// Reads a public list, and computes its inner nodes again. Returns `None` unless the leaves have
/// the root `root`.
pub(crate) fn verified_list(bytes: &[u8], root: Fr) -> Option<Tree<3>> {
    let stored = Tree::from_bytes(TREE, bytes)?;
    let mut list = Tree::new(TREE);
    list.append(stored.all_leaves()).ok()?;
    (list.root() == root).then_some(list)
}
