//! The issuer's list on the profile: its root is in the contract `Roots`, and its content in two
//! files that are named after the root.
//!
//! A change writes the new files first, then the root, and then removes the old files. After a
//! crash, the contract's root has its files.

use alloy_primitives::{Address, U256};
use application::{Profile, ProfileReader, Error, OPERATOR, Report, Result, json};
use ark_bn254::Fr;
use smart_contracts::abi::Roots;
use smart_contracts::evm::{CallError, Evm};
use smart_contracts::contracts::ROOTS;
use smart_contracts::words::{number, word};

use crate::Credential;
use crate::issuer::{Issuer, IssuerError};
use crate::protocol::long_name;
use crate::wallet::Enrolment;

/// Name of the contract, and of the folder with the files.
const NAME: &str = "login-list";
/// The extensions of the two files.
const KINDS: [&str; 2] = ["list", "holders"];
/// Seconds for which a replaced root stays valid.
const GRACE: u64 = 600;

/// Returns the address of the contract. The first call deploys it.
pub(super) fn deploy(profile: &mut Profile) -> Result<Address> {
    // Services and wallets need the key.
    let prover = profile.load_prover::<Credential>()?;
    profile.verifier(&prover)?;
    let empty = word(Issuer::default().list().root());
    profile.contract(NAME, ROOTS, &(OPERATOR, empty, U256::from(GRACE)))
}

pub(super) fn issue(profile: &mut Profile, enrolment: &Enrolment) -> Result<Report> {
    deploy(profile)?;
    change(profile, "issued", |issuer| {
        issuer.issue(enrolment).map(|()| enrolment.holder())
    })
}

pub(super) fn revoke(profile: &mut Profile, digits: &str) -> Result<Report> {
    change(profile, "revoked", |issuer| issuer.revoke(digits))
}

/// Changes the list with `edit`, which returns the holder's id, and publishes the result.
fn change(
    profile: &mut Profile,
    action: &'static str,
    edit: impl FnOnce(&mut Issuer) -> std::result::Result<Fr, IssuerError>,
) -> Result<Report> {
    let (contract, root) = (address(profile.chain())?, root(profile.chain())?);
    let mut issuer = Issuer::default();
    if root != issuer.list().root() {
        let [list, holders] = names(root).map(|name| profile.reader().file(NAME, &name));
        issuer = Issuer::from_bytes(&list?, &holders?, root).ok_or_else(|| {
            Error::new(format_args!(
                "the files in the folder {NAME} are damaged: restore the whole directory from a backup, and repeat all later revocations"
            ))
        })?;
    }
    let holder = edit(&mut issuer)?;
    let root = issuer.list().root();
    for (name, bytes) in names(root).iter().zip(issuer.to_bytes()) {
        profile.write_file(NAME, name, &bytes)?;
    }
    let call = Roots::setRootCall { root_: word(root) };
    let gas = profile.send(contract, &call)?;
    let is_old = |name: &str| {
        let is_own = name
            .split('.')
            .nth(1)
            .is_some_and(|kind| KINDS.contains(&kind));
        is_own && names(root).iter().all(|current| current != name)
    };
    profile.remove_files(NAME, is_old)?;
    let (holder, holders) = (long_name(holder), issuer.holders());
    Ok(Report::from_parts(
        format!(
            "The credential of holder {holder} is {action}.\nCredentials on the list: {holders}"
        ),
        &json!({ "action": action, "holder": holder, "holders": holders, "gas": gas }),
    ))
}

/// Returns the current list as bytes, and its root from the chain.
pub(super) fn read(profile: &ProfileReader) -> Result<(Vec<u8>, Fr)> {
    let mut current = root(&profile.chain()?)?;
    loop {
        let list = profile.file(NAME, &names(current)[0]);
        // The issuer may have replaced the list in the meantime.
        let earlier = current;
        if list.is_err() {
            current = root(&profile.chain()?)?;
        }
        if current == earlier {
            return Ok((list?, current));
        }
    }
}

/// Returns whether the contract accepts a root at the time of the chain's next block.
pub(super) fn is_valid_root(chain: &Evm, root: Fr) -> Result<bool> {
    let call = Roots::requireValidCall {
        candidate: word(root),
    };
    match chain.view(OPERATOR, address(chain)?, &call) {
        Err(CallError::Reverted { .. }) => Ok(false),
        outcome => Ok(outcome.map(|_| true)?),
    }
}

/// Like [`is_valid_root`], for a service whose clock shows `now`. A chain that is ahead of the
/// clock stands still, so a replaced root would not expire. Then only the current root counts.
pub(super) fn is_valid_root_at(chain: &Evm, candidate: Fr, now: u64) -> Result<bool> {
    if application::is_ahead(chain, now) {
        Ok(candidate == root(chain)?)
    } else {
        is_valid_root(chain, candidate)
    }
}

/// Returns the address of the contract.
pub(super) fn address(chain: &Evm) -> Result<Address> {
    let missing =
        "there is no list of credentials: run `zk-prove login issue` first, with the same --dir";
    chain.named(NAME).ok_or_else(|| Error::new(missing))
}

/// Returns the current root.
pub(super) fn root(chain: &Evm) -> Result<Fr> {
    Ok(number(chain.view(
        OPERATOR,
        address(chain)?,
        &Roots::rootCall {},
    )?))
}

/// Returns the names of the files with the list and with the holders' ids.
fn names(root: Fr) -> [String; 2] {
    KINDS.map(|kind| format!("{}.{kind}", long_name(root)))
}

#[cfg(test)]
mod tests {
    use smart_contracts::evm::Block;

    use super::*;

    #[test]
    fn replaced_root_is_refused_while_the_chain_is_ahead_of_the_clock() {
        let (timestamp, [old, new]) = (1_800_000_000, [1, 2].map(Fr::from));
        let mut chain = Evm::new(
            1,
            Block {
                number: 1,
                timestamp,
            },
        );
        let arguments = (OPERATOR, word(old), U256::from(GRACE));
        let contract = testkit::contract::create(&mut chain, ROOTS, &arguments);
        chain.set_name(NAME, contract);
        let replace = Roots::setRootCall { root_: word(new) };
        chain
            .call(OPERATOR, contract, U256::ZERO, &replace)
            .unwrap();
        let valid = |now| [old, new].map(|root| is_valid_root_at(&chain, root, now).unwrap());
        assert_eq!(
            [valid(timestamp), valid(timestamp - 3_600)],
            [[true, true], [false, true]]
        );
    }
}
