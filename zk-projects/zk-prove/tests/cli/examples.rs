//! Follows the README of the allowlist example. `pages.rs` runs the login example.

use test_support::{require_path, root};

use crate::shell::Shell;

#[test]
#[ignore = "needs anvil"]
fn allowlist_example_mints_and_rejects_its_attacks() {
    require_path("smart-contracts/node_modules/.bin/forge");
    let page = root().join("zk-projects/examples/allowlist-mint/README.md");
    let page = std::fs::read_to_string(page).unwrap();

    // The contracts have installed the same packages.
    let link = r#"ln -s "$SOURCES/smart-contracts/node_modules" ."#;
    Shell::new().follow(&page.replace("npm install", link), "");
}
