//! Tests `kvs-admin cluster` on nodes that run in this process.

#[path = "../../../kvstore-raft/tests/all/support/certificates.rs"]
#[allow(dead_code, reason = "these tests use only a part")]
mod certificates;

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use certificates::Authority;
use kvstore_raft::{Access, Config, RunError, TlsFiles};
use resp::Reply;
use serde_json::Value;
use tempfile::TempDir;
use test_support::{ask, call, connect, free_addrs, initial_token, stderr, stdout, until};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::support::assert_code;

struct Node {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), RunError>>,
}

struct Place {
    dir: TempDir,
    /// Addresses of each node: for clients, and for other nodes.
    addrs: Vec<[SocketAddr; 2]>,
    runtime: Runtime,
}

impl Place {
    /// Prepares directories and addresses for `nodes` nodes.
    fn new(nodes: usize) -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            addrs: free_addrs(nodes),
            runtime: Runtime::new().unwrap(),
        }
    }

    fn peer_addr(&self, id: usize) -> SocketAddr {
        self.addrs[id - 1][1]
    }

    fn data_dir(&self, id: usize) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    fn path(&self, name: &str) -> String {
        let path = self.dir.path().join(name);
        path.to_str().expect("temporary paths are UTF-8").to_owned()
    }

    fn start(&self, id: usize, founders: usize) -> Node {
        self.start_with(id, founders, self.data_dir(id), Access::default())
    }

    fn start_with(&self, id: usize, founders: usize, data_dir: PathBuf, access: Access) -> Node {
        let peers = (1..=founders)
            .filter(|&peer| peer != id)
            .map(|peer| (peer as u64, self.peer_addr(peer).to_string()))
            .collect();
        let mut config = Config {
            advertise_addr: None,
            cluster: None,
            id: id as u64,
            data_dir,
            peer_addr: self.peer_addr(id).to_string(),
            advertise_peer_addr: None,
            tikv_addr: None,
            advertise_tikv_addr: None,
            peers,
            join: None,
            metrics_addr: None,
            metrics_public: false,
            clients: Default::default(),
            token_file: (founders > 1 || access.tls.tls_cert.is_some())
                .then(|| initial_token(self.dir.path())),
            tikv: kvstore_raft::TikvOptions::default(),
            access,
            election_timeout: Duration::from_millis(150),
            segment_bytes: 1 << 20,
            cache_mib: 16,
        };
        config.clients.port = Some(self.addrs[id - 1][0].port());
        let (stop, stopped) = oneshot::channel();
        let run = kvstore_raft::run(config, async {
            let _ = stopped.await;
        });
        let ended = self.runtime.spawn(run);
        Node { stop, ended }
    }

    fn stop(&self, node: Node) {
        node.stop.send(()).unwrap();
        self.runtime.block_on(node.ended).unwrap().unwrap();
    }

    /// Runs a `kvs-admin cluster` command with the address of node `id`.
    fn cluster(&self, id: usize, arguments: &[&str]) -> Output {
        let addr = self.peer_addr(id).to_string();
        let token_file = kvstore_raft::token_file(&self.data_dir(id));
        let token_file = token_file.to_str().expect("temporary paths are UTF-8");
        let target = ["--addr", &addr, "--token-file", token_file];
        run(&[arguments, &target].concat())
    }

    fn status(&self, id: usize) -> Value {
        until("a leader is known", || {
            let output = self.cluster(id, &["status", "--json"]);
            let status = serde_json::from_slice::<Value>(&output.stdout).ok()?;
            status["leader"].is_u64().then_some(status)
        })
    }

    fn ask(&self, id: usize, request: &[&str]) -> Reply {
        ask(self.addrs[id - 1][0].port(), request)
    }
}

fn run(arguments: &[&str]) -> Output {
    crate::support::run(&[&["cluster"], arguments].concat())
}

#[test]
fn admin_commands_reach_the_leader_through_any_node() {
    let place = Place::new(3);
    let nodes: Vec<_> = (1..=3).map(|id| place.start(id, 3)).collect();
    assert_eq!(place.ask(1, &["SET", "a", "1"]), Reply::OK);
    let status = place.status(1);
    assert_eq!(status["members"].as_array().unwrap().len(), 3);
    assert_eq!(status["last_term"], status["term"]);
    let leader = status["leader"].as_u64().unwrap() as usize;
    let other = leader % 3 + 1;

    let to = other.to_string();
    let output = place.cluster(other, &["transfer", "--to", &to]);
    assert_code(&output, 0);
    assert_eq!(place.status(leader)["leader"], other);
    let table = stdout(&place.cluster(leader, &["status"]));
    assert!(table.contains(&format!("node {other} leads")), "{table}");

    let output = place.cluster(leader, &["promote", "9"]);
    assert_code(&output, 1);
    assert!(
        stderr(&output).contains("node 9 is not a member"),
        "{output:?}"
    );
    let addr = place.peer_addr(1).to_string();
    let output = run(&["status", "--addr", &addr]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("--token-file"), "{output:?}");
    nodes.into_iter().for_each(|node| place.stop(node));
    let output = place.cluster(1, &["status"]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("cannot connect to"), "{output:?}");
}

#[test]
fn a_node_can_be_added_and_removed_before_it_ever_runs() {
    let place = Place::new(2);
    let node = place.start(1, 1);
    place.status(1);
    let addr = place.peer_addr(2).to_string();
    assert_code(&place.cluster(1, &["add", "2", "--peer-addr", &addr]), 0);
    let member = &place.status(1)["members"][1];
    assert_eq!(
        (&member["node"], &member["votes"]),
        (&2.into(), &false.into())
    );
    assert_eq!(member["reachable"], false);
    let output = place.cluster(1, &["promote", "2"]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("behind"), "{output:?}");
    assert_code(&place.cluster(1, &["remove", "2"]), 0);
    let output = place.cluster(1, &["add", "2", "--peer-addr", &addr]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("never used"), "{output:?}");
    place.stop(node);
}

#[test]
fn member_is_unreachable_if_another_node_has_its_address() {
    let place = Place::new(1);
    let node = place.start(1, 1);
    place.status(1);
    let addr = place.peer_addr(1).to_string();
    assert_code(&place.cluster(1, &["add", "2", "--peer-addr", &addr]), 0);
    assert_eq!(place.status(1)["members"][1]["reachable"], false);
    place.stop(node);
}

#[test]
fn token_file_of_another_cluster_changes_nothing() {
    let places = [Place::new(1), Place::new(1)];
    let nodes = places.each_ref().map(|place| place.start(1, 1));
    let [own, other] = &places;
    let _ = (own.status(1), other.status(1));
    let [own_token, token] = [own, other].map(|it| kvstore_raft::token_file(&it.data_dir(1)));
    std::fs::copy(own_token, &token).unwrap();
    let (addr, token) = (own.peer_addr(1).to_string(), token.to_str().unwrap());
    let add = ["add", "2", "--peer-addr", "127.0.0.1:1"];
    let refused = run(&[&add[..], &["--addr", &addr, "--token-file", token]].concat());
    assert!(stderr(&refused).contains("another cluster"), "{refused:?}");
    assert_eq!(own.status(1)["members"].as_array().unwrap().len(), 1);
    places
        .iter()
        .zip(nodes)
        .for_each(|(place, node)| place.stop(node));
}

#[test]
fn a_backup_is_restored_as_a_new_cluster_with_all_its_data() {
    let place = Place::new(3);
    let nodes: Vec<_> = (1..=3).map(|id| place.start(id, 3)).collect();
    assert_eq!(place.ask(2, &["SET", "kept", "yes"]), Reply::OK);
    place.status(3);
    let file = place.path("monday.backup");
    let running = std::fs::File::create(format!("{file}.partial")).unwrap();
    running.lock().unwrap();
    let output = place.cluster(3, &["backup", &file]);
    assert!(stderr(&output).contains("another backup"), "{output:?}");
    running.unlock().unwrap();
    assert_code(&place.cluster(3, &["backup", &file]), 0);
    let output = place.cluster(3, &["backup", &file]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("exists"), "{output:?}");
    assert_eq!(place.ask(2, &["SET", "kept", "no"]), Reply::OK);
    let before = place.status(1)["cluster"].clone();
    nodes.into_iter().for_each(|node| place.stop(node));

    let new = place.path("new");
    // The target looks like the root of a new file system.
    std::fs::create_dir_all(place.path("new/lost+found")).unwrap();
    let restore = ["restore", &file, "--id", "1", "--data-dir", &new];
    assert_code(&run(&restore), 0);
    assert_code(&run(&restore), 1);
    let node = place.start_with(1, 1, new.clone().into(), Access::default());
    assert_eq!(place.ask(1, &["GET", "kept"]), Reply::bulk("yes"));
    assert_eq!(place.ask(1, &["SET", "new", "too"]), Reply::OK);
    place.stop(node);
    std::fs::remove_dir_all(place.data_dir(1)).unwrap();
    std::fs::rename(&new, place.data_dir(1)).unwrap();
    let node = place.start(1, 1);
    assert_eq!(place.ask(1, &["GET", "new"]), Reply::bulk("too"));
    let after = place.status(1);
    assert_ne!(after["cluster"], before);
    assert_eq!(after["members"].as_array().unwrap().len(), 1);
    place.stop(node);
}

#[test]
fn a_truncated_or_damaged_backup_is_not_restored() {
    let place = Place::new(1);
    let node = place.start(1, 1);
    assert_eq!(place.ask(1, &["SET", "kept", "yes"]), Reply::OK);
    let file = place.path("monday.backup");
    assert_code(&place.cluster(1, &["backup", &file]), 0);
    place.stop(node);
    assert_code(&crate::support::run(&["verify", &file]), 0);
    assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o077, 0);
    let whole = std::fs::read(&file).unwrap();
    let text = whole.iter().position(|&byte| byte == b'\n').unwrap();
    let new = place.path("new");
    let restore = ["restore", &file, "--id", "1", "--data-dir", &new];
    let cuts = [0, text, text + 1, text + 20, whole.len() - 1];
    let cut = cuts.map(|cut| whole[..cut].to_vec());
    let flips = [text + 2, text + 20, whole.len() - 40, whole.len() - 1];
    let flipped = flips.map(|at| {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        bytes
    });
    for bytes in cut.into_iter().chain(flipped) {
        std::fs::write(&file, bytes).unwrap();
        assert_code(&crate::support::run(&["verify", &file]), 1);
        let output = run(&restore);
        assert_code(&output, 1);
        assert!(stderr(&output).contains("not a backup"), "{output:?}");
        assert!(!Path::new(&new).exists());
    }
    // The failed attempts leave no files that prevent a new restore.
    std::fs::write(&file, whole).unwrap();
    assert_code(&run(&restore), 0);
}

#[test]
fn unsafe_recover_command_creates_a_cluster_from_one_node() {
    let place = Place::new(3);
    let nodes: Vec<_> = (1..=3).map(|id| place.start(id, 3)).collect();
    place.status(1);
    assert_code(&place.cluster(1, &["attest", "--prefix", "k"]), 0);
    assert_eq!(place.ask(1, &["SET", "kept", "yes"]), Reply::OK);
    // After this read, node 2 has the entry in its log.
    assert_eq!(place.ask(2, &["GET", "kept"]), Reply::bulk("yes"));
    let before = place.status(1)["cluster"].clone();
    let dir = place.path("2");
    let confirmed = "--acknowledged-writes-may-be-lost";
    let output = run(&["unsafe-recover", "--data-dir", &dir, confirmed]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("in use"), "{output:?}");
    nodes.into_iter().for_each(|node| place.stop(node));
    assert_code(&run(&["unsafe-recover", "--data-dir", &dir]), 2);
    let output = run(&["unsafe-recover", "--data-dir", &dir, confirmed, "--json"]);
    assert_code(&output, 0);
    let forced: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(forced["members_before"], serde_json::json!([1, 2, 3]));

    let node = place.start(2, 1);
    assert_eq!(place.ask(2, &["GET", "kept"]), Reply::bulk("yes"));
    assert_eq!(place.ask(2, &["SET", "alone", "yes"]), Reply::OK);
    // The state of attestation contains the id of the lost cluster.
    let claim = call(
        &mut connect(place.addrs[1][0].port()),
        &["ATTEST", "GET", "kept"],
    );
    assert!(
        format!("{claim:?}").contains("attestation is off"),
        "{claim:?}"
    );
    let after = place.status(2);
    assert_ne!(after["cluster"], before);
    assert_eq!(after["members"].as_array().unwrap().len(), 1);
    place.stop(node);
}

#[test]
fn a_node_with_tls_accepts_only_certificates_of_its_ca() {
    let place = Place::new(1);
    let dir = place.dir.path();
    let authority = Authority::new("this cluster");
    let files = authority.issue(dir, "node-1");
    let tls = TlsFiles {
        tls_cert: Some(files.cert),
        tls_key: Some(files.key),
        tls_ca: Some(files.ca),
    };
    let access = Access {
        tls,
        ..Access::default()
    };
    let node = place.start_with(1, 1, place.data_dir(1), access);
    let status = |options: &[String]| {
        let options: Vec<_> = options.iter().map(String::as_str).collect();
        place.cluster(1, &[&["status"], &options[..]].concat())
    };
    let operator = authority.issue(dir, "operator").options();
    let known = until("the node answers its operator", || {
        let output = status(&operator);
        output.status.success().then_some(output)
    });
    assert!(stdout(&known).contains("cluster keyproof"), "{known:?}");

    let foreign = Authority::new("another").issue(dir, "foreign").options();
    for (options, code, message) in [
        (
            &foreign[..],
            1,
            "the certificate of the other side is invalid",
        ),
        (&[], 1, "--tls-cert"),
        (&operator[..2], 2, "must be used together"),
    ] {
        let output = status(options);
        assert_code(&output, code);
        assert!(stderr(&output).contains(message), "{output:?}");
    }
    place.stop(node);
}

#[test]
fn cluster_token_is_not_sent_unencrypted_to_another_machine() {
    let output = run(&["status", "--addr", "192.0.2.1:2379"]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("--tls-cert"), "{output:?}");
}
