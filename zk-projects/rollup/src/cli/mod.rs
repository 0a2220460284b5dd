//! The command `zk-prove rollup`.

mod demo;
mod fold;
mod run;
mod show;
mod user;

use std::path::{Path, PathBuf};

use alloy_primitives::U256;
use application::{
    Amount, Application, DemoReport, Profile, ProfileArgs, Error, OPERATOR, Report, Result,
    StoreArgs, parse_duration, read_secret, write_secret,
};
use ark_std::rand::rngs::OsRng;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};
use smart_contracts::contracts::ROLLUP;
use storage::Engine;

use self::run::BatchProver;
use crate::ledger::Ledger;
use crate::operation::Wallet;
use crate::operator::Store;

const EXAMPLES: &str = "Examples:
  zk-prove rollup deploy --batch-size 2
  zk-prove rollup deposit --wallet ann.wallet 5
  zk-prove rollup deposit --wallet ben.wallet 1
  zk-prove rollup run --once                    # the operator
  ben=$(zk-prove rollup address --wallet ben.wallet)
  zk-prove rollup send --wallet ann.wallet --to $ben 1.5
  zk-prove rollup show
  zk-prove rollup exit --wallet ann.wallet      # works without the operator";

/// Name of the contract, and of the operator's store.
const NAME: &str = "rollup";

/// Pay outside of the chain, with one proof for each batch
#[derive(Debug, Parser)]
#[command(name = "rollup", after_help = EXAMPLES)]
enum Command {
    /// Create the key, and deploy the contract
    Deploy {
        #[command(flatten)]
        place: StoreArgs,
        /// Number of operations in a batch. The key has 320 MB for 16, and 40 MB for 2
        #[arg(long, value_name = "N", default_value = "16", value_parser = PossibleValuesParser::new(["2", "16"]).try_map(|text| text.parse::<usize>()))]
        batch_size: usize,
        /// Time that the operator has for a request, at most 30d. After it, users can freeze the
        /// rollup and leave
        #[arg(long, value_name = "DURATION", default_value = "3d", value_parser = parse_duration)]
        exit_delay: u32,
    },
    /// Deposit ether of the local chain. The first deposit creates the wallet, and opens its
    /// account
    Deposit {
        #[command(flatten)]
        user: UserArgs,
        /// Amount in ether, at least 0.01
        amount: Amount,
    },
    /// Print the address to which others can send ether
    Address {
        /// File with the user's seed
        #[arg(long, value_name = "FILE")]
        wallet: PathBuf,
    },
    /// Sign a transfer, and give it to the operator. All transfers are public
    Send {
        #[command(flatten)]
        place: StoreArgs,
        /// File with the sender's seed
        #[arg(long, value_name = "FILE")]
        wallet: PathBuf,
        /// The receiver's address. With `outside`, the amount leaves the rollup, and `withdraw`
        /// collects it
        #[arg(long, value_name = "ADDRESS", env = "ZK_PROVE_TO_ACCOUNT")]
        to: user::Receiver,
        /// Amount in ether
        amount: Amount,
        /// Send although the same transfer is already waiting for a batch
        #[arg(long)]
        again: bool,
    },
    /// Collect the ether that you have sent with `--to outside`
    Withdraw(UserArgs),
    /// Be the operator: prove and submit a batch whenever there is work
    Run {
        #[command(flatten)]
        place: StoreArgs,
        /// Stop when there is no more work
        #[arg(long)]
        once: bool,
    },
    /// Take all your ether out. Each call takes the next step, and says what to wait for
    Exit(UserArgs),
    /// Show accounts and batches from the chain, and the transfers that wait in the store
    Show(StoreArgs),
    /// Prove all batches at once with Nova, and compare the gas. Needs the separate program
    /// zk-prove-fold
    #[command(
        after_help = "Examples:\n  zk-prove rollup fold --out history\n  zk-prove rollup fold --out history --verify"
    )]
    Fold(fold::Fold),
}

#[derive(Debug, Args)]
struct UserArgs {
    #[command(flatten)]
    place: ProfileArgs,
    /// File with the user's seed; only you can read it
    #[arg(long, value_name = "FILE")]
    wallet: PathBuf,
}

/// The command `zk-prove rollup`.
#[derive(Debug, Clone, Copy)]
pub struct App;

impl Application for App {
    fn command(&self) -> clap::Command {
        Command::command()
    }

    fn run(&self, arguments: &ArgMatches) -> Result<Report> {
        match Command::from_arg_matches(arguments)? {
            Command::Deploy {
                place,
                batch_size,
                exit_delay,
            } => place.run(|profile| deploy(profile, batch_size, exit_delay)),
            Command::Deposit { user, amount } => user.place.run(|profile| {
                let ledger = ledger(profile)?;
                BatchProver::check(profile, ledger.batch_size)?;
                // Save the seed before the ether leaves.
                if !user
                    .wallet
                    .try_exists()
                    .map_err(Error::file(&user.wallet))?
                {
                    write_secret(&user.wallet, &Wallet::random(&mut OsRng).to_text())?;
                    command_line::print_to_stderr(format_args!(
                        "Created the wallet {}. Keep a copy: it is the only key to its ether.",
                        user.wallet.display()
                    ));
                }
                user::deposit(profile, &ledger, &read_secret(&user.wallet)?, amount)
            }),
            Command::Address { wallet } => Ok(Report::value(
                "address",
                read_secret::<Wallet>(&wallet)?.owner(),
            )),
            Command::Send {
                place,
                wallet,
                to,
                amount,
                again,
            } => {
                let wallet = read_secret(&wallet)?;
                place.run(|profile| {
                    user::send(profile, &ledger(profile)?, &wallet, (to, amount), again)
                })
            }
            Command::Withdraw(user) => {
                let wallet = read_secret(&user.wallet)?;
                user.place
                    .run(|profile| user::withdraw(profile, &ledger(profile)?, &wallet))
            }
            Command::Exit(user) => {
                let wallet = read_secret(&user.wallet)?;
                user.place
                    .run(|profile| Report::new(&user::exit(profile, &ledger(profile)?, &wallet)?))
            }
            Command::Run { place, once } => run::operate(&place, once),
            Command::Show(place) => {
                place.run(|profile| Report::new(&show::Overview::of(profile, &ledger(profile)?)?))
            }
            Command::Fold(fold) => fold.run(),
        }
    }

    fn demo(&self, profile: &mut Profile, _: &Path) -> Result<DemoReport> {
        demo::run(profile)
    }
}

fn deploy(profile: &mut Profile, batch_size: usize, exit_delay: u32) -> Result<Report> {
    if profile.chain().named(NAME).is_some() {
        return Err(Error::new(
            "this directory already has a rollup: choose another directory with --dir",
        ));
    }
    // Open the store now, so that the profile remembers --store.
    profile.shared_store(NAME)?;
    command_line::print_to_stderr("Creating a development key. This can take a minute ...");
    let verifier = BatchProver::load(profile, batch_size)?.verifier(profile)?;
    let arguments = (
        verifier,
        OPERATOR,
        U256::from(batch_size),
        U256::from(exit_delay),
    );
    profile
        .contract(NAME, ROLLUP, &arguments)
        .map(Report::deployed)
}

/// Reads the state of the profile's rollup.
fn ledger(profile: &Profile) -> Result<Ledger> {
    let missing = || {
        Error::new("there is no rollup: run `zk-prove rollup deploy` first, with the same --dir")
    };
    let contract = profile.chain().named(NAME).ok_or_else(missing)?;
    Ok(Ledger::read(profile.chain(), contract)?)
}

fn store(profile: &Profile, ledger: &Ledger) -> Result<Store<Box<dyn Engine>>> {
    Ok(Store::new(profile.shared_store(NAME)?, ledger))
}

fn refuse_frozen(ledger: &Ledger) -> Result<()> {
    if ledger.frozen {
        Err(Error::new(
            "the rollup is frozen for good: users take their ether out with `zk-prove rollup exit`",
        ))
    } else {
        Ok(())
    }
}
