use circuit::*;

/// Computes the root of a Merkle tree from a leaf and its path.
pub fn root(leaf: Number, siblings: &[Number], bits: &[Number]) -> Result<Number> {
    let mut node = leaf;
    for (sibling, bit) in siblings.iter().zip(bits) {
        node = parent(&node, sibling, bit)?;
    }
    Ok(node)
}

/// Computes the parent of `node`, which is the left child if `bit` is 0, and the right one if it is
/// 1.
fn parent(node: &Number, sibling: &Number, bit: &Number) -> Result<Number> {
    // With another number, the prover could make the children equal to those of any node in the
    // tree.
    bit.mul_equals(&(bit - constant(1)), &constant(0))?;

    let left = node + bit * (sibling - node);
    let right = node + sibling - &left;
    poseidon(&[&left, &right])
}
