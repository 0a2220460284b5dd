//! The command `zk-prove token`: private transfers of a shielded token.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use alloy_primitives::{Address, Bytes, U256, hex};
use application::{
    Amount, Application, DemoReport, Profile, ProfileArgs, Error, LoadedProver, OPERATOR, Report,
    Result, TimedProof, Unechoed, abbreviate, json, parse_address, read_secret_text,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use gadgets::context::keccak;
use gadgets::encoding::{decode_checksummed, encode_checksummed};
use gadgets::merkle::Tree;
use smart_contracts::abi::{DemoToken, ShieldedToken as contract};
use smart_contracts::contracts::{DEMO_TOKEN, SHIELDED_TOKEN};
use smart_contracts::words::{number, proof_argument, word};
use storage::kvs::LogEngine;
use zeroize::Zeroizing;

use crate::statement::TREE;
use crate::{Address as Receiver, Event, JoinSplit, Keys, Note, Pool, TransferRequest, Wallet};

const SEED_PREFIX: &str = "keyproof-wallet-1-";

const EXAMPLES: &str = "\
Examples:
  zk-prove token mint --wallet ann.seed 1000
  ben=$(zk-prove token address --wallet ben.seed)
  ZK_PROVE_TO=$ben ZK_PROVE_AMOUNT=300 zk-prove token send --wallet ann.seed
  account=0x00000000000000000000000000000000000000b0
  zk-prove token send --wallet ben.seed --to $account 100

Other users of this machine can see arguments, but not environment variables. They also see when you run a command.";

/// Transfer tokens with hidden amounts and owners
#[derive(Debug, Parser)]
#[command(name = "token", after_help = EXAMPLES)]
enum Command {
    /// Create a development key, and deploy the contract. The first use does this too
    Deploy(ProfileArgs),
    /// Mint tokens on the local chain, and deposit them into a wallet, which is created if it does
    /// not exist
    Mint {
        #[command(flatten)]
        file: WalletFile,
        /// Number of tokens, such as 1.5
        amount: Amount,
    },
    /// Send tokens to a wallet, or withdraw them to an account of the chain
    Send {
        #[command(flatten)]
        file: WalletFile,
        /// Address of a wallet (see `token address`), or an account: 0x and 40 hexadecimal digits
        #[arg(long, value_name = "ADDRESS", value_parser = Unechoed(parse_recipient))]
        to: To,
        /// Number of tokens, such as 1.5
        #[arg(env = "ZK_PROVE_AMOUNT", hide_env_values = true, value_parser = Unechoed(Amount::from_str))]
        amount: Amount,
    },
    /// Search all transfers for the wallet's notes again
    #[command(after_help = "Example:\n  zk-prove token scan --wallet ann.seed")]
    Scan(WalletFile),
    /// Show the address to which others can send tokens. The wallet is created if it does not exist
    Address(WalletFile),
    /// Show the wallet's balance and history. The wallet is created if it does not exist
    Balance(WalletFile),
}

/// The wallet that a command uses.
#[derive(Debug, Args)]
struct WalletFile {
    #[command(flatten)]
    place: ProfileArgs,
    /// File with the wallet's seed, which only you can read
    #[arg(long, value_name = "FILE")]
    wallet: PathBuf,
}

impl WalletFile {
    /// Opens the wallet, and runs `command` on it. If `create` is true, creates a missing wallet.
    fn run(
        &self,
        create: bool,
        command: impl FnOnce(&mut Account<'_>) -> Result<Report>,
    ) -> Result<Report> {
        self.place.run(|profile| {
            let (is_new, path) = (!self.wallet.exists(), self.wallet.display());
            let account = Account::open(profile, &self.wallet, create);
            if is_new && self.wallet.exists() {
                let _ = writeln!(io::stderr(), "Created the wallet {path}. Keep a safe copy.");
            }
            command(&mut account?)
        })
    }
}

fn receipt(what: &str, (timed, gas): &(TimedProof, u64)) -> Report {
    let json = json!({ "what": what, "gas": gas });
    Report::proved(&format!("{what} ({gas} gas)."), json, timed)
}

/// Returns the key, the token and the pool. The first call creates them.
fn deploy(profile: &mut Profile) -> Result<(LoadedProver<JoinSplit>, Address, Address)> {
    let loaded = profile.load_prover()?;
    let verifier = profile.verifier(&loaded)?;
    let token = profile.contract("token", DEMO_TOKEN, &())?;
    let pool = profile.contract("shielded-token", SHIELDED_TOKEN, &(verifier, token))?;
    Ok((loaded, token, pool))
}

/// Parses the recipient of a transfer: the address of a wallet, or an account of the chain.
fn parse_recipient(text: &str) -> std::result::Result<To, String> {
    if text.starts_with("0x") {
        Ok(To::Public(parse_address(text)?))
    } else {
        text.parse().map(To::Private).map_err(|error| {
            format!("expected an account (0x and 40 hexadecimal digits), or the address that `zk-prove token address` prints: {error}")
        })
    }
}

/// The command `zk-prove token`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deploy(place) => place.run(|profile| {
                let (_, _, pool) = deploy(profile)?;
                Ok(Report::deployed(pool))
            }),
            Command::Mint { file, amount } => file.run(true, |account| {
                let sent = account.mint(amount.0)?;
                Ok(receipt(
                    &format!("Minted and deposited {amount} tokens"),
                    &sent,
                ))
            }),
            Command::Send { file, to, amount } => file.run(false, |account| {
                // Name no amount: the output may go to a log that others can read.
                let what = match to {
                    To::Private(_) => "Sent to a wallet; the chain does not show how much",
                    To::Public(_) => "Paid out to the account",
                };
                Ok(receipt(what, &account.transfer(&to, amount.0)?))
            }),
            Command::Scan(file) => file.run(false, |account| {
                account.wallet.rescan()?;
                account.balance()
            }),
            Command::Address(file) => file.run(true, |account| {
                Ok(Report::value("address", account.wallet.keys().address()))
            }),
            Command::Balance(file) => file.run(true, |account| account.balance()),
        }
    }

    fn demo(&self, profile: &mut Profile, directory: &Path) -> Result<DemoReport> {
        let mut ben = Account::open(profile, &directory.join("ben.seed"), true)?.wallet;
        let mut ann = Account::open(profile, &directory.join("ann.seed"), true)?;
        ann.mint(Amount::whole(1000).0)?;
        let (timed, gas) =
            ann.transfer(&To::Private(ben.keys().address()), Amount::whole(300).0)?;
        let (events, root) = ann.events();
        ben.follow(&events, root)?;
        let (deposit, received) = (Amount(events[0].amount_in), Amount(ben.balance()?));
        let [first, second] = events[1].commitments.map(abbreviate);
        Ok(DemoReport {
            story: format!(
                "Ann deposits {deposit} tokens, and pays Ben. His wallet finds {received}."
            ),
            hidden: "Ann hides whose tokens move, how many, and to whom.",
            chain_sees: format!(
                "a deposit of {deposit} tokens
                a transfer with the encrypted notes {first} and {second}"
            ),
            cost: timed.cost(gas),
            next: "token mint --wallet ann.seed 1000",
        })
    }
}

/// A wallet, with the contracts and the proving key for its transfers.
struct Account<'w> {
    profile: &'w mut Profile,
    loaded: LoadedProver<JoinSplit>,
    token: Address,
    address: Address,
    wallet: Wallet<LogEngine>,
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
    fn open(profile: &'w mut Profile, seed_file: &Path, create: bool) -> Result<Self> {
        let seed = read_seed(seed_file, create)?;
        let (loaded, token, address) = deploy(profile)?;
        let first = profile
            .chain()
            .view(OPERATOR, address, &contract::firstChainIdCall {});
        let pool = Pool {
            chain_id: first?.saturating_to(),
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
        let store = profile.private_store(&name).map_err(advise)?;
        let wallet = Wallet::open(store, keys).map_err(|error| advise(error.into()))?;
        let mut account = Self {
            profile,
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
    /// transfer emits `Spent` twice, `NotesCreated` if it has new notes, and `TokensMoved`.
    fn events(&self) -> (Vec<Event>, Fr) {
        let (mut events, mut root) = (Vec::new(), Tree::new(TREE).root());
        let no_notes = ([Note::EMPTY.commitment(); 2], [Vec::new(), Vec::new()]);
        let (mut nullifiers, mut notes) = ([Fr::default(); 2], None);
        for event in self.profile.chain().events() {
            if let Some(spent) = event.decode::<contract::Spent>(self.address) {
                nullifiers = [nullifiers[1], number(spent.nullifier)];
            } else if let Some(made) = event.decode::<contract::NotesCreated>(self.address) {
                root = number(made.root);
                notes = Some((
                    made.commitments.map(number),
                    made.ciphertexts.map(Vec::from),
                ));
            } else if let Some(moved) = event.decode::<contract::TokensMoved>(self.address) {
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
            chain_id: self.profile.chain().chain_id(),
            contract: self.address.into_array(),
            token: self.token.into_array(),
            ..TransferRequest::default()
        }
    }

    /// Proves and sends a transfer. Returns the proof, and the gas of the call.
    fn send(&mut self, order: &TransferRequest) -> Result<(TimedProof, u64)> {
        let prepared = self.wallet.prepare(order, &mut OsRng)?;
        let timed = self.loaded.prove(&prepared.public, &prepared.private)?;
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
        let (profile, pool) = (&mut *self.profile, self.address);
        let gas = match event.amount_in {
            0 => profile.send(pool, &contract::transactCall { proof, t })?,
            _ => profile.send(pool, &contract::depositCall { proof, t })?,
        };
        self.follow()?;
        Ok((timed, gas))
    }

    /// Mints demo tokens and deposits them into the wallet.
    fn mint(&mut self, amount: u128) -> Result<(TimedProof, u64)> {
        let mint = DemoToken::mintCall {
            to: OPERATOR,
            amount: U256::from(amount),
        };
        self.profile.call(OPERATOR, self.token, &mint)?;
        let approve = DemoToken::approveCall {
            spender: self.address,
            amount: U256::from(amount),
        };
        self.profile.call(OPERATOR, self.token, &approve)?;
        let order = TransferRequest {
            amount_in: amount,
            ..self.order()
        };
        self.send(&order)
    }

    /// Sends tokens to another wallet, or withdraws them to an account of the chain.
    fn transfer(&mut self, to: &To, amount: u128) -> Result<(TimedProof, u64)> {
        let order = match to {
            To::Private(receiver) => TransferRequest {
                pay: Some((*receiver, amount)),
                ..self.order()
            },
            To::Public(account) if !self.profile.chain().code(*account).is_empty() => {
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
        self.send(&order)
    }

    fn balance(&self) -> Result<Report> {
        let (balance, notes) = (Amount(self.wallet.balance()?), self.wallet.notes()?);
        let values = Vec::from_iter(notes.iter().map(|own| Amount(own.note.value).to_string()));
        let mut text = format!("Balance: {balance} tokens. Notes: [{}]", values.join(", "));
        let mut history = Vec::new();
        for entry in self.wallet.history()? {
            let (index, received, spent) =
                (entry.index, Amount(entry.received), Amount(entry.spent));
            text += &format!("\n  transfer {index}: received {received}, spent {spent}");
            history.push(json!({ "transfer": index, "received": received, "spent": spent }));
        }
        let json = json!({
            "address": self.wallet.keys().address().to_string(), "scanned": self.wallet.scanned()?,
            "balance": balance, "notes": notes.len(), "note_values": values, "history": history,
        });
        Report::from_parts(text, &json).secret()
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
