//! A Jepsen-style test of `kvs-server --store` on a running TiKV cluster.
//!
//! [`clients`] work through two servers, one of which is killed repeatedly. Meanwhile, the
//! [`nemesis`] splits, merges and moves the regions of their namespace. At the end, the clients'
//! [`history`] must explain the stored data.

mod clients;
mod history;
mod nemesis;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use clap::Parser;
use resp::Reply;
use storage::{Direction, KeyRange, Reader};
use storage_tikv::{Address, TikvEngine};
use test_support::{DEADLINE, Error, Process, Result, ask, build, connect, free_ports, poll};

use self::clients::Workload;
use self::nemesis::Nemesis;

const KILL_INTERVAL: Duration = Duration::from_secs(60);

/// Checks kvs-server on a TiKV test cluster while regions split, merge and change their leaders.
///
/// Changes only the keys and regions of a new namespace, and leaves them in the cluster. Needs
/// curl.
#[derive(Parser)]
#[command(name = "check-tikv")]
#[command(after_help = "Example:\n  check-tikv tikv://127.0.0.1:2379 --seconds 600")]
struct Arguments {
    /// Address of PD, as for kvs-server --store, such as tikv://127.0.0.1:2379
    store: Address,
    /// Minimum duration in seconds; the run continues until every kind of change has happened
    #[arg(long, default_value_t = 120)]
    seconds: u32,
    /// Number of regions to reach; 0 disables all changes to regions
    #[arg(long, default_value_t = 100)]
    regions: usize,
    /// Number of clients
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(2..=1000))]
    clients: u16,
    /// Name of an empty namespace, nested in that of the address [default: random]
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Path of kvs-server [default: build it]
    #[arg(long, value_name = "FILE")]
    server: Option<PathBuf>,
}

fn main() -> ExitCode {
    test_support::exit_code(run(&Arguments::parse()))
}

fn run(arguments: &Arguments) -> Result<()> {
    let random_name = format!("check-{:x}", rand::random::<u64>());
    let name = arguments.namespace.as_ref().unwrap_or(&random_name);
    let address = cluster_tests::nested(&arguments.store, name).map_err(failure)?;
    let engine = TikvEngine::connect(&address).map_err(failure)?;
    let stored_keys = || {
        let all = KeyRange::all();
        let keys = engine.scan_keys(&all, Direction::Forward);
        keys.collect::<storage::Result<Vec<_>>>().map_err(failure)
    };
    if !stored_keys()?.is_empty() {
        return Err(failure(format!("{address} is not empty: omit --namespace")));
    }

    let program = arguments
        .server
        .clone()
        .map_or_else(|| build("kvs-server"), Ok)?;
    let ports = [(); 2].map(|()| free_ports(1).start);
    let _survivor = start_server(&program, &address, ports[0])?;
    let mut victim = start_server(&program, &address, ports[1])?;
    let workload = &Workload::prepare(ports, arguments.clients);
    let mut nemesis = Nemesis::new(&address, stored_keys()?, arguments.regions)?;

    println!("checking {address} through ports {ports:?}");
    let end = Instant::now() + Duration::from_secs(arguments.seconds.into());
    let result = workload.run_during(|| inject_faults(workload, &mut nemesis, &mut victim, end));
    let mut findings = Vec::from_iter(result.err().map(|error| error.to_string()));

    print!("{nemesis}");
    findings.extend(nemesis.missing());
    findings.extend(workload.check());
    print_store_statistics(ports[0]);
    match commands::integrity::check(&engine.view().map_err(failure)?) {
        Ok(damage) => findings.extend(damage.iter().map(|it| format!("damaged key: {it:?}"))),
        Err(error) => findings.push(error.to_string()),
    }

    test_support::check(findings)?;
    println!("passed: the history explains the stored data");
    Ok(())
}

/// Changes regions and kills a server until `end`, and until the nemesis is done or stuck.
fn inject_faults(
    workload: &Workload,
    nemesis: &mut Nemesis,
    victim: &mut Process,
    end: Instant,
) -> Result<()> {
    let mut next_kill = Instant::now();
    let mut kills = 0;
    workload.await_each_operation()?;

    loop {
        if victim.ended().is_some() {
            return Err(failure("a server has exited by itself"));
        }
        if Instant::now() >= next_kill {
            victim.kill();
            restart(victim, workload.ports[1])?;
            kills += 1;
            next_kill = Instant::now() + KILL_INTERVAL;
        }

        nemesis.round();
        workload.await_each_operation()?;
        if Instant::now() >= end && (nemesis.missing().is_empty() || nemesis.is_stuck()) {
            println!("servers killed: {kills}");
            return Ok(());
        }
    }
}

fn start_server(program: &Path, address: &Address, port: u16) -> Result<Process> {
    let mut command = Command::new(program);
    command
        .arg(format!("--store={address}"))
        .arg(format!("--addr=127.0.0.1:{port}"))
        .stdin(Stdio::piped());
    let process = Process::start(command)?;
    connect(port);
    Ok(process)
}

/// Restarts a server until it answers. It exits if the cluster is unavailable during its startup.
fn restart(server: &mut Process, port: u16) -> Result<()> {
    let started = poll(DEADLINE, || {
        if !server.is_running() || server.ended().is_some() {
            server.restart().ok()?;
        }
        let mut client = resp::Client::connect(("127.0.0.1", port), DEADLINE).ok()?;
        (client.call(&[b"GET", b"absent"]).ok()? == Reply::Null).then_some(())
    });
    started.ok_or_else(|| failure("the killed server has not restarted"))
}

fn print_store_statistics(port: u16) {
    if let Reply::Bulk(info) = ask(port, &["INFO", "stats"]) {
        let info = String::from_utf8_lossy(&info);
        let fields = Vec::from_iter(info.lines().filter(|line| line.starts_with("store_")));
        println!("first server: {}", fields.join(" "));
    }
}

fn failure(reason: impl Display) -> Error {
    Error::Findings(vec![reason.to_string()])
}
