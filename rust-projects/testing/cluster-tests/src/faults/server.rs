//! `--server`: the load with single keys on one `kvs-server`, which is killed again and again.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use simulation::history::Verdict;
use test_support::{Error, Process, SlowSyncs, SmallDisk, doing, free_addrs};

use super::load::{self, Shared};
use super::{Arguments, DISK_MIB, director, locked};

/// The server runs for up to this time between two kills.
const MAX_LIFETIME: Duration = Duration::from_secs(3);

/// Runs `program` in `dir` under load and kills, and checks what the clients saw.
pub(crate) async fn run(
    arguments: &Arguments,
    program: &Path,
    slow_syncs: Option<&SlowSyncs>,
    dir: &Path,
) -> Result<(), Error> {
    let seed = arguments.seed.unwrap_or_else(rand::random);
    eprintln!(
        "faults: seed {seed}, kvs-server, {} minutes",
        arguments.minutes
    );
    let disk = SmallDisk::mount_ext4(&dir.join("disk"), DISK_MIB)
        .inspect_err(|why| eprintln!("faults: SKIPPED power cuts (cannot mount ext4: {why})"))
        .ok();

    let [addr, _] = free_addrs(1)[0];
    let mut command = Command::new(program);
    command.arg(format!("--addr={addr}"));
    command.arg("--data-dir").arg(dir.join("disk/data"));
    let log = File::create(dir.join("server.log"));
    command.stderr(log.map_err(doing("create the server's log"))?);
    slow_syncs.inspect(|it| it.attach(&mut command));
    let mut server = Process::start(command)?;

    let shared = Arc::new(Shared::new(vec![addr]));
    let clients = usize::from(arguments.clients());
    let load = tokio::spawn(load::run(
        Arc::clone(&shared),
        clients,
        arguments.rate,
        seed,
    ));

    let mut random = SmallRng::seed_from_u64(seed);
    let end = Instant::now() + Duration::from_secs_f64(arguments.minutes * 60.0);
    let (mut kills, mut power_cuts) = (0, 0);
    while Instant::now() < end && !shared.is_stopped() {
        tokio::time::sleep(MAX_LIFETIME.mul_f64(random.random())).await;
        if let Some(status) = server.ended() {
            shared.report_violation(format!("the server has ended by itself: {status}"));
        }

        server.kill();
        kills += 1;
        if let Some(disk) = disk.as_ref().filter(|_| random.random()) {
            disk.cut_power().map_err(doing("cut the power"))?;
            power_cuts += 1;
        }
        server.restart()?;
    }

    shared.stop.store(true, Ordering::Relaxed);
    if let Err(error) = load.await {
        shared.report_violation(format!("the task that runs the clients failed: {error}"));
    }
    load::read_all(&shared, director::TIMEOUT).await;
    let kept = dir.join("histories.jsonl");
    shared
        .recorder
        .write(arguments.histories.as_ref().unwrap_or(&kept))?;

    println!("seed {seed}, {kills} kills, {power_cuts} of them with a power cut");
    report(&shared)
}

/// Prints the results, and fails after a violation or if nothing was checked.
fn report(shared: &Shared) -> Result<(), Error> {
    let counts = shared.recorder.counts();
    let verdicts = locked(&shared.verdicts);
    let linearizable = verdicts.count(Verdict::Linearizable);
    println!(
        "requests answered: {}; writes acknowledged: {}; outcome unknown: {}\n\
         histories: {linearizable} linearizable, {} inconclusive",
        counts.answered,
        counts.acknowledged_writes,
        counts.unknown,
        verdicts.count(Verdict::Inconclusive),
    );

    let mut findings = shared.violations();
    if linearizable == 0 {
        findings.push("no history was checked, so the run has tested nothing".into());
    }
    test_support::check(findings)
}
