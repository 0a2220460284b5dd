//! The training load for profile-guided optimisation, which `packaging/build-store` runs.
//!
//! The compiler optimises code for size if the training never reaches it. So the load is broad: it
//! has all scenarios of `costs.txt`, and repeats a mix of common requests on each backend.

use std::path::Path;
use std::process::Command;
use std::thread;

use resp::Reply;
use test_support::certificates::Authority;
use test_support::costs::{Scenarios, expand};
use test_support::{Cluster, Server, ask, call, connect, wait_until};

use crate::server::Pipeline;
use crate::{DEPTH, Result, Workload};

/// Numbers of elements in the keys of the scenarios: packed in one record, and in many.
const SCENARIO_SIZES: [usize; 2] = [40, 2000];
/// Number of keys, or of elements, that each line of [`MIX`] uses.
const MIX_SIZE: usize = 20_000;
/// Number of clients that send single requests at the same time.
const CLIENTS: usize = 8;
/// A budget in which the mix causes compaction and cache misses.
const MEMORY: &str = "--max-memory=128mb";
/// The timeout is long enough to keep the leader on a busy machine.
const NODE_OPTIONS: &str = "--max-memory=256mb --segment-mib=4 --election-timeout-ms=3000";

/// Common requests, in the notation of `costs.txt`. `{add}` and `{work}` are the hashes of the
/// scripts below.
const MIX: [&str; 15] = [
    "SET page:{some} {long}",
    "SET session:{some} {new} EX 1000 ; GET session:{next}",
    "GET page:{some}",
    "SET lock:{some} {new} NX PX 20 ; EXISTS lock:{next} ; DEL lock:{next}",
    "INCR hits:{some} ; EXPIRE hits:{some} 1000",
    "MSET a:{some} {new} b:{some} {next} ; MGET a:{next} b:{next}",
    "HSET user:{some} name user-{some} seen {new} ; HGET user:{next} name ; HGETALL user:{some}",
    "HSET hash field:{some} {new} ; HGET hash field:{next}",
    "LPUSH list item:{new} item:{some} ; RPOP list ; LRANGE list 0 9",
    "SADD set member:{some} ; SISMEMBER set member:{next}",
    "ZINCRBY scores {next} member:{some} ; ZRANK scores member:{some} ; ZRANGE scores 0 9",
    "ZADD due {new} job:{new} {some} retry:{some} ; ZPOPMIN due",
    "XADD events MAXLEN ~ 5000 * job {new} ; XREADGROUP GROUP group c COUNT 1 STREAMS events >",
    "WATCH user:{new} ; MULTI ; INCR total ; SET last {new} ; PUBLISH news {new} ; EXEC",
    "EVALSHA {add} 1 queue {long} {new} ; EVALSHA {work} 1 queue {new}",
];

/// Adds a job to a queue.
const ADD_JOB: &str = r#"
local id = redis.call("INCR", KEYS[1] .. ":id")
local options = cmsgpack.unpack(cmsgpack.pack({attempts = 3, keep = 100}))
redis.call("HSET", KEYS[1] .. ":" .. id, "data", ARGV[1], "options", cjson.encode(options))
redis.call("LPUSH", KEYS[1] .. ":waiting", id)
redis.call("XADD", KEYS[1] .. ":events", "MAXLEN", "~", 1000, "*", "event", "added", "job", id)
return tostring(id)"#;

/// Takes a job, completes it, and removes the oldest completed one.
const WORK_ON_JOB: &str = r#"
local id = redis.call("RPOPLPUSH", KEYS[1] .. ":waiting", KEYS[1] .. ":active")
local job, completed = KEYS[1] .. ":" .. id, KEYS[1] .. ":completed"
redis.call("SET", job .. ":lock", ARGV[1], "PX", 30000)
redis.call("HINCRBY", job, "attempts", 1)
local options = cjson.decode(redis.call("HMGET", job, "options", "parent")[1])
local fields = redis.call("HGETALL", job)

redis.call("DEL", job .. ":lock")
redis.call("LREM", KEYS[1] .. ":active", -1, id)
redis.call("ZADD", completed, id, id)
for _, old in ipairs(redis.call("ZREVRANGE", completed, options.keep, -1)) do
    redis.call("DEL", KEYS[1] .. ":" .. old)
end
redis.call("ZREMRANGEBYRANK", completed, 0, -options.keep - 1)
return {id, fields}"#;

/// Trains the `kvs-server` and the `kvs-node` in the directory `programs`.
pub(crate) fn run(programs: &Path, has_all_features: bool) -> Result<()> {
    let programs = std::path::absolute(programs)?;
    let server = programs.join("kvs-server");
    let node = programs.join("kvs-node");

    train_server(&server)?;
    train_cluster(&node)?;
    if has_all_features {
        train_other_backends(&server, &node)?;
    }
    Ok(())
}

fn train_server(program: &Path) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let options = ["--sync=interval", "--threads=1"];
    with_server(program, dir.path(), &options, |port| {
        run_scenarios(port)?;
        run_mix(port, MIX_SIZE)?;
        overwrite(port, 10)
    })?;

    // This server recovers the data, syncs each write, and must evict keys.
    let options = [
        "--threads=2",
        "--max-data-size=15mb",
        "--max-memory-policy=allkeys-lru",
    ];
    with_server(program, dir.path(), &options, |port| {
        run_mix(port, MIX_SIZE / 20)
    })
}

/// Trains three nodes with mutual TLS, of which one must catch up.
fn train_cluster(program: &Path) -> Result<()> {
    eprintln!("training kvs-node");
    let mut cluster = Cluster::new(program, 3, 3);
    let certificate = Authority::new("training").issue(cluster.path(), "node");
    cluster.start_all(&format!("{NODE_OPTIONS} {}", certificate.options()));

    let leader = cluster.leader();
    let follower = leader % 3 + 1;
    let lagging = follower % 3 + 1;
    run_mix(cluster.port(leader), MIX_SIZE / 40)?;
    run_mix(cluster.port(follower), MIX_SIZE / 100)?;

    cluster.stop(lagging);
    overwrite(cluster.port(leader), 4)?;
    cluster.restart(lagging);

    // After READONLY, a node answers from its own data.
    cluster.ask(leader, &["SET", "is-last", "1"]);
    let mut client = connect(cluster.port(lagging));
    call(&mut client, &["READONLY"]);
    wait_until("the node catches up", || {
        call(&mut client, &["EXISTS", "is-last"]) == Reply::Integer(1)
    });

    for id in [lagging, follower, leader] {
        cluster.stop(id);
    }
    Ok(())
}

fn train_other_backends(server: &Path, node: &Path) -> Result<()> {
    let mut cluster = Cluster::new(node, 1, 1);
    cluster.start_all(NODE_OPTIONS);
    let store = format!(
        "--store=tikv://{}/training",
        cluster.peer_addr(cluster.leader())
    );

    // Each request to the shared store takes several round trips.
    for (option, repetitions) in [("--engine=fjall", MIX_SIZE / 20), (&store, MIX_SIZE / 100)] {
        let dir = tempfile::tempdir()?;
        with_server(server, dir.path(), &[option], |port| {
            run_mix(port, repetitions)
        })?;
    }
    cluster.stop(1);
    Ok(())
}

/// Starts `kvs-server` in `dir`, passes its port to `load`, and stops it with SIGTERM.
fn with_server(
    program: &Path,
    dir: &Path,
    options: &[&str],
    load: impl FnOnce(u16) -> Result<()>,
) -> Result<()> {
    eprintln!("training kvs-server {}", options.join(" "));
    let mut command = Command::new(program);
    command.current_dir(dir).arg(MEMORY).args(options);
    let mut server = Server::start(command);

    load(server.addr.port())?;

    let status = server.terminate();
    assert!(status.success(), "kvs-server has failed: {status}");
    Ok(())
}

fn run_scenarios(port: u16) -> Result<()> {
    let Scenarios { keys, cases } = Scenarios::read();
    let mut client = connect(port);
    let reset = pipeline("FLUSHALL ; FUNCTION FLUSH", 1);

    for case in &cases {
        for len in SCENARIO_SIZES {
            let workload = Workload::new(case, &keys, len);
            let reply = workload.creation().send(&mut client, DEPTH)?;
            for pipeline in workload.round(0, &reply).iter().chain([&reset]) {
                pipeline.send(&mut client, DEPTH)?;
            }
        }
    }
    Ok(())
}

/// Repeats each line of [`MIX`] in pipelines, and then less often in single requests.
fn run_mix(port: u16, repetitions: usize) -> Result<()> {
    let mut client = connect(port);
    let add = load_script(port, ADD_JOB)?;
    let work = load_script(port, WORK_ON_JOB)?;
    let lines = MIX.map(|line| line.replace("{add}", &add).replace("{work}", &work));
    pipeline("DEL events ; XGROUP CREATE events group $ MKSTREAM", 1).send(&mut client, DEPTH)?;

    for line in &lines {
        pipeline(line, repetitions).send(&mut client, 50)?;
    }

    let requests = pipeline(&lines.join(" ; "), repetitions / (20 * CLIENTS));
    thread::scope(|scope| {
        let send = || requests.send(&mut connect(port), 1).map(drop);
        let clients = [(); CLIENTS].map(|()| scope.spawn(send));
        for client in clients {
            client.join().expect("a client does not panic")?;
        }
        Ok(())
    })
}

/// Writes the same keys `passes` times, so that the server must compact its files.
fn overwrite(port: u16, passes: usize) -> Result<()> {
    let mut client = connect(port);
    let pass = pipeline("SET page:{some} {long} EX 1000", MIX_SIZE);
    for _ in 0..passes {
        pass.send(&mut client, DEPTH)?;
    }
    Ok(())
}

/// Stores a script on the server, and returns its hash.
fn load_script(port: u16, script: &str) -> Result<String> {
    match ask(port, &["SCRIPT", "LOAD", script]) {
        Reply::Bulk(hash) => Ok(String::from_utf8(hash.into())?),
        other => Err(format!("SCRIPT LOAD returned {other:?}").into()),
    }
}

fn pipeline(template: &str, repetitions: usize) -> Pipeline {
    let mut pipeline = Pipeline::default();
    for repetition in 0..repetitions {
        for args in expand(template, MIX_SIZE, repetition) {
            pipeline.push(&args);
        }
    }
    pipeline
}
