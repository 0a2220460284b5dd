//! `queue` and `backlog`: BullMQ, with a sync before each reply. `queue.cjs` is the client.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use resp::Reply;
use tokio::runtime::Runtime;

use crate::error::{Result, cannot};
use crate::job::{Figures, disk_bytes, figures};
use crate::raft::{Cluster, Side};
use crate::report::{Section, from_archive};
use crate::server::connection::Connection;
use crate::server::{
    CACHE_MIB, Program, Server, SyncPolicy, compare, compare_builds, processor_seconds, wait_until,
};
use crate::settings::Bench;

/// The names of the clusters in the tables.
pub(crate) const NODES: &str = "three kvs-node";
pub(crate) const SHARED_STORE: &str = "kvs-server --store";
pub(crate) const REPLICATED_VALKEY: &str = "Valkey with two replicas";

/// Size of a job's data in [`section`], and in [`backlog`].
const JOB_BYTES: usize = 200;
const BACKLOG_JOB_BYTES: usize = 4096;
const BACKLOG_CACHE_MIB: usize = 64;

/// Measures how fast jobs are added and processed: on single servers, on three nodes, on a
/// `kvs-server` that keeps its data in three nodes, and on Valkey with two replicas.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let jobs = bench.scale.jobs;
    compare_builds(bench, section, &[Program::Valkey], |program| {
        let server = Server::start(bench, program, SyncPolicy::Always, CACHE_MIB)?;
        process_jobs(server.port, jobs, || server.processor_seconds())
    })?;

    let kvs_node = test_support::build("kvs-node")?;
    for run in 0..section.runs {
        eprintln!("bench: run {}: clusters", run + 1);
        with_cluster(bench, &kvs_node, |cluster, leader_port| {
            let figures = process_jobs(leader_port, jobs, || cluster.processor_seconds())?;
            section.add(run, NODES, figures);
            section.add(run, SHARED_STORE, process_in_shared_store(cluster, jobs)?);
            Ok(())
        })?;

        if let Some(archive) = &bench.archive {
            let figures =
                with_cluster(bench, &archive.join("kvs-node"), |cluster, leader_port| {
                    process_jobs(leader_port, jobs, || cluster.processor_seconds())
                })?;
            section.add(run, &from_archive(NODES), figures);
        }
        if test_support::is_installed(Program::Valkey.path()) {
            section.add(run, REPLICATED_VALKEY, process_with_replicas(bench, jobs)?);
        }
    }
    Ok(())
}

/// Measures the memory of many large jobs that wait. It takes minutes, so it runs only once.
pub(crate) fn backlog(bench: &Bench, section: &mut Section) -> Result<()> {
    let jobs = bench.scale.waiting_jobs;
    section.runs = 1;

    compare(section, &[Program::Valkey], |program| {
        let server = Server::start(bench, program, SyncPolicy::Always, BACKLOG_CACHE_MIB)?;
        run_client("add", server.port, &[jobs, BACKLOG_JOB_BYTES])?;
        server.connect()?.expect("LLEN bull:jobs:wait", jobs)?;
        server.wait_until_idle()?;

        Ok(figures([
            ("memory_bytes", server.memory_bytes()),
            ("disk_bytes", disk_bytes(server.dir.path())? as f64),
        ]))
    })
}

/// Starts three nodes, and passes them to `measure` with the port of their leader.
pub(crate) fn with_cluster<T>(
    bench: &Bench,
    kvs_node: &Path,
    measure: impl FnOnce(&Cluster, u16) -> Result<T>,
) -> Result<T> {
    let runtime = Runtime::new().map_err(cannot("start tokio"))?;
    let dir = bench.temporary()?;
    let cluster = runtime.block_on(Cluster::start_with(
        Side::Kvs,
        kvs_node,
        dir.path(),
        |command| bench.prepare(command),
    ))?;
    let leader = runtime.block_on(cluster.leader())?;

    let measured = measure(&cluster, cluster.port(leader))?;
    cluster.stop()?;
    Ok(measured)
}

fn process_with_replicas(bench: &Bench, jobs: usize) -> Result<Figures> {
    let start = || Server::start(bench, &Program::Valkey, SyncPolicy::Always, CACHE_MIB);
    let primary = start()?;
    let replicas = [start()?, start()?];
    for replica in &replicas {
        replica
            .connect()?
            .call(&format!("REPLICAOF 127.0.0.1 {}", primary.port))?;
    }

    // Replication is asynchronous, so the CPU time is complete only when the replicas are current.
    let of_all = || {
        let mut client = primary.connect()?;
        client.call("INCR marker")?;
        let are_current = || Ok(client.call("WAIT 2 1000")? == Reply::Integer(2));
        wait_until("Valkey's replicas", are_current)?;

        replicas
            .iter()
            .chain([&primary])
            .map(Server::processor_seconds)
            .sum()
    };
    process_jobs(primary.port, jobs, of_all)
}

fn process_in_shared_store(cluster: &Cluster, jobs: usize) -> Result<Figures> {
    let (server, port) = cluster.start_shared_store()?;
    let of_all = || Ok(cluster.processor_seconds()? + processor_seconds(&server)?);
    let mut figures = process_jobs(port, jobs, of_all)?;

    let mut client = Connection::open(port)?;
    for counter in ["store_attempts", "store_reads"] {
        let per_job = client.counter(counter)? as f64 / jobs as f64;
        figures.insert(counter.to_owned(), per_job);
    }
    Ok(figures)
}

/// Adds `jobs` jobs, and then processes them. `processor_seconds` returns the time that the servers
/// have used so far.
fn process_jobs(
    port: u16,
    jobs: usize,
    processor_seconds: impl Fn() -> Result<f64>,
) -> Result<Figures> {
    let before = processor_seconds()?;
    let seconds = run_client("process", port, &[jobs, JOB_BYTES])?;
    let processor_s = processor_seconds()? - before;

    Ok(figures([
        ("jobs_per_s", jobs as f64 / seconds),
        ("job_processor_s", processor_s / jobs as f64),
    ]))
}

/// Adds and then processes `jobs` jobs, this number `at_once`. Returns the seconds that it takes.
pub(crate) fn process_at_once(port: u16, jobs: usize, at_once: usize) -> Result<f64> {
    run_client("process", port, &[jobs, JOB_BYTES, at_once])
}

/// Runs `queue.cjs` with further `arguments`. Returns the seconds that it has worked, without the
/// start of Node.js.
fn run_client(action: &str, port: u16, arguments: &[usize]) -> Result<f64> {
    let script = test_support::root().join("bench/peers/src/queue.cjs");
    let output = Command::new("node")
        .env("NODE_PATH", packages()?)
        .arg(script)
        .arg(action)
        .arg(port.to_string())
        .args(arguments.iter().map(usize::to_string))
        .stderr(Stdio::inherit())
        .output()
        .map_err(cannot("run node"))?;

    if !output.status.success() {
        return Err(format!("`queue.cjs {action}`: {}", output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}

/// Returns the directory with the BullMQ that the tests of frameworks use.
pub(crate) fn packages() -> Result<PathBuf> {
    let frameworks = "rust-projects/testing/cluster-tests/frameworks";
    let packages = test_support::root().join(frameworks).join("node_modules");
    if packages.join("bullmq").exists() {
        Ok(packages)
    } else {
        Err(format!("BullMQ is not installed: run `npm ci` in {frameworks}").into())
    }
}
