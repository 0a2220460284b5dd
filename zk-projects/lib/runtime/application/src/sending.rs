//! Sending transactions.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use alloy_primitives::{Address, U256};
use alloy_sol_types::SolCall;
use chain::{Chain, Estimate, PendingTransaction, Prepared, Receipt, Signer, Transaction};
use smart_contracts::contracts::describe_revert;

use crate::args::DEFAULT_SENDER;
use crate::{Error, ErrorKind, Profile, Result, notice};

impl Profile {
    /// Returns the address of the user's account. The first call decrypts its keystore.
    ///
    /// # Errors
    ///
    /// If the password is wrong, or a node is used without an account.
    pub fn sender(&self) -> Result<Address> {
        match self.actor {
            Some(actor) => Ok(actor),
            None if self.is_built_in() => {
                let chosen = self.account.without_variables().address()?;
                Ok(chosen.unwrap_or(DEFAULT_SENDER))
            }
            None => self.account.required_address(),
        }
    }

    /// Returns the user's account for a server, which keeps it after it has dropped the profile.
    ///
    /// # Errors
    ///
    /// As [`Self::sender`], or if only the account's address is given.
    pub fn sender_handle(&self) -> Result<Sender> {
        let signer = if self.is_built_in() {
            Signer::unlocked(self.sender()?)
        } else {
            self.account.signer()?
        };

        let chain = self.reader.connection.chain();
        Ok(Sender { chain, signer })
    }

    /// Settles the earlier transactions of the user's account, if one is given. This is for an
    /// [anonymous](crate::ProfileArgs::anonymous) command that shows the account anyway.
    ///
    /// # Errors
    ///
    /// If the account cannot sign, or the journal cannot be read.
    pub fn settle_own_account(&self) -> Result<()> {
        if self.is_built_in() || self.account.address()?.is_none() {
            return Ok(());
        }

        match self.sender_handle()?.finish_earlier() {
            Err(error) if error.kind() == ErrorKind::TookEffect => {
                notice(format_args!("warning: {error}"));
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Sends a transaction that may be repeated without harm, such as an approval, and waits for
    /// its block.
    ///
    /// # Errors
    ///
    /// As [`Self::submit`].
    pub fn call(&mut self, to: Address, call: &impl SolCall) -> Result<Receipt> {
        self.sender_handle()?.finish_earlier()?;

        let prepared = self.prepare_transaction(repeatable(to, call))?;
        let pending = self.reader.connection.chain().send(prepared)?;
        pending.wait().map_err(transaction_error)
    }

    /// Sends a transaction that must not happen twice, such as a payment of `value` wei, and waits
    /// for its block. `description` is a text such as "the deposit of 1 ether", and must be the
    /// same when the user repeats the command.
    ///
    /// # Errors
    ///
    /// As [`Self::prepare`] and [`Self::send`].
    pub fn submit(
        &mut self,
        description: &str,
        to: Address,
        value: U256,
        call: &impl SolCall,
    ) -> Result<Receipt> {
        let prepared = self.prepare(description, to, value, call)?;
        self.send(prepared)
    }

    /// Runs the checks of [`Self::submit`], and sends nothing. Save the transaction's secrets
    /// between this step and [`Self::send`].
    ///
    /// # Errors
    ///
    /// If the account cannot sign or pay, or the contract would reject the call. Also as
    /// [`Self::refuse_repetition`].
    pub fn prepare(
        &self,
        description: &str,
        to: Address,
        value: U256,
        call: &impl SolCall,
    ) -> Result<Prepared> {
        self.prepare_transaction(Transaction::call(description, to, value, call))
    }

    /// Checks that no interrupted command has sent the transaction `description`. Call it before
    /// checks that would fail because of that transaction.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::TookEffect`] if that transaction has succeeded, or is still pending.
    pub fn refuse_repetition(&self, description: &str) -> Result<()> {
        let Sender { chain, signer } = self.sender_handle()?;
        Ok(chain.refuse_repetition(&signer, description)?)
    }

    /// Sends a prepared transaction, and waits for its block.
    ///
    /// # Errors
    ///
    /// If the transaction fails, or [`ErrorKind::TookEffect`] if its outcome is unknown. Keep its
    /// secrets if [`Self::has_sent`].
    pub fn send(&mut self, prepared: Prepared) -> Result<Receipt> {
        let pending = self.broadcast(prepared)?;
        let receipt = pending.wait().map_err(transaction_error)?;
        self.note_effect();
        Ok(receipt)
    }

    /// Like [`Self::send`], but lets other commands use the directory while it waits. No store may
    /// be open, and files may have changed afterwards.
    ///
    /// # Errors
    ///
    /// As [`Self::send`].
    pub fn send_unlocked(&mut self, prepared: Prepared) -> Result<Receipt> {
        let pending = self.broadcast(prepared)?;
        let result = self
            .unlocked(|_| pending.wait())
            .map_err(Error::may_have_effect)?;

        let receipt = result.map_err(transaction_error)?;
        self.note_effect();
        Ok(receipt)
    }

    /// Runs a step outside of the chain that the user must not repeat, such as passing on a signed
    /// payment.
    ///
    /// # Errors
    ///
    /// If `step` fails. The error says that the step may have taken effect.
    pub fn take_effect<E: Display>(
        &mut self,
        step: impl FnOnce() -> std::result::Result<(), E>,
    ) -> Result<()> {
        self.has_sent = true;
        step().map_err(Error::may_have_effect)?;
        self.note_effect();
        Ok(())
    }

    /// Runs a preparatory step, after which the command can still be repeated. A later error then
    /// does not say that the command took effect.
    ///
    /// # Errors
    ///
    /// If `step` fails.
    pub fn repeatable<T>(&mut self, step: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let has_sent = self.has_sent;
        let took_effect = self.took_effect;
        let value = step(self)?;

        self.has_sent = has_sent;
        self.took_effect = took_effect;
        Ok(value)
    }

    /// Returns whether a transaction that must not happen twice may have left this program. Even a
    /// failed one can succeed after a reorganisation.
    #[must_use]
    pub fn has_sent(&self) -> bool {
        self.has_sent
    }

    pub(crate) fn prepare_transaction(&self, transaction: Transaction) -> Result<Prepared> {
        let Sender { chain, signer } = self.sender_handle()?;
        chain
            .prepare(&signer, transaction)
            .map_err(transaction_error)
    }

    fn broadcast(&mut self, prepared: Prepared) -> Result<PendingTransaction> {
        let sent = self.reader.connection.chain().send(prepared);
        let sent = sent.map_err(transaction_error);

        self.has_sent |= match &sent {
            Ok(_) => true,
            Err(error) => error.kind() == ErrorKind::TookEffect,
        };
        sent
    }

    /// Records that a step which must not happen twice has succeeded. A later error then says so.
    pub fn note_effect(&mut self) {
        self.took_effect = true;
    }
}

/// An account that sends transactions without the profile's lock, from any number of threads.
#[derive(Debug, Clone)]
pub struct Sender {
    chain: Arc<dyn Chain>,
    signer: Signer,
}

impl Sender {
    /// Returns the account's address.
    #[must_use]
    pub fn address(&self) -> Address {
        self.signer.address()
    }

    /// Returns the chain. A server must call [`Chain::settle_account`] regularly.
    #[must_use]
    pub fn chain(&self) -> &Arc<dyn Chain> {
        &self.chain
    }

    /// Returns the signer, for [`Chain::prepare`].
    #[must_use]
    pub fn signer(&self) -> &Signer {
        &self.signer
    }

    /// Waits for the account's interrupted transactions, and raises their fees if they are stuck.
    /// A repetition would only wait behind them, and then fail at the sender's cost.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::TookEffect`] if one of them is not in a block after the timeout.
    pub fn finish_earlier(&self) -> Result<()> {
        Ok(self.chain.settle_account(&self.signer, Duration::MAX)?)
    }

    /// Simulates a call, and returns its cost.
    ///
    /// # Errors
    ///
    /// If the contract would reject the call, or the chain cannot be read.
    pub fn estimate(&self, to: Address, call: &impl SolCall) -> Result<Estimate> {
        Ok(self.chain.estimate(self.address(), &repeatable(to, call))?)
    }

    /// Like [`Profile::call`], but leaves [`Self::finish_earlier`] to the caller.
    ///
    /// # Errors
    ///
    /// As [`Profile::call`].
    pub fn call(&self, to: Address, call: &impl SolCall) -> Result<Receipt> {
        let prepared = self.chain.prepare(&self.signer, repeatable(to, call))?;
        Ok(self.chain.send(prepared)?.wait()?)
    }
}

fn repeatable<C: SolCall>(to: Address, call: &C) -> Transaction {
    let function = C::SIGNATURE.split('(').next().unwrap_or_default();
    Transaction::call(&format!("the call of `{function}`"), to, U256::ZERO, call).repeatable()
}

/// Converts the error of a transaction. Unlike `?`, also says whether a revert has cost gas.
fn transaction_error(error: chain::Error) -> Error {
    match error {
        chain::Error::Reverted { data, mined } => {
            let cost = mined.map(|hash| format!(" (transaction {hash}, which has cost gas)"));
            Error::rejected(&(describe_revert(&data) + &cost.unwrap_or_default()))
        }
        other => other.into(),
    }
}
