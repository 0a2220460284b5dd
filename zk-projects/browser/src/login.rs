//! The operations of the wallet's page. Each one returns JSON.

use gadgets::encoding::read_number;
use login::Credential;
use login::protocol::{Address, Request, short_name};
use login::wallet::{Prepared, Wallet};
use proof::circuit::witness;
use rand_chacha::ChaCha20Rng;
use serde_json::json;
use zeroize::Zeroizing;

use crate::groth16::prove;
use crate::operations::{Result, parse};

/// A wallet, and the service that asks it for a login.
pub(crate) struct Login {
    wallet: Wallet,
    service: Address,
}

impl Login {
    pub(crate) fn new(wallet: &[u8], service: &[u8]) -> Result<Self> {
        Ok(Self {
            wallet: parse("the wallet's file", wallet)?,
            service: parse("the service", service)?,
        })
    }

    /// Returns the name under which the page stores what this service has learned.
    pub(crate) fn history_key(&self) -> String {
        json!(self.wallet.history(&self.service).key()).to_string()
    }

    /// Returns what the service would learn, beyond the history `stored`.
    pub(crate) fn review(&self, stored: &str, inputs: &[&[u8]]) -> Result<String> {
        let (prepared, request) = self.prepare(inputs)?;
        let history = self.wallet.history(&self.service);
        let disclosure = history.disclose(stored, request.policy);

        let review = json!({
            "service": self.service.as_str(),
            "policy": request.policy.to_string(),
            "name": short_name(prepared.public.pseudonym),
            "holders": prepared.holders,
            "isKnown": disclosure.is_known,
            "warning": disclosure.warning,
            "entry": disclosure.entry,
        });
        Ok(review.to_string())
    }

    /// Returns the answer for the service, with its proof.
    pub(crate) fn answer(
        &self,
        key: &[u8],
        inputs: &[&[u8]],
        random: &mut ChaCha20Rng,
    ) -> Result<String> {
        let (prepared, _) = self.prepare(inputs)?;
        let wires = Zeroizing::new(witness::<Credential>(&prepared.public, &prepared.private)?);
        let answer = prepared.answer(prove(key, &wires, random)?);
        Ok(format!(r#""{answer}""#))
    }

    fn prepare(&self, inputs: &[&[u8]]) -> Result<(Prepared, Request)> {
        let [request, list, now] = inputs else {
            return Err("expected request, list and time".into());
        };
        let request = parse("the request", request)?;
        let now = parse("the time", now)?;

        // The wallet's site sends the root from the chain in front of the list.
        let (root, list) = list.split_at_checked(32).ok_or("the list is empty")?;
        let root = read_number(root).ok_or("the list has no root")?;

        let prepared = self
            .wallet
            .prepare(&self.service, &request, (list, root), now)?;
        Ok((prepared, request))
    }
}
