// The statement `merkle-proof` of this project, written in Noir. It has the same tree, root, nullifier and public inputs.
mod poseidon;
use poseidon::{hash_1, hash_2, hash_4};

fn main(
    root: pub Field,
    nullifier: pub Field,
    scope: pub Field,
    signal: pub Field,
    secret: Field,
    position: u32,
    path: [[Field; 3]; 16],
) {
    let bits: [bool; 32] = (position as Field).to_le_bits();
    let mut node = hash_1([secret]);
    for level in 0..16 {
        // Insert the node between its three siblings, at the index `low + 2 * high`.
        let (low, high) = (bits[2 * level] as Field, bits[2 * level + 1] as Field);
        let both = low * high;
        let at = [1 - low - high + both, low - both, high - both, both];
        let s = path[level];
        node = hash_4([
            s[0] + at[0] * (node - s[0]),
            s[1] + at[0] * (s[0] - s[1]) + at[1] * (node - s[1]),
            s[1] + at[2] * (node - s[1]) + at[3] * (s[2] - s[1]),
            s[2] + at[3] * (node - s[2]),
        ]);
    }
    assert(node == root, "the secret is not in the tree");
    assert(hash_2([secret, scope]) == nullifier, "the nullifier is wrong");
    // A Groth16 proof of `zk-prove` is bound to every public input, so the signal needs no assertion.
    let _ = signal;
}
