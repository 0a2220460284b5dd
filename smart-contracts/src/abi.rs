//! Calls, errors and events of the contracts, as Rust types that `sol!` makes from solc's output in
//! `artifacts/`.
//!
//! [`Verifier`] has the errors and functions of every verifier. For a call of `verifyUnpacked`,
//! see [`proof::solidity::calldata`].

#![allow(missing_docs)] // the Solidity sources document the declared items

use alloy_sol_types::sol;

sol! {
    interface EventChecksum {
        event EventLinked(bytes16 previous);

        function deploymentBlock() external view returns (uint64);
        function eventChecksum() external view returns (bytes16);
    }
}
sol! { #[sol(all_derives)] Mixer, "artifacts/Mixer.json" }
sol! { #[sol(all_derives)] ShieldedToken, "artifacts/ShieldedToken.json" }
sol! { #[sol(all_derives)] Registry, "artifacts/Registry.json" }
sol! { #[sol(all_derives)] Membership, "artifacts/Membership.json" }
sol! { #[sol(all_derives)] Roots, "artifacts/Roots.json" }
sol! { #[sol(all_derives)] Pass, "artifacts/Pass.json" }
sol! { #[sol(all_derives)] Vote, "artifacts/Vote.json" }
sol! { #[sol(all_derives)] Rollup, "artifacts/Rollup.json" }
sol! { #[sol(all_derives)] Aggregator, "artifacts/Aggregator.json" }
sol! {
    interface Validium {
        function submitWithoutData(bytes calldata proof, uint256 newRoot) external;
    }
}
sol! { #[sol(all_derives)] LightClient, "artifacts/LightClient.json" }
sol! { #[sol(all_derives)] RootImporter, "artifacts/RootImporter.json" }
sol! { #[sol(all_derives)] Verifier, "artifacts/Verifier1.json" }
sol! {
    #[sol(all_derives)]
    interface IVerifier {
        function verify(bytes calldata proof, uint256[] calldata publicInputs) external view;
    }
}
sol! { #[sol(all_derives)] DemoToken, "artifacts/DemoToken.json" }
sol! { #[sol(all_derives)] HostileToken, "artifacts/HostileToken.json" }
sol! { #[sol(all_derives)] HostileRecipient, "artifacts/HostileRecipient.json" }
sol! { #[sol(all_derives)] Mint, "artifacts/Mint.json" }
sol! { #[sol(all_derives)] Batch, "artifacts/Batch.json" }
sol! { #[sol(all_derives)] Hashes, "artifacts/Hashes.json" }
sol! { #[sol(all_derives)] Tree, "artifacts/Tree.json" }
