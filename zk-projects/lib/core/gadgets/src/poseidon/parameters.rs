//! Poseidon's constants, and the same permutation with fewer multiplications ([Poseidon], appendix
//! B).
//!
//! A partial round adds constants to all numbers, raises only the first to the fifth power, and
//! mixes. Two rewritings leave the permutation as it is:
//!
//! 1. *Constants.* The constants of the other numbers can be added after the S-box instead.
//!    Multiplied by the matrix, they become part of the next round's constants. Each partial round
//!    keeps one constant. The remaining constants are added in the first full round after the
//!    partial rounds.
//! 2. *Sparse matrices.* With `M = [m v; w N]` (m a number, N square), `M = [m v/N; w 1] * [1 0; 0
//!    N]`. The right factor does not touch the first number, so it can move before the round's
//!    S-box and constant, into the matrix of the round before. If this is done for each partial
//!    round, beginning with the last one, each partial round has a sparse matrix, and the full
//!    round before them has a dense matrix.
//!
//! A partial round then costs `2 width - 1` multiplications instead of `width^2`.

use ark_bn254::Fr;
use ark_ff::AdditiveGroup;
use curves::field::Arithmetic;

use super::grain::Grain;

/// Number of full rounds. Half of them come before the partial rounds, half after.
pub const FULL_ROUNDS: usize = 8;
/// Number of partial rounds for 1 to 16 inputs, as in circomlib.
const PARTIAL_ROUNDS: [usize; 16] = [
    56, 57, 56, 60, 60, 63, 64, 63, 60, 66, 60, 65, 70, 60, 64, 68,
];

pub(super) type Dense = Vec<Vec<Fr>>;

/// A mixing matrix `[corner row; column 1]`: its first row is `corner, row`, its first column is
/// `corner, column`, and all other elements are those of the identity matrix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sparse {
    /// The top left element of the matrix.
    pub corner: Fr,
    /// The rest of the first row.
    pub row: Vec<Fr>,
    /// The rest of the first column.
    pub column: Vec<Fr>,
}

/// The constants of the permutation for one number of inputs, converted so that partial rounds need
/// fewer multiplications.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parameters {
    /// Number of field elements in the state: the number of inputs plus one.
    pub width: usize,
    /// The constants of the full rounds: a list of `width` numbers for each of the [`FULL_ROUNDS`]
    /// rounds.
    pub full: Vec<Vec<Fr>>,
    /// The constant that each partial round adds to the state's first number.
    pub partial: Vec<Fr>,
    /// The mixing matrix of all full rounds except the last one before the partial rounds.
    pub matrix: Vec<Vec<Fr>>,
    /// The mixing matrix of the last full round before the partial rounds.
    pub before_partial: Vec<Vec<Fr>>,
    /// The mixing matrices of the partial rounds.
    pub sparse: Vec<Sparse>,
}

impl Parameters {
    /// Generates the constants for 1 to 16 inputs.
    pub(super) fn generate(inputs: usize) -> Self {
        let width = inputs + 1;
        let partial_rounds = PARTIAL_ROUNDS[inputs - 1];
        let to_u32 = |n: usize| u32::try_from(n).expect("at most 70");
        let mut grain = Grain::new(to_u32(width), to_u32(FULL_ROUNDS), to_u32(partial_rounds));
        let mut rounds: Vec<Vec<Fr>> = (0..FULL_ROUNDS + partial_rounds)
            .map(|_| (0..width).map(|_| grain.uniform()).collect())
            .collect();
        let matrix = cauchy(width, &mut grain);

        let half = FULL_ROUNDS / 2;
        let partial = first_constants(&mut rounds[half..=half + partial_rounds], &matrix);
        let (before_partial, sparse) = sparse_matrices(&matrix, partial_rounds);
        rounds.drain(half..half + partial_rounds);

        Self {
            width,
            full: rounds,
            partial,
            matrix,
            before_partial,
            sparse,
        }
    }
}

/// Returns `M[i][j] = 1 / (x_i + y_j)` with different x and y: every square submatrix is invertible
/// (Poseidon paper, section 2.3).
fn cauchy(width: usize, grain: &mut Grain) -> Dense {
    loop {
        let numbers: Vec<Fr> = (0..2 * width).map(|_| grain.reduced()).collect();
        let (xs, ys) = numbers.split_at(width);
        let row = |x: &Fr| {
            ys.iter()
                .map(|y| (*x + y).inverted())
                .collect::<Option<Vec<Fr>>>()
        };
        let distinct = (1..numbers.len()).all(|i| !numbers[..i].contains(&numbers[i]));
        if distinct && let Some(matrix) = xs.iter().map(row).collect() {
            return matrix;
        }
    }
}

/// Reduces each partial round to one constant by moving the others to the next round. Returns one
/// constant per partial round. `rounds` holds the constants of the partial rounds and of the next
/// full round.
fn first_constants(rounds: &mut [Vec<Fr>], matrix: &Dense) -> Vec<Fr> {
    let mut kept = Vec::with_capacity(rounds.len() - 1);
    for round in 0..rounds.len() - 1 {
        let mut moved = std::mem::take(&mut rounds[round]);
        kept.push(std::mem::take(&mut moved[0]));
        for (constant, row) in rounds[round + 1].iter_mut().zip(matrix) {
            *constant += dot(row, &moved);
        }
    }
    kept
}

/// Factors the matrices as step 2 of the module's description explains. Returns the matrix of the
/// full round before the partial rounds, and the matrix of each partial round.
fn sparse_matrices(matrix: &Dense, partial_rounds: usize) -> (Dense, Vec<Sparse>) {
    let mut current = matrix.clone();
    let mut sparse = Vec::with_capacity(partial_rounds);
    for _ in 0..partial_rounds {
        let rest: Dense = current[1..].iter().map(|row| row[1..].to_vec()).collect();
        let inverse = inverse(rest.clone());
        sparse.push(Sparse {
            corner: current[0][0],
            row: row_times(&current[0][1..], &inverse),
            column: current[1..].iter().map(|row| row[0]).collect(),
        });

        // The matrix of the previous round becomes [1 0; 0 rest] * matrix, where `rest` is the
        // current matrix without its first row and column.
        current = std::iter::once(matrix[0].clone())
            .chain(rest.iter().map(|row| row_times(row, &matrix[1..])))
            .collect();
    }

    sparse.reverse();
    (current, sparse)
}

pub(super) fn dot(a: &[Fr], b: &[Fr]) -> Fr {
    a.iter()
        .zip(b)
        .fold(Fr::ZERO, |sum, (a, b)| sum.plus(&a.times(b)))
}

fn row_times(row: &[Fr], matrix: &[Vec<Fr>]) -> Vec<Fr> {
    let columns = matrix.first().map_or(0, Vec::len);
    (0..columns)
        .map(|column| {
            let terms = row.iter().zip(matrix);
            terms.fold(Fr::ZERO, |sum, (a, b)| sum + *a * b[column])
        })
        .collect()
}

/// Inverts a matrix by Gauss-Jordan elimination.
fn inverse(mut matrix: Dense) -> Dense {
    let size = matrix.len();
    for (index, row) in matrix.iter_mut().enumerate() {
        row.extend((0..size).map(|column| Fr::from(u64::from(column == index))));
    }

    for pivot in 0..size {
        let found = (pivot..size).find(|row| matrix[*row][pivot] != Fr::ZERO);
        matrix.swap(
            pivot,
            found.expect("parts of products of Cauchy matrices are invertible"),
        );
        let scale = matrix[pivot][pivot].inverted().expect("not zero");
        for number in &mut matrix[pivot] {
            *number *= scale;
        }

        let unit = matrix[pivot].clone();
        for (index, row) in matrix.iter_mut().enumerate() {
            let factor = row[pivot];
            if index != pivot && factor != Fr::ZERO {
                for (number, unit) in row.iter_mut().zip(&unit) {
                    *number -= factor * unit;
                }
            }
        }
    }

    matrix.into_iter().map(|row| row[size..].to_vec()).collect()
}
