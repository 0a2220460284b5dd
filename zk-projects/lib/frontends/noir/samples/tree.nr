// Proves membership in a binary Merkle tree with Noir's hash function Poseidon2, and returns a nullifier.
fn hash(left: Field, right: Field) -> Field {
    std::hash::poseidon2_permutation([left, right, 0, 2 * 18446744073709551616])[0]
}

fn main(secret: Field, index: u16, path: [Field; 16], root: pub Field) -> pub Field {
    let mut node = hash(secret, 0);
    let bits: [bool; 16] = (index as Field).to_le_bits();
    for level in 0..16 {
        let (left, right) = if bits[level] { (path[level], node) } else { (node, path[level]) };
        node = hash(left, right);
    }
    assert(node == root);
    hash(secret, 1)
}
