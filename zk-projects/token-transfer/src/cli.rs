//! The command `zk-prove token`: private transfers of a shielded token.

use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use alloy_primitives::{Address, Bytes, U256, hex};
use application::{
    Application, CheckedKeyCache, DemoReport, Devnet, DevnetArgs, Error, LoadedProver, OPERATOR,
    Report, Result, TimedProof, Unechoed, milliseconds, parse_address, read_secret_text,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use gadgets::context::keccak;
use gadgets::encoding::{decode_checksummed, encode_checksummed};
use gadgets::merkle::Tree;
use serde::Serialize;
use smart_contracts::abi::{DemoToken, ShieldedToken as contract};
use smart_contracts::contracts::{DEMO_TOKEN, SHIELDED_TOKEN};
use smart_contracts::words::{number, proof_argument, word};
use storage::kvs::LogEngine;
use zeroize::Zeroizing;

use crate::statement::TREE;
use crate::{
    Address as Receiver, Event, JoinSplit, Keys, Note, Pool, PreparedTransfer, TransferRequest,
    Wallet,
};

const SEED_PREFIX: &str = "keyproof-wallet-1-";

const EXAMPLES: &str = "\
Examples:
  zk-prove token mint --wallet ann.seed 1000
  ben=$(zk-prove token address --wallet ben.seed)
  ZK_PROVE_TO=$ben ZK_PROVE_AMOUNT=300 zk-prove token send --wallet ann.seed
  zk-prove token send --wallet ben.seed --to 0x00000000000000000000000000000000000000b0 100

Other users of this machine can see arguments, but not environment variables. They also see when you run a command.";

/// Shielded token: transfers with hidden amounts and owners
#[derive(Debug, Parser)]
#[command(name = "token", after_help = EXAMPLES)]
enum Command {
    /// Mint tokens on the local chain, and deposit them into a wallet, which is created if it does
    /// not exist
    #[command(after_help = EXAMPLES)]
    Mint {
        #[command(flatten)]
        file: WalletFile,
        /// Amount in the token's smallest unit
        amount: u128,
    },
    /// Send tokens to a wallet, or withdraw them to an account of the chain
    #[command(after_help = EXAMPLES)]
    Send {
        #[command(flatten)]
        file: WalletFile,
        /// Address of a wallet (see `token address`), or an account: 0x and 40 hexadecimal digits
        #[arg(long, value_name = "ADDRESS", value_parser = Unechoed(parse_recipient))]
        to: To,
        /// Amount in the token's smallest unit
        #[arg(env = "ZK_PROVE_AMOUNT", hide_env_values = true, value_parser = Unechoed(u128::from_str))]
        amount: u128,
    },
    /// Search all transfers for the wallet's notes again
    #[command(after_help = "Example:\n  zk-prove token scan --wallet ann.seed")]
    Scan {
        #[command(flatten)]
        file: WalletFile,
    },
    /// Show the address to which others can send tokens. The wallet is created if it does not exist
    #[command(after_help = EXAMPLES)]
    Address {
        #[command(flatten)]
        file: WalletFile,
    },
    /// Show the wallet's address, balance and history. The wallet is created if it does not exist
    #[command(after_help = EXAMPLES)]
    Balance {
        #[command(flatten)]
        file: WalletFile,
    },
}

/// The wallet that a command uses.
#[derive(Debug, Args)]
struct WalletFile {
    #[command(flatten)]
    place: DevnetArgs,
    /// File with the wallet's seed, which only you can read
    #[arg(long, value_name = "FILE")]
    wallet: PathBuf,
}

/// Parses the recipient of a transfer: the address of a wallet, or an account of the chain.
fn parse_recipient(text: &str) -> std::result::Result<To, String> {
    match text.starts_with("0x") {
        true => Ok(To::Public(parse_address(text)?)),
        false => text.parse().map(To::Private).map_err(|error| {
            format!("expected an account (0x and 40 hexadecimal digits), or the address that `zk-prove token address` prints: {error}")
        }),
    }
}

/// The command `zk-prove token`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches, checked_keys: CheckedKeyCache) -> Result<Report> {
        let command = Command::from_arg_matches(arguments)?;
        let (Command::Mint { file, .. }
        | Command::Send { file, .. }
        | Command::Scan { file }
        | Command::Address { file }
        | Command::Balance { file }) = &command;
        let create = !matches!(command, Command::Send { .. } | Command::Scan { .. });
        file.place.run(checked_keys, |devnet| {
            let is_new = !file.wallet.exists();
            let account = Account::open(devnet, &file.wallet, create);
            if is_new && file.wallet.exists() {
                let path = file.wallet.display();
                let _ = writeln!(
                    io::stderr(),
                    "created the new wallet {path}: keep a safe copy of this file"
                );
            }
            let mut account = account?;
            match &command {
                Command::Mint { amount, .. } => Report::new(&account.mint(*amount)?),
                Command::Send { to, amount, .. } => Report::new(&account.transfer(to, *amount)?),
                Command::Scan { .. } => {
                    account.wallet.rescan()?;
                    Report::secret(&account.balance()?)
                }
                Command::Address { .. } => Report::new(&account.own_address()),
                Command::Balance { .. } => Report::secret(&account.balance()?),
            }
        })
    }

    fn demo(&self, devnet: &mut Devnet, directory: &Path) -> Result<DemoReport> {
        demo(devnet, directory)
    }
}

/// A wallet, with the contracts and the proving key for its transfers.
struct Account<'w> {
    devnet: &'w mut Devnet,
    loaded: LoadedProver<JoinSplit>,
    token: Address,
    address: Address,
    wallet: Wallet<LogEngine>,
}

/// The result of a transfer. It names no payment, because it may be written to a log that others
/// can read.
#[derive(Debug, Serialize)]
struct TransferReceipt {
    what: String,
    gas: u64,
    witness_ms: f64,
    proving_ms: f64,
}

impl fmt::Display for TransferReceipt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, gas, proving) = (&self.what, self.gas, self.proving_ms);
        writeln!(out, "{what}, {gas} gas; proved in {proving} ms")
    }
}

/// The address of a wallet.
#[derive(Debug, Serialize)]
struct OwnAddress {
    address: String,
}

impl fmt::Display for OwnAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}", self.address)
    }
}

/// The state of a wallet.
#[derive(Debug, Serialize)]
struct Balance {
    address: String,
    balance: String,
    notes: usize,
    note_values: Vec<String>,
    scanned: u64,
    history: Vec<Line>,
}

/// One transfer in a wallet's history.
#[derive(Debug, Serialize)]
struct Line {
    transfer: u64,
    received: String,
    spent: String,
}

impl fmt::Display for Balance {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "address {}", self.address)?;
        writeln!(
            out,
            "balance {} in {} notes, after {} transfers of all users",
            self.balance, self.notes, self.scanned
        )?;
        if !self.note_values.is_empty() {
            writeln!(out, "  notes: {}", self.note_values.join(", "))?;
        }
        for line in &self.history {
            writeln!(
                out,
                "  transfer {}: received {}, spent {}",
                line.transfer, line.received, line.spent
            )?;
        }
        Ok(())
    }
}

/// The recipient of a transfer.
#[derive(Debug, Clone)]
enum To {
    /// A wallet. The amount is hidden.
    Private(Receiver),
    /// An account of the chain. The amount is public.
    Public(Address),
}

impl<'w> Account<'w> {
    /// Opens the wallet whose seed is in `seed_file`. If `create` is true, creates a missing seed
    /// file. The first call creates the proving key and deploys the contracts.
    fn open(devnet: &'w mut Devnet, seed_file: &Path, create: bool) -> Result<Self> {
        let seed = read_seed(seed_file, create)?;
        let loaded = devnet.load_prover()?;
        let verifier = devnet.verifier(&loaded)?;
        let token = devnet.contract("token", DEMO_TOKEN, &())?;
        let address = devnet.contract("shielded-token", SHIELDED_TOKEN, &(verifier, token))?;
        // Contracts of earlier versions do not have this function.
        let first = devnet
            .chain()
            .view(OPERATOR, address, &contract::firstChainIdCall {});
        let pool = Pool {
            chain_id: first.map_or(devnet.chain().chain_id(), |id| id.saturating_to()),
            contract: address.into_array(),
        };
        let keys = Keys::from_seed(&seed, pool);
        // Other users may see the directory's name, so it must not show the wallet's address.
        let input = Zeroizing::new([&b"keyproof wallet directory"[..], &*seed].concat());
        let name = format!("wallet-{}", hex::encode(&keccak(&input)[..8]));
        let advise = |error: Error| {
            Error::new(format_args!(
                "{error}. If the directory {name} in --dir is damaged, delete it: the next command rebuilds it from the seed and the chain"
            ))
        };
        let store = devnet.private_store(&name).map_err(advise)?;
        let wallet = Wallet::open(store, keys).map_err(|error| advise(error.into()))?;
        let mut account = Self {
            devnet,
            loaded,
            token,
            address,
            wallet,
        };
        account.follow().map_err(advise)?;
        Ok(account)
    }

    /// Updates the wallet from the contract's events.
    fn follow(&mut self) -> Result<()> {
        let (events, root) = self.events();
        Ok(self.wallet.follow(&events, root)?)
    }

    /// Returns the transfers of all users in the contract's order, and the latest root. Each
    /// transfer emits `Spent` twice, `Made` if it has new notes, and `Moved`.
    fn events(&self) -> (Vec<Event>, Fr) {
        let (mut events, mut root) = (Vec::new(), Tree::new(TREE).root());
        let no_notes = ([Note::EMPTY.commitment(); 2], [Vec::new(), Vec::new()]);
        let (mut nullifiers, mut notes) = ([Fr::default(); 2], None);
        for event in self.devnet.chain().events() {
            if let Some(spent) = event.decode::<contract::Spent>(self.address) {
                nullifiers = [nullifiers[1], number(spent.nullifier)];
            } else if let Some(made) = event.decode::<contract::Made>(self.address) {
                root = number(made.root);
                notes = Some((
                    made.commitments.map(number),
                    made.ciphertexts.map(Vec::from),
                ));
            } else if let Some(moved) = event.decode::<contract::Moved>(self.address) {
                let (commitments, ciphertexts) = notes.take().unwrap_or_else(|| no_notes.clone());
                events.push(Event {
                    index: events.len() as u64,
                    commitments,
                    ciphertexts,
                    nullifiers,
                    amount_in: moved.amountIn.saturating_to(),
                    amount_out: moved.amountOut.saturating_to(),
                });
            }
        }
        (events, root)
    }

    fn order(&self) -> TransferRequest {
        TransferRequest {
            chain_id: self.devnet.chain().chain_id(),
            contract: self.address.into_array(),
            token: self.token.into_array(),
            ..TransferRequest::default()
        }
    }

    fn prove(&self, order: &TransferRequest) -> Result<(TimedProof, PreparedTransfer)> {
        let prepared = self.wallet.prepare(order, &mut OsRng)?;
        let timed = self.loaded.prove(&prepared.public, &prepared.private)?;
        Ok((timed, prepared))
    }

    /// Sends a transfer to the contract, and returns the gas of the call.
    fn send(&mut self, (timed, prepared): &(TimedProof, PreparedTransfer)) -> Result<u64> {
        let (call, event) = (&prepared.call, &prepared.event);
        let ciphertexts = call
            .ciphertexts
            .each_ref()
            .map(|bytes| Bytes::copy_from_slice(bytes));
        let proof = proof_argument(&timed.proof);
        let t = contract::Transaction {
            root: word(prepared.public.root),
            nullifiers: event.nullifiers.map(word),
            commitments: event.commitments.map(word),
            amountIn: U256::from(event.amount_in),
            amountOut: U256::from(event.amount_out),
            recipient: call.recipient.into(),
            relayer: call.relayer.into(),
            fee: U256::from(call.fee),
            ciphertexts,
        };
        let (devnet, pool) = (&mut *self.devnet, self.address);
        let gas = match event.amount_in {
            0 => {
                devnet
                    .submit(
                        OPERATOR,
                        pool,
                        U256::ZERO,
                        &contract::transactCall { proof, t },
                    )?
                    .gas
            }
            _ => {
                devnet
                    .submit(
                        OPERATOR,
                        pool,
                        U256::ZERO,
                        &contract::depositCall { proof, t },
                    )?
                    .gas
            }
        };
        self.follow()?;
        Ok(gas)
    }

    fn moved(
        &mut self,
        what: String,
        proved: &(TimedProof, PreparedTransfer),
    ) -> Result<TransferReceipt> {
        let gas = self.send(proved)?;
        Ok(TransferReceipt {
            what,
            gas,
            witness_ms: milliseconds(proved.0.witness),
            proving_ms: milliseconds(proved.0.proving),
        })
    }

    /// Mints demo tokens and deposits them into the wallet.
    fn mint(&mut self, amount: u128) -> Result<TransferReceipt> {
        let mint = DemoToken::mintCall {
            to: OPERATOR,
            amount: U256::from(amount),
        };
        self.devnet.call(OPERATOR, self.token, &mint)?;
        let approve = DemoToken::approveCall {
            spender: self.address,
            amount: U256::from(amount),
        };
        self.devnet.call(OPERATOR, self.token, &approve)?;
        let order = TransferRequest {
            amount_in: amount,
            ..self.order()
        };
        let proved = self.prove(&order)?;
        self.moved(format!("{amount} minted and deposited"), &proved)
    }

    /// Sends tokens to another wallet, or withdraws them to an account of the chain.
    fn transfer(&mut self, to: &To, amount: u128) -> Result<TransferReceipt> {
        let order = match to {
            To::Private(receiver) => TransferRequest {
                pay: Some((*receiver, amount)),
                ..self.order()
            },
            To::Public(account) if !self.devnet.chain().code(*account).is_empty() => {
                return Err(Error::new(format_args!(
                    "{account} is a contract of the local chain, where the tokens would be lost"
                )));
            }
            To::Public(account) => TransferRequest {
                amount_out: amount,
                recipient: account.into_array(),
                ..self.order()
            },
        };
        let proved = self.prove(&order)?;
        let what = match to {
            To::Private(_) => "sent to a wallet; the chain does not show how much".to_owned(),
            To::Public(_) => "paid out to the account".to_owned(),
        };
        self.moved(what, &proved)
    }

    fn own_address(&self) -> OwnAddress {
        let address = self.wallet.keys().address().to_string();
        OwnAddress { address }
    }

    fn balance(&self) -> Result<Balance> {
        let (lines, notes) = (self.wallet.history()?, self.wallet.notes()?);
        Ok(Balance {
            address: self.own_address().address,
            balance: self.wallet.balance()?.to_string(),
            notes: notes.len(),
            note_values: notes.iter().map(|own| own.note.value.to_string()).collect(),
            scanned: self.wallet.scanned()?,
            history: lines
                .iter()
                .map(|entry| Line {
                    transfer: entry.index,
                    received: entry.received.to_string(),
                    spent: entry.spent.to_string(),
                })
                .collect(),
        })
    }
}

/// Reads a seed file of mode 0600. If `create` is true, creates a missing file with a random seed.
fn read_seed(path: &Path, create: bool) -> Result<Zeroizing<[u8; 32]>> {
    if create && !path.exists() {
        let seed = Keys::random_seed(&mut OsRng);
        application::write_secret(path, &encode_checksummed(SEED_PREFIX, &*seed))?;
    }
    let text = read_secret_text(path)?;
    if create && path.is_file() {
        // The command that wrote the seed may have been killed before its sync. Ignore errors: not
        // every file system can sync.
        for path in [path, &path.with_file_name(".")] {
            let _ = File::open(path).and_then(|file| file.sync_all());
        }
    }
    decode_checksummed(SEED_PREFIX, &text).map_err(Error::file(path))
}

/// Deposits tokens into a first wallet, pays a second wallet, and withdraws tokens from the second
/// wallet. The contract must refuse the payment with a changed ciphertext, and the same payment a
/// second time.
fn demo(devnet: &mut Devnet, directory: &Path) -> Result<DemoReport> {
    let (receiver, setup) = {
        let bob = Account::open(devnet, &directory.join("bob"), true)?;
        (bob.wallet.keys().address(), bob.loaded.setup)
    };
    let mut alice = Account::open(devnet, &directory.join("alice"), true)?;
    alice.loaded.setup = setup;
    let minted = alice.mint(1000)?;
    let order = TransferRequest {
        pay: Some((receiver, 300)),
        ..alice.order()
    };
    let mut proved = alice.prove(&order)?;
    let mut shown = DemoReport::new(&alice.loaded, &proved.0)?;
    let forged = keccak(b"not the note").to_vec();
    let honest = std::mem::replace(&mut proved.1.call.ciphertexts[0], forged);
    let tampered = alice.send(&proved);
    proved.1.call.ciphertexts[0] = honest;
    let gas = alice.send(&proved)?;
    let again = alice.send(&proved);
    let alice_has = alice.wallet.balance()?;
    drop(alice);
    let mut bob = Account::open(devnet, &directory.join("bob"), false)?;
    let bob_had = bob.wallet.balance()?;
    let paid = bob.transfer(&To::Public(Address::repeat_byte(0xb0)), 100)?;
    let balances = (alice_has, bob_had, bob.wallet.balance()?);
    shown.accepted = balances == (700, 300, 200);
    shown.attack("replace the note that the receiver gets", &tampered);
    shown.attack("spend the same tokens twice", &again);
    shown.gas("in", minted.gas);
    shown.gas("transfer", gas);
    shown.gas("out", paid.gas);
    Ok(shown)
}
