//! Ann logs in without showing her password. Setup, prover and verifier are plain `ark-groth16`.

use ark_std::rand::rngs::OsRng;
use gadgets::context::keccak;
use password_verifier::{Action, Challenge, KeyFile, Login, Secrets, user_word};
use proof::circuit::Synthesizer;
use proof::statement::Statement;

type Groth16 = ark_groth16::Groth16<ark_bn254::Bn254>;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Ann registers only a commitment to her password and her key file.
    let key_file = KeyFile::random(&mut OsRng);
    let secrets = Secrets::derive("mail", "ann", b"horse", Some(&key_file))?;
    let commitment = secrets.commitment();

    // The challenge binds the proof to one login.
    let mut challenge = Challenge {
        chain_id: 31_337,
        contract: [1; 20],
        user: user_word("mail", "ann"),
        nonce: 0,
        expiry_s: 2_000_000_000,
        action: Action::Login(keccak(b"read mail")),
        session: [2; 32],
    };
    let (public, private) = secrets.login(commitment, &challenge)?;
    let circuit = || Synthesizer::<Login>::new(&public, &private);

    // The person who creates a key alone can forge proofs. A real key needs a ceremony.
    let key = Groth16::generate_random_parameters_with_reduction(circuit(), &mut OsRng)?;
    let verifying_key = ark_groth16::prepare_verifying_key(&key.vk);

    let proof = Groth16::create_random_proof_with_reduction(circuit(), &key, &mut OsRng)?;

    // The verifier sees the commitment and the hash of the challenge.
    let inputs = Login::public_inputs(&public);
    assert!(Groth16::verify_proof(&verifying_key, &proof, &inputs)?);
    println!("Accepted: Ann knows her password.");

    // An attacker sends the proof again, but the verifier has counted the first login.
    challenge.nonce += 1;
    let inputs = [commitment, challenge.context()];
    assert!(!Groth16::verify_proof(&verifying_key, &proof, &inputs)?);
    println!("Refused: the same proof for a second login.");
    Ok(())
}
