//! Ann pays Ben, without showing the amount or their addresses.

use ark_std::rand::rngs::OsRng;
use proof::circuit::{constraints, witness};
use proof::prove::Prover;
use proof::setup::insecure_setup;
use proof::statement::Statement;
use storage::MemoryEngine;
use token_transfer::{JoinSplit, Keys, Pool, TransferRequest, Wallet};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pool = Pool {
        chain_id: 31_337,
        contract: [1; 20],
    };
    let new_keys = || Keys::from_seed(&Keys::random_seed(&mut OsRng), pool);
    let mut ann = Wallet::open(MemoryEngine::new(), new_keys())?;
    let ben = new_keys().address();

    // Ann deposits 100 tokens. Her wallet finds the new note in the contract's event.
    let mut request = TransferRequest {
        chain_id: pool.chain_id,
        contract: pool.contract,
        amount_in: 100,
        ..TransferRequest::default()
    };
    let deposit = ann.prepare(&request, &mut OsRng)?;
    ann.scan(&deposit.event)?;

    // Her payment spends this note, and creates two: 30 for Ben, and 70 for herself.
    request.amount_in = 0;
    request.pay = Some((ben, 30));
    let mut payment = ann.prepare(&request, &mut OsRng)?;
    let public = payment.public;
    let private = payment.private;

    // The person who creates a key alone can forge proofs. A real key needs a ceremony.
    let r1cs = constraints::<JoinSplit>(&public, &private)?;
    let prover = Prover::new(insecure_setup(&r1cs, &mut OsRng)?)?;
    let verifier = prover.verifier();

    let wires = witness::<JoinSplit>(&public, &private)?;
    let proof = prover.prove(&wires, &mut OsRng)?;

    // The contract would also look up the root, and accept each nullifier only once.
    verifier.verify(&JoinSplit::public_inputs(&public), &proof)?;
    println!("Accepted: the new notes are worth as much as the spent ones.");

    // A relayer changes an encrypted note, so that its owner would never find it.
    payment.call.ciphertexts[0].fill(0);
    let mut forged = public;
    forged.context = payment.call.context();
    let verdict = verifier.verify(&JoinSplit::public_inputs(&forged), &proof);
    assert!(verdict.is_err());
    println!("Refused: the same proof with a changed note.");
    Ok(())
}
