//! The command `zk-prove mixer`: deposits, and withdrawals that do not show which deposit they
//! belong to.

use std::fmt;
use std::path::{Path, PathBuf};

use alloy_primitives::{Address, U256};
use application::{
    Application, CheckedKeyCache, DemoReport, Devnet, DevnetArgs, Error, LoadedProver, OPERATOR,
    Report, Result, SMALL_ANONYMITY_SET, StoreArgs, TimedProof, Unechoed, milliseconds,
    parse_address, read_secret,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use proof::files::json;
use proof::verify::Proof;
use serde::Serialize;
use smart_contracts::abi::Mixer as contract;
use smart_contracts::contracts::MIXER;
use smart_contracts::words::{number, proof_argument, word};
use storage::Engine;

use crate::{ExtData, Mixer, Note, Private, Public, Withdraw};

/// The amount of every deposit in wei: one ether.
const DENOMINATION: u128 = 1_000_000_000_000_000_000;

const EXAMPLES: &str = "\
Examples:
  to=0x00000000000000000000000000000000000000b0
  zk-prove mixer deposit --note my.note
  zk-prove mixer withdraw --note my.note --to $to

The same withdrawal in two steps. The second step needs no secret, so a relayer can do it:
  zk-prove mixer input --note my.note --to $to | zk-prove prove mixer --keys zk-devnet/keys/mixer --input - --out proof
  zk-prove mixer withdraw --proof proof --to $to

Other users of this machine can see arguments. To hide note and recipient, pass them in ZK_PROVE_NOTE and ZK_PROVE_TO.";

/// Mixer: deposit, and withdraw without showing which deposit was yours
#[derive(Debug, Parser)]
#[command(name = "mixer", after_help = EXAMPLES)]
enum Command {
    /// Deposit one ether of the local chain, and save the note that you need to withdraw it
    #[command(after_help = EXAMPLES)]
    Deposit {
        #[command(flatten)]
        place: DevnetArgs,
        /// File to create for the note; only you can read it
        #[arg(long, value_name = "FILE")]
        note: PathBuf,
    },
    /// Print the input of a withdrawal's proof, for `zk-prove prove mixer`. The input contains the
    /// note's secrets. Later deposits do not hide this withdrawal
    #[command(after_help = EXAMPLES)]
    Input {
        #[command(flatten)]
        place: StoreArgs,
        /// File with the note
        #[arg(long, value_name = "FILE")]
        note: PathBuf,
        #[command(flatten)]
        payment: Payment,
    },
    /// Withdraw a deposit to any address, without showing which deposit it was
    #[command(after_help = EXAMPLES)]
    Withdraw {
        #[command(flatten)]
        place: StoreArgs,
        /// File with the note
        #[arg(long, value_name = "FILE", required_unless_present = "proof")]
        note: Option<PathBuf>,
        /// Directory with proof.json and public.json of an existing proof, which is sent instead
        /// of a new one
        #[arg(long, value_name = "DIR", conflicts_with = "note")]
        proof: Option<PathBuf>,
        #[command(flatten)]
        payment: Payment,
    },
}

/// Recipient, relayer and fee of a withdrawal.
#[derive(Debug, Clone, Copy, Args)]
struct Payment {
    /// Account that receives the ether
    #[arg(long, value_name = "ADDRESS", value_parser = Unechoed(parse_address))]
    to: Address,
    /// Account that sends the transaction, so that the recipient needs no ether for gas
    #[arg(long, value_name = "ADDRESS", value_parser = Unechoed(parse_address), requires = "fee")]
    relayer: Option<Address>,
    /// The relayer's fee in wei, taken from the deposit
    #[arg(long, value_name = "WEI", requires = "relayer")]
    fee: Option<u128>,
}

/// The command `zk-prove mixer`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches, checked_keys: CheckedKeyCache) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deposit { place, note } => place.run(checked_keys, |devnet| {
                Report::new(&Pool::open(devnet)?.deposit(&note)?)
            }),
            Command::Input {
                place,
                note,
                payment,
            } => place.run(checked_keys, |devnet| {
                let (public, private) =
                    Pool::open(devnet)?.input(&read_secret(&note)?, &payment)?;
                Report::secret_document(proof::input::write::<Withdraw>(&public, &private, false))
            }),
            Command::Withdraw {
                place,
                note,
                proof,
                payment,
            } => place.run(checked_keys, |devnet| {
                let mut pool = Pool::open(devnet)?;
                if let Some(note) = note {
                    return Report::new(&pool.withdraw(&read_secret(&note)?, &payment)?);
                }
                let (proof, public) = pool.read_proof(&proof.unwrap_or_default(), &payment)?;
                Report::new(&pool.send(&proof, &public, &payment)?)
            }),
        }
    }

    fn demo(&self, devnet: &mut Devnet, directory: &Path) -> Result<DemoReport> {
        demo(devnet, directory)
    }
}

/// The mixer contract of a devnet, with its proving key.
struct Pool<'w> {
    devnet: &'w mut Devnet,
    loaded: LoadedProver<Withdraw>,
    address: Address,
}

/// The result of a deposit.
#[derive(Debug, Serialize)]
struct Deposited {
    note: PathBuf,
    index: u64,
    gas: u64,
}

impl fmt::Display for Deposited {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (index, gas, note) = (self.index, self.gas, self.note.display());
        writeln!(
            out,
            "Deposited 1 ether as leaf {index} ({gas} gas). Note saved to {note}"
        )?;
        writeln!(
            out,
            "Anyone who reads the note can withdraw the deposit, and without the note it is lost: keep a safe copy."
        )
    }
}

/// The result of a withdrawal.
#[derive(Debug, Serialize)]
struct Withdrawn {
    recipient: Address,
    wei: String,
    relayer: Option<Address>,
    fee_wei: String,
    gas: u64,
    /// Number of all deposits in the contract.
    deposits: u64,
    /// Number of deposits to which the withdrawal could belong.
    anonymity_set: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    witness_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proving_ms: Option<f64>,
}

impl fmt::Display for Withdrawn {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} was paid {} wei, {} gas",
            self.recipient, self.wei, self.gas
        )?;
        match self.proving_ms {
            Some(proving) => writeln!(out, "; proved in {proving} ms")?,
            None => writeln!(out)?,
        }
        if let Some(relayer) = self.relayer {
            writeln!(out, "{relayer} kept {} wei for sending it", self.fee_wei)?;
        }
        match self.anonymity_set {
            ..=1 => writeln!(
                out,
                "WARNING: the mixer held no other deposit, so everyone can see which deposit was withdrawn."
            ),
            count @ ..SMALL_ANONYMITY_SET => writeln!(
                out,
                "WARNING: the withdrawal is hidden among only {count} deposits, so an observer can guess which was yours."
            ),
            count => writeln!(
                out,
                "The withdrawal is hidden among at most {count} deposits."
            ),
        }
    }
}

impl<'w> Pool<'w> {
    /// Opens the mixer. The first call creates the proving key and deploys the contracts. Loads the
    /// key even for a deposit, because a deposit without a usable key would be lost.
    fn open(devnet: &'w mut Devnet) -> Result<Self> {
        let loaded = devnet.load_prover()?;
        let arguments = (devnet.verifier(&loaded)?, U256::from(DENOMINATION));
        Ok(Self {
            address: devnet.contract("mixer", MIXER, &arguments)?,
            devnet,
            loaded,
        })
    }

    fn deposits(&self) -> impl Iterator<Item = contract::Deposited> {
        self.devnet.chain().events_of(self.address)
    }

    /// Opens the stored tree, and updates it from the contract's events. A deposit must not call
    /// this: see [`Mixer::follow`].
    fn tree(&self) -> Result<Mixer<Box<dyn Engine>>> {
        let mut tree = Mixer::new(self.devnet.shared_store("mixer")?);
        let deposits = self
            .deposits()
            .map(|event| (number(event.commitment), number(event.root)));
        let deposits: Vec<_> = deposits.collect();
        tree.follow(&deposits)?;
        Ok(tree)
    }

    /// Deposits ether with a new note. Saves the note first, in a new file of mode 0600, so that no
    /// deposit is lost if the program stops.
    fn deposit(&mut self, note_file: &Path) -> Result<Deposited> {
        let chain_id = self.devnet.chain().chain_id();
        let note = Note::random(chain_id, self.address.into_array(), &mut OsRng);
        application::write_secret(note_file, &note.to_text())?;
        let call = contract::depositCall {
            commitment: word(note.commitment()),
        };
        let receipt =
            self.devnet
                .submit(OPERATOR, self.address, U256::from(DENOMINATION), &call)?;
        let event = receipt
            .events
            .iter()
            .find_map(|event| event.decode(self.address));
        let event: contract::Deposited =
            event.ok_or_else(|| Error::new("the contract did not confirm the deposit"))?;
        Ok(Deposited {
            note: note_file.to_owned(),
            index: event.index.saturating_to(),
            gas: receipt.gas,
        })
    }

    fn ext_data(&self, payment: &Payment) -> ExtData {
        ExtData {
            chain_id: self.devnet.chain().chain_id(),
            contract: self.address.into_array(),
            recipient: payment.to.into_array(),
            relayer: payment.relayer.unwrap_or_default().into_array(),
            fee: payment.fee.unwrap_or_default(),
        }
    }

    /// Fails if the note with this nullifier hash was withdrawn. The error names the recipient,
    /// because another account may have sent a copy of the user's own proof.
    fn refuse_spent(&self, nullifier_hash: Fr) -> Result<()> {
        let mut withdrawals = self
            .devnet
            .chain()
            .events_of::<contract::Withdrawn>(self.address);
        match withdrawals.find(|event| event.nullifierHash == word(nullifier_hash)) {
            Some(event) => Err(Error::new(format_args!(
                "the note was already withdrawn, to {}",
                event.recipient
            ))),
            None => Ok(()),
        }
    }

    /// Returns the inputs of the proof for a withdrawal.
    fn input(&self, note: &Note, payment: &Payment) -> Result<(Public, Private)> {
        self.refuse_spent(note.nullifier_hash())?;
        if payment.fee >= Some(DENOMINATION) {
            return Err(Error::new(format_args!(
                "--fee must be less than the deposit, {DENOMINATION} wei"
            )));
        }
        Ok(self.tree()?.withdrawal(note, &self.ext_data(payment))?)
    }

    /// Creates the proof for a withdrawal.
    fn prove(&self, note: &Note, payment: &Payment) -> Result<(TimedProof, Public)> {
        let (public, private) = self.input(note, payment)?;
        Ok((self.loaded.prove(&public, &private)?, public))
    }

    /// Reads the proof that `zk-prove prove` wrote to `directory`, and checks that it is valid for
    /// `payment` at this contract.
    fn read_proof(&self, directory: &Path, payment: &Payment) -> Result<(Proof, Public)> {
        let path = directory.join("proof.json");
        let proof =
            json::read_proof(application::read(&path)?.as_bytes()).map_err(Error::file(&path))?;
        let path = directory.join("public.json");
        let inputs =
            json::read_public(application::read(&path)?.as_bytes()).map_err(Error::file(&path))?;
        let [root, nullifier_hash, context] = inputs[..] else {
            return Err(Error::file(&path)(
                "expected the 3 public inputs of the statement `mixer`",
            ));
        };
        if context != self.ext_data(payment).context() {
            return Err(Error::file(&path)(
                "the proof is for another recipient, relayer, fee or mixer: pass the same --to, --relayer, --fee and --dir as to `zk-prove mixer input`",
            ));
        }
        self.loaded
            .verifier()
            .verify(&inputs, &proof)
            .map_err(|_| {
                let keys = self.devnet.keys_path::<Withdraw>();
                Error::file(directory)(format!(
                    "the proof is not valid for the contract's key: create it with `--keys {}`",
                    keys.display()
                ))
            })?;
        self.refuse_spent(nullifier_hash)?;
        Ok((
            proof,
            Public {
                root,
                nullifier_hash,
                context,
            },
        ))
    }

    /// Returns the number of deposits to which a proof for `root` could belong: those up to this
    /// root, since the mixer was last empty.
    fn anonymity_set(&self, root: Fr) -> u64 {
        let (mut candidates, mut held, mut is_in_root) = (0, 0, true);
        for event in self.devnet.chain().events() {
            if let Some(deposit) = event.decode::<contract::Deposited>(self.address) {
                held += 1;
                candidates += u64::from(is_in_root);
                is_in_root &= deposit.root != word(root);
            } else if event.decode::<contract::Withdrawn>(self.address).is_some() {
                held -= 1;
                if held == 0 {
                    candidates = 0;
                }
            }
        }
        candidates
    }

    /// Sends a withdrawal to the contract.
    fn send(&mut self, proof: &Proof, public: &Public, payment: &Payment) -> Result<Withdrawn> {
        let fee = payment.fee.unwrap_or_default();
        let call = contract::withdrawCall {
            proof: proof_argument(proof),
            root: word(public.root),
            nullifierHash: word(public.nullifier_hash),
            recipient: payment.to,
            relayer: payment.relayer.unwrap_or_default(),
            fee: U256::from(fee),
        };
        let anonymity_set = self.anonymity_set(public.root);
        let sender = payment.relayer.unwrap_or(OPERATOR);
        let receipt = self
            .devnet
            .submit(sender, self.address, U256::ZERO, &call)?;
        Ok(Withdrawn {
            recipient: payment.to,
            wei: (DENOMINATION - fee).to_string(),
            relayer: payment.relayer,
            fee_wei: fee.to_string(),
            gas: receipt.gas,
            deposits: self.deposits().count() as u64,
            anonymity_set,
            witness_ms: None,
            proving_ms: None,
        })
    }

    /// Creates the proof for a withdrawal, and sends both to the contract.
    fn withdraw(&mut self, note: &Note, payment: &Payment) -> Result<Withdrawn> {
        let (timed, public) = self.prove(note, payment)?;
        Ok(Withdrawn {
            witness_ms: Some(milliseconds(timed.witness)),
            proving_ms: Some(milliseconds(timed.proving)),
            ..self.send(&timed.proof, &public, payment)?
        })
    }
}

/// Makes three deposits, and withdraws one of them through a relayer. The contract must refuse the
/// copied proof with another recipient, and a second withdrawal with the same proof.
fn demo(devnet: &mut Devnet, directory: &Path) -> Result<DemoReport> {
    let mut pool = Pool::open(devnet)?;
    let mut deposit_gas = 0;
    for name in ["mixer-note-1", "mixer-note-2", "mixer-note-3"] {
        deposit_gas = pool.deposit(&directory.join(name))?.gas;
    }
    let note = read_secret(&directory.join("mixer-note-2"))?;
    let payment = Payment {
        to: Address::repeat_byte(0xbe),
        relayer: Some(Address::repeat_byte(0x7e)),
        fee: Some(DENOMINATION / 100),
    };
    let (timed, public) = pool.prove(&note, &payment)?;
    let mut shown = DemoReport::new(&pool.loaded, &timed)?;
    let thief = Payment {
        to: Address::repeat_byte(0xee),
        ..payment
    };
    let stolen = pool.send(&timed.proof, &public, &thief);
    let gas = pool.send(&timed.proof, &public, &payment)?.gas;
    let again = pool.send(&timed.proof, &public, &payment);
    shown.accepted = true;
    shown.attack("withdraw to another account with a copied proof", &stolen);
    shown.attack("withdraw the same deposit twice", &again);
    shown.gas("deposit", deposit_gas);
    shown.gas("withdraw", gas);
    Ok(shown)
}
