//! The operations that JavaScript can call.

use std::error::Error;
use std::str::{FromStr, from_utf8};

use ark_bn254::{g1, g2};
use ark_std::rand::SeedableRng;
use curves::fft::parts::{Part, interpolate};
use merkle_proof::{Identity, Membership};
use proof::files::zkey::KeySummary;
use proof::prove::split::{self, Sums};
use rand_chacha::ChaCha20Rng;

use crate::groth16::{self, damaged, unusable};
use crate::login::Login;
use crate::{applications, voting};

pub(crate) type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Runs the operation that the first argument names. The jobs of [`split`] return scalars or a
/// point, a witness is a `.wtns` file, and all other operations return JSON.
pub(crate) fn run(arguments: &[&[u8]]) -> Result<Vec<u8>> {
    let [name, seed, arguments @ ..] = arguments else {
        return Err("the call has no name or no seed".into());
    };
    let random = &mut ChaCha20Rng::from_seed((*seed).try_into()?);

    match (from_utf8(name)?, arguments) {
        ("rows", [summary, coefficients, wires, [count]]) => {
            let key = KeySummary::read(summary)?;
            split::rows(&key, coefficients, wires, (*count).into()).map_err(unusable)
        }
        ("interpolate", [rows, [index, count]]) => Ok(interpolate(rows, part(*index, *count))),
        ("quotient", [remainders, [index, count]]) => {
            Ok(split::quotient(remainders, part(*index, *count)))
        }
        ("sum-g1", [points, scalars]) => split::sum::<g1::Config>(points, scalars).map_err(damaged),
        ("sum-g2", [points, scalars]) => split::sum::<g2::Config>(points, scalars).map_err(damaged),
        ("merkle-witness", _) => applications::merkle_witness(arguments),
        ("password-witness", [context, commitment, credentials @ ..]) => {
            applications::password_witness(context, commitment, credentials)
        }
        (name, _) => Ok(run_for_json(name, arguments, random)?.into_bytes()),
    }
}

fn part(index: u8, count: u8) -> Part {
    Part {
        index: index.into(),
        count: count.into(),
    }
}

fn run_for_json(name: &str, arguments: &[&[u8]], random: &mut ChaCha20Rng) -> Result<String> {
    match (name, arguments) {
        ("check-key", [summary]) => groth16::check_key(summary),
        ("verification-key", [summary]) => groth16::verification_key(summary),
        ("describe-key", [key]) => groth16::describe_key(key),
        ("finish", [summary, public, a_g1, b_g1, b_g2, c_g1]) => {
            let sums = Sums {
                a_g1,
                b_g1,
                b_g2,
                c_g1,
            };
            groth16::finish(summary, public, sums, random)
        }
        ("verify", [key, public, proof]) => groth16::verify(key, public, proof),

        ("new-identity", []) => Ok(applications::identity(&Identity::random(random))),
        ("new-identity", [seed, label]) => {
            let member = Identity::derive(&parse("the seed", seed)?, from_utf8(label)?);
            Ok(applications::identity(&member))
        }
        ("read-identity", [secret]) => Ok(applications::identity(&parse("the secret", secret)?)),

        ("merkle-check-key", [key]) => applications::check_key::<Membership>(key, random),
        ("merkle-nullifier", [secret, scope]) => {
            applications::merkle_nullifier(&parse("the secret", secret)?, scope)
        }
        ("merkle-root", [list]) => applications::merkle_root(list),
        ("merkle-warnings", [list]) => applications::merkle_warnings(list),

        ("password-check-key", [key]) => {
            applications::check_key::<password_verifier::Login>(key, random)
        }
        ("password-key", []) => Ok(applications::password_key(random)),
        ("password-commitment", credentials) => applications::password_commitment(credentials),

        ("login-history", [wallet, service]) => Ok(Login::new(wallet, service)?.history_key()),
        ("login-review", [wallet, service, stored, inputs @ ..]) => {
            Login::new(wallet, service)?.review(from_utf8(stored)?, inputs)
        }
        ("login-answer", [wallet, service, key, inputs @ ..]) => {
            Login::new(wallet, service)?.answer(key, inputs, random)
        }

        ("vote-ballot", [key, secret, paper, choice]) => {
            let voter = parse("the secret", secret)?;
            let choice = parse("the choice", choice)?;
            voting::ballot(key, &voter, paper, choice, random)
        }
        ("vote-audit", [record, ballot_key, trustee_key]) => {
            voting::audit(record, ballot_key, trustee_key)
        }

        _ => Err(format!("`{name}` is unknown, or has other arguments").into()),
    }
}

/// Parses an argument that is a text. `label` names it in the error.
pub(crate) fn parse<T: FromStr<Err: Error>>(label: &str, bytes: &[u8]) -> Result<T> {
    let parsed = from_utf8(bytes).unwrap_or_default().parse();
    parsed.map_err(|error| format!("{label} is invalid: {error}").into())
}
