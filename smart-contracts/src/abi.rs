//! Calls, errors and events of the contracts, as Rust types that `sol!` makes from solc's output in
//! `out/`.
//!
//! [`Verifier`] has the errors and functions of every verifier. For a call of `verify` with
//! separate arguments, see [`proof::solidity::calldata`].

#![allow(missing_docs)] // the Solidity sources document the declared items

use alloy_sol_types::sol;

sol! { #[sol(all_derives)] Mixer, "out/Mixer.json" }
sol! { #[sol(all_derives)] ShieldedToken, "out/ShieldedToken.json" }
sol! { #[sol(all_derives)] Registry, "out/Registry.json" }
sol! { #[sol(all_derives)] Membership, "out/Membership.json" }
sol! { #[sol(all_derives)] Roots, "out/Roots.json" }
sol! { #[sol(all_derives)] Pass, "out/Pass.json" }
sol! { #[sol(all_derives)] Vote, "out/Vote.json" }
sol! { #[sol(all_derives)] Rollup, "out/Rollup.json" }
sol! {
    interface Validium {
        function submitWithoutData(bytes calldata proof, uint256 newRoot) external;
    }
}
sol! { #[sol(all_derives)] LightClient, "out/LightClient.json" }
sol! { #[sol(all_derives)] RootImporter, "out/RootImporter.json" }
sol! { #[sol(all_derives)] Verifier, "out/Verifier1.json" }
sol! {
    #[sol(all_derives)]
    interface IVerifier {
        function verify(bytes calldata proof, uint256[] calldata publicInputs) external view;
    }
}
sol! { #[sol(all_derives)] DemoToken, "out/DemoToken.json" }
sol! { #[sol(all_derives)] HostileToken, "out/HostileToken.json" }
sol! { #[sol(all_derives)] HostileRecipient, "out/HostileRecipient.json" }
sol! { #[sol(all_derives)] Batch, "out/Batch.json" }
sol! { #[sol(all_derives)] Hashes, "out/Hashes.json" }
sol! { #[sol(all_derives)] Tree, "out/Tree.json" }
