// Verifies an ECDSA signature. The translation refuses this program.
fn main(x: [u8; 32], y: [u8; 32], signature: [u8; 64], message_hash: pub [u8; 32]) {
    assert(std::ecdsa_secp256k1::verify_signature(x, y, signature, message_hash));
}
