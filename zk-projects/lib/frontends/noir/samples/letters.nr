// Replaces the letter at a secret index, and hashes the text.
fn main(text: str<12>, place: u32, letter: u8, shift: i8) -> pub ([u8; 32], i8) {
    let mut bytes = text.as_bytes();
    bytes[place] = letter;
    (std::hash::blake2s(bytes), shift - 100)
}
