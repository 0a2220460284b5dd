//! Follows the README of the allowlist example. `pages.rs` runs the login example.

use test_support::{Anvil, require_path, root};

use crate::shell::Shell;

#[test]
#[ignore = "needs anvil"]
fn allowlist_example_is_tested_and_deployed() {
    require_path("smart-contracts/node_modules/.bin/forge");
    let page = root().join("zk-projects/examples/allowlist-mint/README.md");
    let page = std::fs::read_to_string(page).unwrap();

    // The contracts have installed the same packages.
    let link = r#"ln -s "$SOURCES/smart-contracts/node_modules" ."#;
    let page = page.replace("npm install", link);
    let page = page.replacen("zk-prove setup", "forge build\nzk-prove setup", 1);

    // On a public chain, only a verifier that names a ceremony is deployed.
    let more = r#"
        test $(view 'owner()(address)') = $(cast wallet address --account olga)
        cast rpc anvil_setChainId 11155111
        deploy="forge script script/Deploy.s.sol --rpc-url $ETH_RPC_URL --account olga --broadcast"
        refused 'insecure key' $deploy
        sed -i 's/SETUP = .*/SETUP = "ceremony with contributions";/' src/Verifier.sol
        $deploy"#;
    let anvil = Anvil::start(&[]);
    Shell::on_node(anvil.url()).follow(&page, more);
}
