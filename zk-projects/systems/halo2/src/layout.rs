//! The rows of the table, and the values of their advice cells.
//!
//! Five advice columns hold the state of Poseidon, one row for each round. One more row holds the
//! result of the hash.
//!
//! ```text
//! rows          s0     s1      s2     s3  s4
//! 0             0      secret                     first of 64 rounds of width 2
//! 64            leaf   *                          result; must be a child in the next row
//! 65            0      four children              first of 68 rounds of width 5
//! 133           node   *       *      *   *       result; 16 levels in all, the last result is the root
//! 1169          0      secret  scope              first of 65 rounds of width 3
//! 1234          nullifier  *   *                  result
//! ```

use ark_bn254::Fr;
use ark_ff::{AdditiveGroup, Field};
use gadgets::poseidon::{FULL_ROUNDS, parameters};
use merkle_proof::Private;

/// Number of advice columns: the size of the largest state of Poseidon.
pub const COLUMNS: usize = 5;

// The size of Poseidon's state in each kind of hash: the number of inputs plus one.
pub(crate) const LEAF_WIDTH: usize = 2;
pub(crate) const NULLIFIER_WIDTH: usize = 3;
pub(crate) const NODE_WIDTH: usize = 5;

/// One round of Poseidon.
#[derive(Debug, Clone, Copy)]
pub struct Round {
    /// True if the S-box is applied to all numbers of the state, false if only to the first.
    pub full: bool,
    /// The constants that are added before the S-box: one for each number to which it is applied.
    pub constants: &'static [Fr],
}

/// The rows of one hash.
#[derive(Debug, Clone, Copy)]
pub struct Hash {
    /// Size of the state: the number of inputs plus one.
    pub width: usize,
    /// Row of the first round, which contains the inputs.
    pub first: usize,
    /// Row after the last round. Its first cell is the hash.
    pub result: usize,
}

/// The rows of all hashes of the statement.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The hash of the secret.
    pub leaf: Hash,
    /// The hashes of the path, from the leaf's parent up to the root.
    pub levels: Vec<Hash>,
    /// The hash of secret and scope.
    pub nullifier: Hash,
}

/// The values of the advice cells, row by row. A row has as many values as the state of its hash.
/// Contains the secret.
#[derive(Clone, Default)]
pub struct Table(pub Vec<Vec<Fr>>);

/// Returns the rounds of a hash whose state has `width` numbers.
pub fn rounds(width: usize) -> impl Iterator<Item = Round> {
    let parameters = parameters(width - 1);
    let round = |full| move |constants| Round { full, constants };
    let full = parameters.full.iter().map(Vec::as_slice).map(round(true));
    let partial = parameters.partial.chunks(1).map(round(false));

    let half = FULL_ROUNDS / 2;
    let before = full.clone().take(half);
    before.chain(partial).chain(full.skip(half))
}

impl Layout {
    /// Returns the layout for a tree with `depth` levels.
    #[must_use]
    pub fn new(depth: usize) -> Self {
        let mut next_row = 0;
        let mut allocate_rows = |width| {
            let first = next_row;
            let result = first + rounds(width).count();
            next_row = result + 1;
            Hash {
                width,
                first,
                result,
            }
        };
        Self {
            leaf: allocate_rows(LEAF_WIDTH),
            levels: (0..depth).map(|_| allocate_rows(NODE_WIDTH)).collect(),
            nullifier: allocate_rows(NULLIFIER_WIDTH),
        }
    }

    /// Returns all hashes, from the top of the table to its bottom.
    pub fn hashes(&self) -> impl Iterator<Item = &Hash> {
        let path = [&self.leaf].into_iter().chain(&self.levels);
        path.chain([&self.nullifier])
    }

    /// Returns the number of rows that are used.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.nullifier.result + 1
    }
}

impl Table {
    /// Computes all cells from the inputs.
    #[must_use]
    pub fn new(private: &Private, scope: Fr) -> Self {
        let mut table = Self::default();
        let mut node = table.push_hash(vec![Fr::ZERO, private.secret]);
        for (level, siblings) in private.path.iter().enumerate() {
            // Two bits of the position select one of the four children.
            let child = (private.position >> (2 * level) & 3) as usize;
            let (left, right) = siblings.split_at(child);
            node = table.push_hash([&[Fr::ZERO], left, &[node], right].concat());
        }
        table.push_hash(vec![Fr::ZERO, private.secret, scope]);
        table
    }

    /// Appends the rows of a hash, and returns the hash. `state` is 0 followed by the inputs.
    pub fn push_hash(&mut self, mut state: Vec<Fr>) -> Fr {
        let matrix = &parameters(state.len() - 1).matrix;
        for round in rounds(state.len()) {
            self.0.push(state.clone());
            // A partial round has one constant, so the S-box is applied only to the first number.
            for (number, constant) in state.iter_mut().zip(round.constants) {
                *number = (*number + constant).pow([5]);
            }
            let mix = |row: &Vec<Fr>| row.iter().zip(&state).map(|(m, x)| *m * x).sum();
            state = matrix.iter().map(mix).collect();
        }

        let hash = state[0];
        self.0.push(state);
        hash
    }
}
