//! The command `zk-prove rollup`.

mod aggregation;
mod balance;
pub mod capstone;
mod demo;
mod deployment;
mod inbox;
mod outbox;
mod prover;
mod receiver;
mod run;
mod send;
mod service;
mod show;
mod user;

use std::path::{Path, PathBuf};

use application::{
    Amount, Application, DemoReport, Profile, ProfileArgs, Report, Result, read_secret,
};
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser};

use self::deployment::Deployed;
use crate::ledger::Ledger;
use crate::operation::Wallet;
use crate::pending::Refusal;

const EXAMPLES: &str = "Examples:
  zk-prove rollup deploy --batch-size 2
  zk-prove rollup deposit --wallet ann.wallet 5
  zk-prove rollup deposit --wallet ben.wallet 1
  zk-prove rollup run --once                    # the operator
  ben=$(zk-prove rollup address --wallet ben.wallet)
  zk-prove rollup send --wallet ann.wallet --to $ben 1.5
  zk-prove rollup show
  zk-prove rollup exit --wallet ann.wallet      # works without the operator";

/// Name of the deployment, of its contract, and of the operator's store.
const NAME: &str = "rollup";

/// Pay off-chain, with one validity proof per batch
#[derive(Debug, Parser)]
#[command(name = "rollup", after_help = EXAMPLES)]
enum Command {
    /// Create the key, and deploy the contract. The signer becomes the operator
    #[command(
        after_help = "Examples:\n  zk-prove rollup deploy --batch-size 2\n  zk-prove rollup deploy --aggregate 2\n  zk-prove rollup deploy --rpc-url URL --account olga --broadcast"
    )]
    Deploy(deployment::Deploy),
    /// Check the operator's public folder against the chain, and use its rollup
    #[command(after_help = "Example:\n  zk-prove rollup attach rollup-deployment --rpc-url URL")]
    Attach(deployment::Attach),
    /// Deposit ether. The first deposit creates the wallet, and opens an account that the signer
    /// owns
    #[command(after_help = "Example:\n  zk-prove rollup deposit --wallet ann.wallet 5")]
    Deposit {
        /// File with the user's seed; only you can read it
        #[arg(long, value_name = "FILE")]
        wallet: PathBuf,
        /// Amount in ether, at least 0.01
        amount: Amount,
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// Print the address to which others can send ether
    #[command(after_help = "Example:\n  zk-prove rollup address --wallet ben.wallet")]
    Address {
        /// File with the user's seed
        #[arg(long, value_name = "FILE")]
        wallet: PathBuf,
    },
    /// Sign a transfer, and give it to the operator. It is public, and costs you no gas
    #[command(
        after_help = "Examples:\n  zk-prove rollup send --wallet ann.wallet --to $ben 1.5\n  zk-prove rollup send --wallet ann.wallet --to outside 1 \\\n    --operator http://127.0.0.1:8007"
    )]
    Send {
        /// File with the sender's seed
        #[arg(long, value_name = "FILE")]
        wallet: PathBuf,
        #[command(flatten)]
        payment: send::Payment,
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// Show your balance as of the latest block
    #[command(after_help = "Example:\n  zk-prove rollup balance --wallet ann.wallet --wait")]
    Balance {
        /// File with the user's seed
        #[arg(long, value_name = "FILE")]
        wallet: PathBuf,
        /// First wait until batches contain your deposits, your exit, and the transfers that you
        /// have sent
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        place: ProfileArgs,
    },
    /// Collect the ether that you have sent with `--to outside`
    #[command(after_help = "Example:\n  zk-prove rollup withdraw --wallet ann.wallet")]
    Withdraw(OwnerArgs),
    /// Run the operator (sequencer and prover): accept transfers, and prove and submit batches
    #[command(
        after_help = "Examples:\n  zk-prove rollup run --once\n  zk-prove rollup run --account olga --listen 127.0.0.1:8007"
    )]
    Run(run::Run),
    /// Force an exit of your whole balance. Each call takes the next step, and says what to wait
    /// for
    #[command(after_help = "Example:\n  zk-prove rollup exit --wallet ann.wallet")]
    Exit(OwnerArgs),
    /// Show all accounts and batches. The operator also sees pending transfers
    #[command(after_help = "Example:\n  zk-prove rollup show")]
    Show(ProfileArgs),
}

#[derive(Debug, Args)]
struct OwnerArgs {
    /// File with the user's seed. Default: all wallets of the signer, including lost ones
    #[arg(long, value_name = "FILE")]
    wallet: Option<PathBuf>,
    #[command(flatten)]
    place: ProfileArgs,
}

impl OwnerArgs {
    fn run(
        &self,
        command: fn(&mut Profile, &Deployed, Option<&Wallet>) -> Result<Report>,
    ) -> Result<Report> {
        let wallet = self.wallet.as_deref().map(read_secret).transpose()?;
        self.place
            .run(|profile| command(profile, &Deployed::from_profile(profile)?, wallet.as_ref()))
    }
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
            Command::Deploy(deploy) => deploy.run(),
            Command::Attach(attach) => attach.run(),
            Command::Deposit {
                wallet,
                amount,
                place,
            } => place.run(|profile| {
                user::deposit(profile, &Deployed::from_profile(profile)?, &wallet, amount)
            }),
            Command::Address { wallet } => Ok(Report::value(
                "address",
                receiver::address(&read_secret(&wallet)?),
            )),
            Command::Send {
                wallet,
                payment,
                place,
            } => {
                let wallet = read_secret(&wallet)?;
                place.run(|profile| {
                    payment.send(profile, &Deployed::from_profile(profile)?, &wallet)
                })
            }
            Command::Balance {
                wallet,
                wait,
                place,
            } => balance::run(&place, &read_secret(&wallet)?, wait),
            Command::Withdraw(owner) => owner.run(user::withdraw),
            Command::Exit(owner) => owner
                .run(|profile, rollup, wallet| Report::new(&user::exit(profile, rollup, wallet)?)),
            Command::Run(run) => run.run(),
            Command::Show(place) => {
                place.run(|profile| Report::new(&show::Overview::read(profile)?))
            }
        }
    }

    fn demo(&self, profile: &mut Profile, _: &Path) -> Result<DemoReport> {
        demo::run(profile)
    }
}

fn refuse_frozen(ledger: &Ledger) -> Result<()> {
    if ledger.frozen {
        Err(Refusal::Frozen.into())
    } else {
        Ok(())
    }
}
