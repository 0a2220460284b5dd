//! `wallet`: the commands of a mixer's new user on anvil, with a large pool and an empty one.
//!
//! Each run attaches in a new directory, deposits, and withdraws. The node signs, so that the time
//! to decrypt a keystore does not hide the difference. Requests go through a proxy that counts
//! them.

use std::path::Path;
use std::process::Command;

use alloy_primitives::{Bytes, U64, U256};
use alloy_sol_types::SolCall;
use serde_json::{Value, json};
use smart_contracts::abi::Mixer;
use tempfile::TempDir;
use test_support::{Anvil, RpcProxy};

use crate::error::{Result, wrong};
use crate::job::{Figures, figures};
use crate::report::Section;
use crate::settings::{Bench, rotated};
use crate::zk::process;

/// The first of anvil's accounts.
const ACCOUNT: &str = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266";
const DEPOSITS_PER_BLOCK: u64 = 10;
/// Number of blocks after which anvil calls a block final.
const FINAL_AFTER: u64 = 64;

/// The options of `wallet`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Options {
    /// Size of the large pool of `wallet` [default: 10000, with --quick 50]
    #[arg(long, value_name = "N")]
    deposits: Option<u64>,
}

/// Measures the commands with both pools.
pub(crate) fn section(bench: &Bench, options: &Options, section: &mut Section) -> Result<()> {
    let program = bench.zk_prove()?;
    let deposits = options
        .deposits
        .unwrap_or(if bench.quick { 50 } else { 10_000 });
    let large = Pool::new(bench, &program, deposits)?;
    let empty = Pool::new(bench, &program, 0)?;

    for run in 0..bench.runs {
        for pool in rotated(run, &[&large, &empty]) {
            let subject = format!("{} deposits", pool.deposits);
            eprintln!("bench: run {}: {subject}", run + 1);
            section.add(run, &subject, pool.measure_user(run)?);
        }
    }
    Ok(())
}

/// A mixer on its own node.
struct Pool<'p> {
    program: &'p Path,
    anvil: Anvil,
    proxy: RpcProxy,
    dir: TempDir,
    deposits: u64,
}

impl<'p> Pool<'p> {
    fn new(bench: &Bench, program: &'p Path, deposits: u64) -> Result<Self> {
        // Without this option, anvil keeps a copy of its state for each block.
        let anvil = Anvil::is_installed().then(|| Anvil::start(&["--prune-history", "2"]));
        let anvil = anvil.ok_or("anvil is not installed: run `npm ci` in smart-contracts")?;
        let proxy = RpcProxy::start(&anvil.url());
        let dir = bench.temporary()?;
        let pool = Self {
            program,
            anvil,
            proxy,
            dir,
            deposits,
        };

        let (report, _) = pool.run("deployer", "deploy --denomination 1wei --broadcast")?;
        pool.fill(&report["contracts"]["mixer"]);
        Ok(pool)
    }

    /// Sends the deposits, and makes their blocks final.
    fn fill(&self, mixer: &Value) {
        self.anvil.rpc("evm_setAutomine", json!([false]));
        for number in 1..=self.deposits {
            let call = Mixer::depositCall {
                commitment: U256::from(number),
            };
            let data = Bytes::from(call.abi_encode());
            let gas = U64::from(600_000);
            let deposit =
                json!([{ "from": ACCOUNT, "to": mixer, "value": "0x1", "gas": gas, "data": data }]);
            self.anvil.rpc("eth_sendTransaction", deposit);

            if number.is_multiple_of(DEPOSITS_PER_BLOCK) {
                self.anvil.mine(1);
            }
            if number.is_multiple_of(1000) {
                eprintln!("bench: sent {number} of {} deposits", self.deposits);
            }
        }

        self.anvil.mine(1 + FINAL_AFTER);
        self.anvil.rpc("evm_setAutomine", json!([true]));
    }

    fn measure_user(&self, run: usize) -> Result<Figures> {
        let user = format!("user-{run}");
        let mut all = Figures::new();
        let mut measure = |verb: &str, arguments: &str| -> Result<Value> {
            let (report, figures) = self.run(&user, &format!("{verb} {arguments}"))?;
            for (name, value) in figures {
                all.insert(format!("{verb}_{name}"), value);
            }
            Ok(report)
        };

        measure("attach", "mixer-deployment")?;
        measure("deposit", &format!("--note {user}.note"))?;
        let report = measure(
            "withdraw",
            &format!("--note {user}.note --to {ACCOUNT} --pay-gas-myself --allow-link"),
        )?;

        if report["deposits"] != self.deposits + run as u64 + 1 {
            return Err(wrong(format!(
                "the wallet has found {} deposits",
                report["deposits"]
            )));
        }
        Ok(all)
    }

    /// Runs `zk-prove mixer` in the profile `user`, and returns its report and its cost.
    fn run(&self, user: &str, arguments: &str) -> Result<(Value, Figures)> {
        let mut command = Command::new(self.program);
        command.current_dir(&self.dir).env_clear();
        command.env("HOME", self.dir.path().join(format!("{user}-home")));
        command.arg("mixer").args(arguments.split(' '));
        command.args(["--json", "--dir", user, "--rpc-url", &self.proxy.url()]);
        command.args(["--unlocked", "--from", ACCOUNT]);

        // Setting a rule, here one without faults, clears the recorded requests.
        self.proxy.inject(|_| None);
        let output = self.dir.path().join("report.json");
        let usage = process::run(&mut command, &output)?;

        let requests = self.proxy.requests();
        let blocks: u64 = requests.iter().filter_map(searched_blocks).sum();
        let figures = figures([
            ("ms", usage.seconds * 1e3),
            ("peak_mb", usage.peak_bytes / 1e6),
            ("requests", requests.len() as f64),
            ("blocks_searched", blocks as f64),
        ]);
        Ok((serde_json::from_slice(&std::fs::read(output)?)?, figures))
    }
}

/// Returns the number of blocks in a query for events.
fn searched_blocks(request: &Value) -> Option<u64> {
    let end = |name| request["params"][0][name].as_str()?.parse::<U64>().ok();
    Some((end("toBlock")? - end("fromBlock")?).to::<u64>() + 1)
}
