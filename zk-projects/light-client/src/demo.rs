//! The demo: five nodes sign a value, are replaced one by one, and their successors sign the next
//! value.

use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use alloy_primitives::B256;
use application::{DemoReport, Devnet, Error, OPERATOR, Result, find_program, write_secret};
use ark_std::rand::Rng;
use ark_std::rand::rngs::OsRng;
use attestation::{Handover, SigningKey};
use smart_contracts::abi::LightClient::storeCall;

use crate::calls;
use crate::cli::LightClient;
use crate::cluster::Cluster;

const NODES: usize = 5;
const KEY: &str = "orders/17";
/// Time for which the demo repeats an operator's command, for example while a new node catches up.
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) fn run(devnet: &mut Devnet, directory: &Path) -> Result<DemoReport> {
    let mut shown = DemoReport::without_proof("light");
    let mut nodes = Nodes::new(directory)?;
    (0..NODES).try_for_each(|_| nodes.add())?;
    nodes.admin(&["attest", "--prefix=orders/"])?;
    let mut client = LightClient::deploy(devnet, &nodes.cluster())?;
    nodes.set("ordered")?;
    let (ordered, _) = client.prepare(devnet, &nodes.cluster(), KEY)?;
    nodes.set("paid")?;
    let paid = client.prove(devnet, &nodes.cluster(), KEY)?;
    shown.tell(format!(
        "Five nodes sign that {KEY} is \"paid\" at index {}. The contract needs four signatures.",
        paid.index
    ));
    shown.gas("store", paid.gas);

    let (honest, _) = client.prepare(devnet, &nodes.cluster(), KEY)?;
    let contract = client.contract;
    shown.attack(
        "store an older value",
        &devnet.call(OPERATOR, contract, &ordered),
    );
    for (attempt, forged) in forgeries(&honest) {
        shown.attack(attempt, &devnet.call(OPERATOR, contract, &forged));
    }
    let key = SigningKey::derive(b"an attacker's key");
    let mut takeover = Handover {
        members: [key.address()].into(),
        signatures: Vec::new(),
    };
    let signature = key.sign(client.cluster, &takeover.message(&client.committee));
    takeover.signatures = client
        .committee
        .members
        .iter()
        .map(|member| (*member, signature))
        .collect();
    let call = calls::follow(&takeover, &client.committee);
    shown.attack(
        "install a committee that the cluster never had",
        &devnet.call(OPERATOR, contract, &call),
    );

    for old in 1..=NODES {
        nodes.add()?;
        nodes.admin(&["remove", &old.to_string()])?;
    }
    nodes.set("shipped")?;
    let shipped = client.prove(devnet, &nodes.cluster(), KEY)?;
    let handovers = client.handover_gas.len();
    shown.tell(format!("All five nodes are replaced. The contract then follows {handovers} handovers, each signed by the previous committee."));
    shown.tell(format!(
        "The new nodes sign that {KEY} is \"shipped\" at index {}.",
        shipped.index
    ));
    shown.gas(
        "follow",
        client.handover_gas.iter().copied().max().unwrap_or(0),
    );
    shown.attack(
        "use the signatures of the replaced nodes",
        &devnet.call(OPERATOR, contract, &honest),
    );
    shown.accepted = true;
    Ok(shown)
}

fn forgeries(honest: &storeCall) -> [(&'static str, storeCall); 3] {
    let signers: Vec<usize> = (0..NODES)
        .filter(|&member| !honest.signatures[member][0].is_zero())
        .collect();
    let [mut changed, mut three, mut repeated] = [(); 3].map(|()| honest.clone());
    changed.claim.value = "refunded".into();
    three.signatures[signers[0]] = [B256::ZERO; 2];
    repeated.signatures[signers[0]] = honest.signatures[signers[1]];
    [
        ("store another value", changed),
        ("store a value with three of five signatures", three),
        ("count one signature twice", repeated),
    ]
}

/// Returns the paths of `kvs-node` and `kvs-admin`.
pub(crate) fn programs() -> Result<[PathBuf; 2]> {
    let found = find_program("kvs-node").zip(find_program("kvs-admin"));
    found.map(Into::into).ok_or_else(|| {
        Error::new("the demo needs kvs-node and kvs-admin: build them with `cargo build --release`")
    })
}

/// The processes of a cluster. They end with this process, and when this value is dropped.
struct Nodes {
    programs: [PathBuf; 2],
    directory: PathBuf,
    processes: Vec<Child>,
    /// The addresses of the newest node: for Redis clients, and for other nodes.
    newest: Option<[String; 2]>,
}

impl Nodes {
    fn new(directory: &Path) -> Result<Self> {
        write_secret(
            &directory.join("token"),
            &format!("{:032x}\n", OsRng.r#gen::<u128>()),
        )?;
        Ok(Self {
            programs: programs()?,
            directory: directory.to_owned(),
            processes: Vec::new(),
            newest: None,
        })
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        // The user's settings for other nodes must not apply.
        for (name, _) in
            env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"KVS_"))
        {
            command.env_remove(name);
        }
        command.current_dir(&self.directory);
        command
    }

    /// Starts the next node, and gives it a vote.
    fn add(&mut self) -> Result<()> {
        let id = self.processes.len() + 1;
        let mut process = self
            .command(&self.programs[0])
            .args([
                "run",
                "--exit-with-stdin",
                "--token-file=token",
                "--log-format=json",
                "--log-level=info",
            ])
            .args(["--addr=127.0.0.1:0", "--peer-addr=127.0.0.1:0"])
            .args([format!("--id={id}"), format!("--data-dir=node-{id}")])
            .args(self.newest.iter().map(|[_, peer]| format!("--join={peer}")))
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let mut log = BufReader::new(process.stderr.take().expect("the output is a pipe"));
        self.processes.push(process);
        let addresses = log
            .by_ref()
            .lines()
            .map_while(io::Result::ok)
            .find_map(|line| addresses(&line));
        let addresses =
            addresses.ok_or_else(|| Error::new(format_args!("node {id} did not start")))?;
        thread::spawn(move || io::copy(&mut log, &mut io::sink()));
        if self.newest.is_some() {
            self.admin(&["promote", &id.to_string()])?;
        }
        self.newest = Some(addresses);
        Ok(())
    }

    /// Runs `kvs-admin cluster` until it succeeds.
    fn admin(&self, arguments: &[&str]) -> Result<()> {
        let mut command = self.command(&self.programs[1]);
        command
            .arg("cluster")
            .args(arguments)
            .arg("--token-file=token");
        command.args(self.newest.iter().map(|[_, peer]| format!("--addr={peer}")));
        let began = Instant::now();
        loop {
            let output = command.output()?;
            if output.status.success() {
                return Ok(());
            } else if began.elapsed() > PATIENCE {
                return Err(Error::new(String::from_utf8_lossy(&output.stderr).trim()));
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    fn cluster(&self) -> Cluster {
        let [node, _] = self.newest.clone().unwrap_or_default();
        Cluster {
            node,
            password: None,
        }
    }

    fn set(&self, value: &str) -> Result<()> {
        let cluster = self.cluster();
        cluster.ask(
            &cluster.node,
            &[b"SET", KEY.as_bytes(), value.as_bytes()],
            |_| Some(()),
        )
    }
}

/// Returns both addresses of a node if this line of its log names them.
fn addresses(line: &str) -> Option<[String; 2]> {
    let event: serde_json::Value = serde_json::from_str(line).ok()?;
    let field = |name| event["fields"][name].as_str().map(str::to_owned);
    Some([field("addr")?, field("peer_addr")?])
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The node may have ended already.
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}
