//! `commands`: the server's processor time for one command of each data type, and for scripts.
//!
//! The commands arrive in pipelines, so that the work of the network does not hide that of the
//! store.

use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::connection::Connection;
use super::{CACHE_MIB, Program, Server, SyncPolicy, compare_builds};
use crate::error::Result;
use crate::job::Figures;
use crate::report::Section;
use crate::settings::Bench;

/// Number of commands in a pipeline.
const DEPTH: usize = 50;
/// Number of elements of the small hash.
const SMALL: usize = 100;

/// The commands that create the data, each once for all numbers `{n}` below the size.
const FILL: [&str; 5] = [
    "SET key:{n} 0",
    "HSET hash field:{n} value:{n}",
    "RPUSH list item:{n}",
    "SADD set member:{n}",
    "ZADD zset {n} member:{n}",
];

/// The name of each figure, and its command. `{n}` is a random number below the size, and `{new}`
/// one that hardly ever repeats.
const COMMANDS: [(&str, &str); 14] = [
    ("get_s", "GET key:{n}"),
    ("incr_s", "INCR key:{n}"),
    ("set_ex_s", "SET key:{n} {new} EX 1000"),
    ("hget_s", "HGET hash field:{n}"),
    ("hset_s", "HSET hash field:{n} {new}"),
    ("hgetall_s", "HGETALL small"),
    ("lrange_s", "LRANGE list 0 99"),
    ("lmove_s", "LMOVE list list RIGHT LEFT"),
    ("sismember_s", "SISMEMBER set member:{n}"),
    ("zrange_s", "ZRANGEBYSCORE zset {n} +inf LIMIT 0 10"),
    ("zrank_s", "ZRANK zset member:{n}"),
    ("zincrby_s", "ZINCRBY zset {n} member:{n}"),
    ("xadd_s", "XADD stream * job {n}"),
    ("pfadd_s", "PFADD visitors {new}"),
];

/// The name of each figure, and a statement that its script repeats ten times.
const SCRIPTS: [(&str, &str); 2] = [
    ("script_call_s", "redis.call('INCR', KEYS[1])"),
    (
        "script_cjson_s",
        "cjson.decode(cjson.encode({id = i, name = 'welcome mail', tags = {'a', 'b'}}))",
    ),
];

/// Measures each of [`COMMANDS`] and [`SCRIPTS`].
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    let size = bench.scale.elements;
    let duration = Duration::from_millis(if bench.quick { 50 } else { 600 });

    let peers = [Program::Valkey, Program::Kvrocks];
    compare_builds(bench, section, &peers, |program| {
        let server = Server::start(bench, program, SyncPolicy::Interval, CACHE_MIB)?;
        let mut client = server.connect()?;
        fill(&mut client, size)?;
        server.wait_until_idle()?;

        let mut commands = Vec::from(COMMANDS.map(|(name, command)| (name, command.to_owned())));
        for (name, statement) in SCRIPTS {
            let script = client.load_script(&format!("for i = 1, 10 do {statement} end"))?;
            commands.push((name, format!("EVALSHA {script} 1 key:{{n}}")));
        }

        let mut figures = Figures::new();
        for (name, command) in commands {
            let seconds = processor_seconds_of(&server, &command, size, duration)?;
            figures.insert(name.to_owned(), seconds);
        }
        Ok(figures)
    })
}

fn fill(client: &mut Connection, size: usize) -> Result<()> {
    for command in FILL {
        client.call_all(
            (0..size).map(|n| command.replace("{n}", &n.to_string())),
            DEPTH,
        )?;
    }

    let small = (0..SMALL).map(|n| format!("HSET small field:{n} value:{n}"));
    client.call_all(small, DEPTH)
}

/// Repeats `command` for `duration`, and returns the server's processor time for each one.
fn processor_seconds_of(
    server: &Server,
    command: &str,
    size: usize,
    duration: Duration,
) -> Result<f64> {
    let mut client = server.connect()?;
    let mut rng = SmallRng::seed_from_u64(1);
    let mut count = 0;

    let before = server.processor_seconds()?;
    let began = Instant::now();
    while began.elapsed() < duration {
        let pipeline = (0..DEPTH).map(|_| with_numbers(command, size, &mut rng));
        client.call_all(pipeline, DEPTH)?;
        count += DEPTH;
    }
    Ok((server.processor_seconds()? - before) / count as f64)
}

fn with_numbers(command: &str, size: usize, rng: &mut SmallRng) -> String {
    let command = command.replace("{n}", &rng.random_range(0..size).to_string());
    command.replace("{new}", &rng.random::<u32>().to_string())
}
