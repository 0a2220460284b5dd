//! The command `zk-prove mixer`: deposits, and withdrawals that do not show which deposit they
//! belong to.

use std::path::{Path, PathBuf};

use alloy_primitives::{Address, U256};
use application::{
    Amount, Application, DemoReport, Profile, ProfileArgs, Error, LoadedProver, OPERATOR, Report,
    Result, SMALL_ANONYMITY_SET, StoreArgs, TimedProof, Unechoed, abbreviate, json, parse_address,
    read_secret,
};
use ark_bn254::Fr;
use ark_std::rand::rngs::OsRng;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use proof::files::json;
use proof::verify::Proof;
use smart_contracts::abi::Mixer as contract;
use smart_contracts::contracts::MIXER;
use smart_contracts::words::{number, proof_argument, word};
use storage::Engine;

use crate::{ExtData, Mixer, Note, Private, Public, Withdraw};

/// The amount of every deposit in wei: one ether.
const DENOMINATION: u128 = Amount::whole(1).0;

const EXAMPLES: &str = "\
Examples:
  to=0x00000000000000000000000000000000000000b0
  zk-prove mixer deposit --note my.note
  zk-prove mixer withdraw --note my.note --to $to

The same withdrawal in two steps. The second step needs no secret, so a relayer can do it:
  zk-prove mixer input --note my.note --to $to |
    zk-prove prove mixer --keys zk-profile/keys/mixer --input - --out proof
  zk-prove mixer withdraw --proof proof --to $to

Other users of this machine can see arguments. To hide note and recipient, pass them in ZK_PROVE_NOTE and ZK_PROVE_TO.";

/// Deposit, and withdraw without showing which deposit was yours
#[derive(Debug, Parser)]
#[command(name = "mixer", after_help = EXAMPLES)]
enum Command {
    /// Create a development key, and deploy the contract. The first use does this too
    Deploy(ProfileArgs),
    /// Deposit one ether of the local chain, and save the note that you need to withdraw it
    Deposit {
        #[command(flatten)]
        place: ProfileArgs,
        /// File to create for the note; only you can read it
        #[arg(long, value_name = "FILE")]
        note: PathBuf,
    },
    /// Print the input of a withdrawal's proof, for `zk-prove prove mixer`. The input contains the
    /// note's secrets. Later deposits do not hide this withdrawal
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
    #[arg(long, value_name = "ADDRESS", value_parser = Unechoed(parse_address))]
    relayer: Option<Address>,
    /// The relayer's fee in ether, taken from the deposit
    #[arg(long, value_name = "ETHER", requires = "relayer")]
    fee: Option<Amount>,
}

/// The command `zk-prove mixer`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deploy(place) => {
                place.run(|profile| Ok(Report::deployed(Pool::open(profile)?.address)))
            }
            Command::Deposit { place, note } => {
                place.run(|profile| Pool::open(profile)?.deposit(&note))
            }
            Command::Input {
                place,
                note,
                payment,
            } => place.run(|profile| {
                let (public, private) =
                    Pool::open(profile)?.input(&read_secret(&note)?, &payment)?;
                let json = proof::input::write::<Withdraw>(&public, &private, false);
                Report {
                    text: json.clone(),
                    json,
                    took_effect: false,
                }
                .secret()
            }),
            Command::Withdraw {
                place,
                note,
                proof,
                payment,
            } => place.run(|profile| {
                let mut pool = Pool::open(profile)?;
                if let Some(note) = note {
                    let (timed, public) = pool.prove(&read_secret(&note)?, &payment)?;
                    return pool.withdraw(&timed.proof, &public, &payment, Some(&timed));
                }
                let (proof, public) = pool.read_proof(&proof.unwrap_or_default(), &payment)?;
                pool.withdraw(&proof, &public, &payment, None)
            }),
        }
    }

    fn demo(&self, profile: &mut Profile, directory: &Path) -> Result<DemoReport> {
        let mut pool = Pool::open(profile)?;
        for name in ["ann.note", "ben.note", "cy.note"] {
            pool.deposit(&directory.join(name))?;
        }
        let to = Address::repeat_byte(0xbe);
        let (relayer, fee) = (None, None);
        let payment = Payment { to, relayer, fee };
        let (timed, public) = pool.prove(&read_secret(&directory.join("ben.note"))?, &payment)?;
        let gas = pool.send(&timed.proof, &public, &payment)?;
        let deposits = pool.deposits().map(|it| abbreviate(number(it.commitment)));
        let deposits = Vec::from_iter(deposits).join(", ");
        let nullifier = abbreviate(public.nullifier_hash);
        Ok(DemoReport {
            story: "Ann, Ben and Cy deposit 1 ether each. Ben withdraws his.".into(),
            hidden: "Ben hides which of the three deposits he withdraws.",
            chain_sees: format!(
                "the deposits {deposits}
                1 ether to {to:#}, with the nullifier {nullifier}"
            ),
            cost: timed.cost(gas),
            next: "mixer deposit --note my.note",
        })
    }
}

/// The mixer contract of a profile, with its proving key.
struct Pool<'w> {
    profile: &'w mut Profile,
    loaded: LoadedProver<Withdraw>,
    address: Address,
}

impl<'w> Pool<'w> {
    /// Opens the mixer. The first call creates the proving key and deploys the contracts. Loads the
    /// key even for a deposit, because a deposit without a usable key would be lost.
    fn open(profile: &'w mut Profile) -> Result<Self> {
        let loaded = profile.load_prover()?;
        let arguments = (profile.verifier(&loaded)?, U256::from(DENOMINATION));
        Ok(Self {
            address: profile.contract("mixer", MIXER, &arguments)?,
            profile,
            loaded,
        })
    }

    fn deposits(&self) -> impl Iterator<Item = contract::Deposited> {
        self.profile.chain().events_of(self.address)
    }

    /// Opens the stored tree, and updates it from the contract's events. A deposit must not call
    /// this: see [`Mixer::follow`].
    fn tree(&self) -> Result<Mixer<Box<dyn Engine>>> {
        let mut tree = Mixer::new(self.profile.shared_store("mixer")?);
        let deposits = self
            .deposits()
            .map(|event| (number(event.commitment), number(event.root)));
        let deposits: Vec<_> = deposits.collect();
        tree.follow(&deposits)?;
        Ok(tree)
    }

    /// Deposits ether with a new note. Saves the note first, in a new file of mode 0600, so that no
    /// deposit is lost if the program stops.
    fn deposit(&mut self, note_file: &Path) -> Result<Report> {
        let chain_id = self.profile.chain().chain_id();
        let note = Note::random(chain_id, self.address.into_array(), &mut OsRng);
        application::write_secret(note_file, &note.to_text())?;
        let call = contract::depositCall {
            commitment: word(note.commitment()),
        };
        let (index, value) = (self.deposits().count(), U256::from(DENOMINATION));
        let gas = self
            .profile
            .submit(OPERATOR, self.address, value, &call)?
            .gas;
        let note = note_file.to_string_lossy();
        let text = format!(
            "Deposited 1 ether as leaf {index} ({gas} gas).\n\
             Keep {note} safe and secret: it is the only key to this deposit."
        );
        let json = json!({ "note": note, "index": index, "gas": gas });
        Ok(Report::from_parts(text, &json))
    }

    fn ext_data(&self, payment: &Payment) -> ExtData {
        ExtData {
            chain_id: self.profile.chain().chain_id(),
            contract: self.address.into_array(),
            recipient: payment.to.into_array(),
            relayer: payment.relayer.unwrap_or_default().into_array(),
            fee: payment.fee.unwrap_or_default().0,
        }
    }

    /// Fails if the note with this nullifier hash was withdrawn. The error names the recipient,
    /// because another account may have sent a copy of the user's own proof.
    fn refuse_spent(&self, nullifier_hash: Fr) -> Result<()> {
        let mut withdrawals = self
            .profile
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
        if payment.fee.unwrap_or_default().0 >= DENOMINATION {
            return Err(Error::new("--fee must be less than the deposit, 1 ether"));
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
                let keys = self.profile.keys_path::<Withdraw>();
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
        for event in self.profile.chain().events() {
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

    /// Sends a withdrawal to the contract, and returns the gas.
    fn send(&mut self, proof: &Proof, public: &Public, payment: &Payment) -> Result<u64> {
        let fee = payment.fee.unwrap_or_default().0;
        let call = contract::withdrawCall {
            proof: proof_argument(proof),
            root: word(public.root),
            nullifierHash: word(public.nullifier_hash),
            recipient: payment.to,
            relayer: payment.relayer.unwrap_or_default(),
            fee: U256::from(fee),
        };
        let sender = payment.relayer.unwrap_or(OPERATOR);
        let receipt = self
            .profile
            .submit(sender, self.address, U256::ZERO, &call)?;
        Ok(receipt.gas)
    }

    /// Sends a withdrawal, and reports how well it is hidden. `timed` is `None` for a proof from a
    /// file.
    fn withdraw(
        &mut self,
        proof: &Proof,
        public: &Public,
        payment: &Payment,
        timed: Option<&TimedProof>,
    ) -> Result<Report> {
        let count = self.anonymity_set(public.root);
        let gas = self.send(proof, public, payment)?;
        let fee = payment.fee.unwrap_or_default();
        let paid = Amount(DENOMINATION - fee.0);
        let mut text = format!("Paid {paid} ether to {} ({gas} gas).\n", payment.to);
        if let Some(relayer) = payment.relayer {
            text += &format!("The relayer {relayer} kept {fee} ether.\n");
        }
        text += &match count {
            ..=1 => "WARNING: the mixer held no other deposit, so everyone can see which deposit was withdrawn.".to_owned(),
            2..SMALL_ANONYMITY_SET => format!("WARNING: among only {count} deposits, an observer can guess which was yours."),
            _ => format!("The withdrawal is hidden among at most {count} deposits."),
        };
        let json = json!({
            "recipient": payment.to, "paid": paid, "relayer": payment.relayer, "fee": fee,
            "gas": gas, "deposits": self.deposits().count(), "anonymity_set": count,
        });
        Ok(match timed {
            Some(timed) => Report::proved(&text, json, timed),
            None => Report::from_parts(text, &json),
        })
    }
}
