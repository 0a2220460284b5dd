//! Tests that the sources of the verifier templates match the export template. The sources have
//! placeholders for the words of a key.
//!
//! `BLESS=1 cargo test -p smart-contracts --test evm` writes the sources again; `cargo xtask sol`
//! then compiles them.

use std::path::PathBuf;

#[test]
fn verifier_contract_sources_match_their_generator() {
    for inputs in 1..=smart_contracts::verifier::MAX_INPUTS {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
            .join(format!("contracts/generated/Verifier{inputs}.sol"));
        let source = proof::solidity::template(inputs);
        if std::env::var_os("BLESS").is_some() {
            std::fs::write(&path, &source).unwrap();
        }
        assert!(
            std::fs::read_to_string(&path).unwrap() == source,
            "{} is out of date: run this test with BLESS=1",
            path.display()
        );
    }
}
