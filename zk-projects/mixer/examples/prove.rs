//! Ann withdraws one of two deposits, without showing which one.

use ark_std::rand::rngs::OsRng;
use gadgets::merkle::Tree;
use mixer::statement::TREE;
use mixer::{ExtData, Note, Withdraw};
use proof::circuit::{constraints, witness};
use proof::prove::Prover;
use proof::setup::insecure_setup;
use proof::statement::Statement;

const CHAIN_ID: u64 = 31_337;
const CONTRACT: [u8; 20] = [1; 20];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Each depositor keeps a secret note. The contract's tree contains only their hashes.
    let ann = Note::random(CHAIN_ID, CONTRACT, &mut OsRng);
    let ben = Note::random(CHAIN_ID, CONTRACT, &mut OsRng);
    let mut tree = Tree::new(TREE);
    tree.append(&[ann.commitment(), ben.commitment()])?;

    // The recipient is public. The path to Ann's leaf stays private.
    let mut call = ExtData {
        chain_id: CHAIN_ID,
        contract: CONTRACT,
        recipient: [0xaa; 20],
        relayer: [0; 20],
        fee: 0,
    };
    let public = ann.public(tree.root(), &call);
    let private = ann.private(tree.path(0)?);

    // The person who creates a key alone can forge proofs. A real key needs a ceremony.
    let r1cs = constraints::<Withdraw>(&public, &private)?;
    let prover = Prover::new(insecure_setup(&r1cs, &mut OsRng)?)?;
    let verifier = prover.verifier();

    let wires = witness::<Withdraw>(&public, &private)?;
    let proof = prover.prove(&wires, &mut OsRng)?;

    // The contract would also look up the root, and accept the nullifier's hash only once.
    verifier.verify(&Withdraw::public_inputs(&public), &proof)?;
    println!("Accepted: the prover owns one of the deposits.");

    // A thief copies the proof, and changes the recipient.
    call.recipient = [0xee; 20];
    let mut forged = public;
    forged.context = call.context();
    let verdict = verifier.verify(&Withdraw::public_inputs(&forged), &proof);
    assert!(verdict.is_err());
    println!("Refused: the same proof with another recipient.");
    Ok(())
}
