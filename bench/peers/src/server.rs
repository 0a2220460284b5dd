//! Compares `kvs-server` with `redis-server` on the same disk. `redis-benchmark` is the client of
//! both.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use resp::{Client, Reply};
use test_support::{DEADLINE, Process, free_ports, is_installed, poll};

use super::job::{Figures, quiet_disk};
use super::report::Section;
use super::{Bench, Result, doing, in_turn};

/// Names of the servers in the tables.
const KVS: &str = "kvs-server";
const REDIS: &str = "redis-server";

/// The compared sync policies, each with its name in kvs-server and in redis-server.
const POLICIES: [(&str, &str); 2] = [("interval", "everysec"), ("always", "always")];
/// The compared commands, in the order in which `redis-benchmark` sends them.
const COMMANDS: [&str; 2] = ["SET", "GET"];

/// Measures both servers. If a program is not installed, adds a note instead.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let mut missing = vec![REDIS, "redis-benchmark"];
    missing.retain(|program| !is_installed(program));
    if !missing.is_empty() {
        section.note(&format!("SKIPPED: {} not installed", missing.join(" and ")));
        return Ok(());
    }
    let kvs_server = test_support::build(KVS)?;
    for run in 0..bench.runs {
        for policy in POLICIES {
            for server in in_turn(run, &[REDIS, KVS]) {
                let figures = measure(bench, server, policy, &kvs_server)?;
                section.add(run, server, figures);
            }
        }
    }
    Ok(())
}

fn measure(
    bench: &Bench,
    server: &str,
    (policy, redis_policy): (&str, &str),
    kvs_server: &Path,
) -> Result<Figures> {
    let mut all = Figures::new();
    // `pipeline` is the number of requests that a connection sends before it waits for the replies.
    for (pipeline, requests) in [
        (1, bench.scale.requests),
        (16, bench.scale.pipelined_requests),
    ] {
        let dir = bench.temporary()?;
        quiet_disk();
        let port = free_ports(1).start;
        let command = match server {
            KVS => kvs_command(kvs_server, policy, port, dir.path()),
            _ => redis_command(redis_policy, port, dir.path()),
        };
        let mut running = start(command, port)?;
        for row in drive(port, pipeline, requests)? {
            let name = format!("{policy}_p{pipeline}_{}", row.command.to_lowercase());
            all.insert(format!("{name}_per_s"), row.per_s);
            all.insert(format!("{name}_p99_s"), row.p99_s);
        }
        running.terminate()?;
    }
    Ok(all)
}

fn kvs_command(program: &Path, policy: &str, port: u16, dir: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .args(["--addr", &format!("127.0.0.1:{port}")])
        .args(["--engine", "kvs", "--sync", policy])
        .args(["--log-level", "warn"])
        .arg("--data-dir")
        .arg(dir);
    command
}

fn redis_command(policy: &str, port: u16, dir: &Path) -> Command {
    let mut command = Command::new(REDIS);
    command
        .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
        .args(["--appendonly", "yes", "--appendfsync", policy])
        .args(["--save", "", "--daemonize", "no", "--loglevel", "warning"])
        .arg("--dir")
        .arg(dir);
    command
}

/// Starts a server, and waits until it answers a PING.
pub(crate) fn start(mut command: Command, port: u16) -> Result<Process> {
    command.stdin(Stdio::null()).stdout(Stdio::null());
    let mut server = Process::start(command)?;
    let answers = poll(DEADLINE, || match server.ended() {
        Some(status) => Some(Err(format!("the server exited at once: {status}"))),
        None => answers_ping(port).then_some(Ok(())),
    });
    answers.ok_or("the server does not answer")??;
    Ok(server)
}

fn answers_ping(port: u16) -> bool {
    let client = Client::connect(("127.0.0.1", port), Duration::from_secs(1));
    let reply = client.and_then(|mut client| client.call(&[b"PING"]));
    reply.is_ok_and(|reply| reply == Reply::Simple("PONG".into()))
}

/// A line in the output of `redis-benchmark --csv`, for one command.
#[derive(Debug, PartialEq)]
struct Row {
    command: String,
    per_s: f64,
    p99_s: f64,
}

fn drive(port: u16, pipeline: usize, requests: usize) -> Result<Vec<Row>> {
    let output = Command::new("redis-benchmark")
        .args(["-h", "127.0.0.1", "-p", &port.to_string()])
        .args(["-c", "50", "-d", "100", "-r", "100000"])
        .args(["-n", &requests.to_string(), "-P", &pipeline.to_string()])
        .args(["-t", "set,get", "--csv"])
        .output()
        .map_err(doing("run redis-benchmark"))?;
    let said = String::from_utf8_lossy(&output.stdout);
    let rows = parse(&said);
    if !output.status.success() || rows.len() != COMMANDS.len() {
        let complaint = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`redis-benchmark`: {}: {said} {complaint}", output.status).into());
    }
    Ok(rows)
}

/// Parses the output of `redis-benchmark --csv`, version 7: a line with column names, then one line
/// per command.
fn parse(csv: &str) -> Vec<Row> {
    let cells = |line: &str| -> Vec<String> {
        line.split(',')
            .map(|cell| cell.trim().trim_matches('"').to_owned())
            .collect()
    };
    let mut lines = csv.lines().map(cells);
    let Some(names) = lines.find(|cells| cells.first().is_some_and(|cell| cell == "test")) else {
        return Vec::new();
    };
    let column = |name: &str| names.iter().position(|found| found == name);
    let (Some(per_s), Some(p99)) = (column("rps"), column("p99_latency_ms")) else {
        return Vec::new();
    };
    let rows = lines.filter_map(|cells| {
        Some(Row {
            command: COMMANDS
                .iter()
                .find(|known| **known == cells[0])?
                .to_string(),
            per_s: cells.get(per_s)?.parse().ok()?,
            p99_s: cells.get(p99)?.parse::<f64>().ok()? / 1000.0,
        })
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redis_benchmark_columns_are_read_by_name() {
        let csv = "\"test\",\"rps\",\"avg_latency_ms\",\"p99_latency_ms\"\n\"SET\",\"100000.00\",\"0.2\",\"1.500\"\n\"GET\",\"120000.00\",\"0.2\",\"0.500\"\n";
        let row = |command: &str, per_s, p99_s| Row {
            command: command.into(),
            per_s,
            p99_s,
        };
        assert_eq!(
            parse(csv),
            [row("SET", 100_000.0, 0.0015), row("GET", 120_000.0, 0.0005)]
        );
        assert_eq!(parse("ERROR: something\n"), []);
    }
}
