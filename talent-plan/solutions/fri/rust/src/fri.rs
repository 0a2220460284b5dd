//! FRI (Ben-Sasson, Bentov, Horesh and Riabzev, "Fast Reed-Solomon Interactive Oracle Proofs of
//! Proximity", 2018), with Merkle trees as commitments.

use super::field::F;
use super::hash::{leaf, parent};
use super::messages::{Challenges, Opening, Proof};

/// Returns the next layer, which has half the size.
pub fn fold(layer: &[F], beta: F) -> Vec<F> {
    let half = layer.len() / 2;
    let next = |i| fold_pair([layer[i], layer[i + half]], i, layer.len(), beta);
    (0..half).map(next).collect()
}

/// Folds the values at x = ω^index and at -x, of a layer with `size` values.
///
/// Write f(x) = even(x²) + x * odd(x²). The sum of f(x) and f(-x) gives `even`, and their
/// difference gives `odd`. The result is even + beta * odd, which has half the degree.
fn fold_pair([low, high]: [F; 2], index: usize, size: usize, beta: F) -> F {
    let x = F::root_of_unity(size).pow(index as u64);
    let two = F::new(2);
    (low + high) / two + beta * (low - high) / (two * x)
}

/// Returns the root of the Merkle tree of a layer.
pub fn root(layer: &[F]) -> F {
    if let [value] = layer {
        return leaf(*value);
    }
    let (left, right) = layer.split_at(layer.len() / 2);
    parent(root(left), root(right))
}

/// Returns a value of a layer with its path. A real prover stores the tree instead of hashing
/// again.
pub fn open(layer: &[F], index: usize) -> Opening {
    let sibling = |level: u32| {
        // `index >> level` is the ancestor at this level, `^ 1` its sibling, and `<< level` the
        // first leaf below that sibling.
        let first = ((index >> level) ^ 1) << level;
        root(&layer[first..][..1 << level])
    };
    let path = (0..layer.len().ilog2()).map(sibling).collect();
    Opening {
        value: layer[index],
        path,
    }
}

/// Folds `values` once for each beta, and answers the queries.
pub fn prove(values: &[F], challenges: &Challenges) -> Proof {
    answer(&layers(values, &challenges.betas), &challenges.positions)
}

/// Returns `values`, and the layer after each round.
pub fn layers(values: &[F], betas: &[F]) -> Vec<Vec<F>> {
    let mut layers = vec![values.to_vec()];
    for (round, &beta) in betas.iter().enumerate() {
        layers.push(fold(&layers[round], beta));
    }
    layers
}

/// Commits to the layers, and opens them at the positions.
pub fn answer(layers: &[Vec<F>], positions: &[usize]) -> Proof {
    let (committed, last) = layers.split_at(layers.len() - 1);
    let pair = |layer: &[F], position: usize| {
        let half = layer.len() / 2;
        [0, half].map(|offset| open(layer, position % half + offset))
    };
    let query = |&position| {
        committed
            .iter()
            .map(|layer| pair(layer, position))
            .collect()
    };

    Proof {
        roots: committed.iter().map(|layer| root(layer)).collect(),
        last: last[0].clone(),
        queries: positions.iter().map(query).collect(),
    }
}

/// Returns whether the proof is valid. The verifier's own numbers decide each length.
///
/// Each round halves the degree, so the last layer of an honest prover is constant.
pub fn verify(challenges: &Challenges, proof: &Proof) -> bool {
    let rounds = challenges.betas.len();
    proof.roots.len() == rounds
        && proof.last.len() == challenges.size >> rounds
        && proof.queries.len() == challenges.positions.len()
        && proof.queries.iter().all(|pairs| pairs.len() == rounds)
        && proof.last.iter().all(|&value| value == proof.last[0])
        && (0..proof.queries.len()).all(|query| check_query(challenges, proof, query))
}

/// Follows one position from the first layer to the last.
fn check_query(challenges: &Challenges, proof: &Proof, query: usize) -> bool {
    let position = challenges.positions[query];
    let mut folded = None;
    for (round, [low, high]) in proof.queries[query].iter().enumerate() {
        let size = challenges.size >> round;
        let root = proof.roots[round];
        let half = size / 2;
        let values = [low.value, high.value];
        let index = position % half;

        if !check_path(low, index, size, root) || !check_path(high, index + half, size, root) {
            return false;
        }

        // The result of the previous round must be the opened value at `position % size`.
        if folded.is_some_and(|folded| folded != values[position % size / half]) {
            return false;
        }
        folded = Some(fold_pair(values, index, size, challenges.betas[round]));
    }

    folded == Some(proof.last[position % proof.last.len()])
}

/// Returns whether the opening belongs to leaf `index` of a tree with `size` leaves.
fn check_path(opening: &Opening, mut index: usize, size: usize, root: F) -> bool {
    let mut node = leaf(opening.value);
    for &sibling in &opening.path {
        node = match index % 2 {
            0 => parent(node, sibling),
            _ => parent(sibling, node),
        };
        index /= 2;
    }
    opening.path.len() == size.ilog2() as usize && node == root
}
