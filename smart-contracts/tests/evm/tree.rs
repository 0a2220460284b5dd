//! Tests that the contract's Merkle tree has the same roots as the tree in `gadgets`.

use alloy_primitives::U256;
use gadgets::merkle::{self, Quaternary};
use smart_contracts::abi::Tree;
use smart_contracts::contracts;
use smart_contracts::evm::Evm;

use crate::support::{
    ALICE, arbitrary, assert_reverts, call, deploy, new_chain, number, scalar_modulus, view, word,
};

const SHAPE: Quaternary = Quaternary::new(10);

pub(crate) fn empty_root() -> U256 {
    word(merkle::Tree::new(SHAPE).root())
}

#[test]
#[ignore = "slow"]
fn tree_contract_has_correct_roots_and_accepts_earlier_roots() {
    let mut chain = new_chain();
    let tree = deploy(&mut chain, contracts::TREE, &());
    let mut expected = merkle::Tree::new(SHAPE);
    let mut roots = Vec::new();
    // The leaves fill four subtrees with 16 leaves each, and begin the next one.
    for index in 0..70_u64 {
        let leaf = arbitrary(index);
        expected.append(&[number(leaf)]).unwrap();
        let receipt = call(&mut chain, tree, &Tree::addCall { leaf });
        assert_eq!(receipt.events.len(), 1);
        let inserted = chain.events_of::<Tree::Inserted>(tree).last().unwrap();
        assert_eq!(inserted.index, U256::from(index));
        assert_eq!(inserted.root, word(expected.root()), "after leaf {index}");
        roots.push(inserted.root);
    }
    let is_known = |root| view(&chain, tree, &Tree::isKnownRootCall { root });
    assert!(roots.into_iter().all(is_known));
    for root in [U256::ZERO, empty_root(), arbitrary(1000)] {
        assert!(!is_known(root));
    }
}

#[test]
fn tree_refuses_leaves_outside_the_field_or_beyond_capacity() {
    let mut chain = new_chain();
    let tree = deploy(&mut chain, contracts::TREE, &());
    let add = |chain: &mut Evm, leaf| chain.call(ALICE, tree, U256::ZERO, &Tree::addCall { leaf });
    for leaf in [scalar_modulus(), scalar_modulus() + U256::ONE, U256::MAX] {
        assert_reverts(add(&mut chain, leaf), &Tree::LeafNotInField);
    }
    add(&mut chain, scalar_modulus() - U256::ONE).unwrap();
    let count = U256::from((1 << 20) - 1);
    call(&mut chain, tree, &Tree::setLeafCountCall { count });
    add(&mut chain, U256::ONE).unwrap();
    assert_reverts(add(&mut chain, U256::ONE), &Tree::TreeFull);
}
