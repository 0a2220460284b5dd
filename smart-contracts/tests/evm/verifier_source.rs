//! Tests that the sources of the verifier templates match the export template. The sources have
//! placeholders for the words of a key.
//!
//! `BLESS=1 cargo test -p smart-contracts --test evm` writes the sources again; `cargo xtask sol`
//! then compiles them.

use crate::support::assert_generated;

#[test]
fn verifier_contract_sources_match_their_generator() {
    for inputs in 1..=smart_contracts::verifier::MAX_TEMPLATE_INPUTS {
        let path = format!("contracts/generated/Verifier{inputs}.sol");
        assert_generated(&path, &proof::solidity::template(inputs));
    }
}
