//! Runs the pods of `packaging/kubernetes.yml` as processes, and follows the procedures of
//! `docs/store/kubernetes.md`. Directories stand for the volumes, and loopback ports for the host
//! names.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::process::{Command, Output};

use serde_json::Value;
use test_support::certificates::Authority;
use test_support::{Cluster, session, sibling_program, stderr, stdout, until, wait_until};

use crate::support::assert_code;

const ADMIN: &str = env!("CARGO_BIN_EXE_kvs-admin");
const MANIFEST: &str = include_str!("../../../../packaging/kubernetes.yml");
const GUIDE: &str = include_str!("../../../../docs/store/kubernetes.md");
const PODS: [usize; 3] = [1, 2, 3];

/// The exit code of a node after a transient failure, such as a timeout while it joins.
const TRANSIENT_FAILURE: i32 = 1;
/// The exit code of a node that its cluster rejects.
const REJECTED: i32 = 4;

struct StatefulSet {
    /// The processes, ports and volumes, by the ordinals of the pods.
    pods: Cluster,
    config_map: BTreeMap<String, String>,
}

impl StatefulSet {
    fn deploy() -> Self {
        let pods = Cluster::new(sibling_program(ADMIN, "kvs-node"), PODS.len(), 0);
        sibling_program(ADMIN, "kvs-client");

        let certificate = Authority::new("CA").issue(pods.path(), "tls");
        fs::copy(certificate.ca, pods.path().join("ca.crt")).unwrap();
        pods.write_file("password", "the-password-of-this-test");
        pods.write_file("token", "the-token-of-the-cluster-in-this-test");

        let config_map = config_map();
        let mut set = Self { pods, config_map };
        set.kubectl("scale statefulset kvs --replicas=3");
        set
    }

    /// Replaces the paths and addresses that `pod` would see by those of this test.
    fn localize(&self, pod: usize, text: &str) -> String {
        let mut text = text
            .replace("$(POD)", &format!("kvs-{pod}"))
            .replace("/data/", &format!("{pod}/"))
            .replace("/config/", &format!("config-{pod}/"))
            .replace("/secrets/", "./")
            .replace("0.0.0.0:4000", &self.pods.addr(pod))
            .replace("0.0.0.0:2380", &self.pods.peer_addr(pod))
            .replace("0.0.0.0:9400", &self.pods.metrics_addr(pod));
        for peer in PODS {
            text = text.replace(&format!("kvs-{peer}.kvs:2380"), &self.pods.peer_addr(peer));
        }
        text
    }

    /// Prepares a command line to run in the container of `pod`.
    fn command(&self, pod: usize, line: &str) -> Command {
        let (programs, _) = ADMIN.rsplit_once('/').unwrap();
        let path = std::env::var("PATH").unwrap();
        let mut command = Command::new("env");
        command
            .args(self.localize(pod, line).split_whitespace())
            .current_dir(self.pods.path())
            .env("PATH", format!("{programs}:{path}"))
            .env("POD", format!("kvs-{pod}"));

        let variables = manifest_lines("- { name: ", "\" }");
        for (name, value) in variables.filter_map(|line| line.split_once(", value: \"")) {
            command.env(name, self.localize(pod, value));
        }
        command
    }

    /// Replaces `pod` by a new one, which mounts the current ConfigMap.
    fn start(&mut self, pod: usize) {
        let mount = self.pods.path().join(format!("config-{pod}"));
        fs::create_dir_all(&mount).unwrap();
        for (name, content) in &self.config_map {
            fs::write(mount.join(name), self.localize(pod, content)).unwrap();
        }

        let line = manifest_lines("command: [", "]").next().unwrap();
        let mut command = self.command(pod, &line.replace(',', ""));
        command.stderr(File::create(self.pods.path().join(format!("{pod}.log"))).unwrap());
        self.pods.run(pod, command);
    }

    /// Runs a command in `pod`. Like the kubelet, first restarts the containers that have failed.
    fn exec(&mut self, pod: usize, line: &str) -> Output {
        for pod in PODS {
            if let Some(status) = self.pods.node(pod).ended() {
                let log = self.pods.log(pod);
                assert_eq!(status.code(), Some(TRANSIENT_FAILURE), "{log}");
                self.pods.restart(pod);
            }
        }
        self.command(pod, line).output().unwrap()
    }

    /// Repeats a command until the cluster is ready for it, and returns its output.
    fn exec_when_ready(&mut self, pod: usize, line: &str) -> String {
        until(line, || {
            let output = self.exec(pod, line);

            // A membership change can take effect although an election has swallowed its reply.
            let error = stderr(&output);
            let was_done = error.contains("already a voting member")
                || (line.contains("remove") && error.contains("not a member"));
            (output.status.success() || was_done).then(|| stdout(&output))
        })
    }

    fn kubectl(&mut self, arguments: &str) {
        let ordinal = |name: &str| name.rsplit('-').next().unwrap().parse().unwrap();
        match Vec::from_iter(arguments.split(' '))[..] {
            ["exec", pod, "--", ref command @ ..] => {
                self.exec_when_ready(ordinal(pod), &command.join(" "));
            }
            ["cp", ..] => assert_code(&self.exec(1, &arguments.replace("kvs-1:", "")), 0),
            ["patch", "configmap", "kvs", "-p", ref json @ ..] => {
                let mut patch: BTreeMap<String, BTreeMap<_, _>> =
                    serde_json::from_str(json.join(" ").trim_matches('\'')).unwrap();
                self.config_map.append(patch.get_mut("data").unwrap());
            }
            ["delete", "pvc", claim, ..] => self.wipe(ordinal(claim)),
            ["delete", "pod", pod] => self.start(ordinal(pod)),
            ["scale", .., "--replicas=0"] => PODS.into_iter().for_each(|pod| self.pods.stop(pod)),
            ["scale", .., "--replicas=3"] => PODS.into_iter().for_each(|pod| self.start(pod)),
            ["wait", "--for=delete", ..] => {}
            _ => panic!("this test cannot run `kubectl {arguments}`"),
        }
    }

    /// Runs the commands in the guide's code blocks with this name.
    fn follow(&mut self, procedure: &str) {
        let steps = session(GUIDE, &format!("console {procedure}"), "$ ");
        assert!(!steps.is_empty(), "{procedure}");
        for (line, _) in steps {
            match line.strip_prefix("kubectl ") {
                Some(arguments) => self.kubectl(arguments),
                None => assert_code(&self.exec(1, line), 0),
            }
        }
    }

    fn wipe(&mut self, pod: usize) {
        self.pods.kill(pod);
        fs::remove_dir_all(self.pods.data_dir(pod)).unwrap();
    }

    fn assert_rejected_without_volume(&mut self, pod: usize) {
        self.wipe(pod);
        wait_until("the cluster answers the pod", || {
            self.start(pod);
            let code = self.pods.node(pod).wait().unwrap().code();
            let log = self.pods.log(pod);
            assert!(matches!(code, Some(REJECTED | TRANSIENT_FAILURE)), "{log}");
            code == Some(REJECTED)
        });
    }

    fn client(&mut self, pod: usize, request: &str) -> String {
        let options = "--addr 0.0.0.0:4000 --tls-ca ca.crt --password-file password";
        self.exec_when_ready(pod, &format!("kvs-client {request} {options}"))
    }

    /// Asserts that each pod returns the value, and that exactly these nodes vote.
    fn assert_serves(&mut self, value: &str, voters: [u64; 3]) {
        for pod in PODS {
            assert_eq!(self.client(pod, "get day").trim(), value);
        }

        let status = self.exec_when_ready(1, "kvs-admin cluster status --json");
        let status: Value = serde_json::from_str(&status).unwrap();
        let members = status["members"].as_array().unwrap().iter();
        let voting = members.filter(|member| member["votes"] == true);
        assert_eq!(
            Vec::from_iter(voting.map(|member| member["node"].clone())),
            voters
        );
    }
}

/// Returns the middle of each line of the manifest that has this start and this end.
fn manifest_lines(start: &str, end: &str) -> impl Iterator<Item = &'static str> {
    let lines = MANIFEST.lines();
    lines.filter_map(move |line| line.trim().strip_prefix(start)?.strip_suffix(end))
}

/// Returns the entries of the manifest's ConfigMap.
fn config_map() -> BTreeMap<String, String> {
    let (_, data) = MANIFEST.split_once("\ndata:\n").unwrap();
    let lines = data.lines().map_while(|line| line.strip_prefix("  "));

    let mut entries: Vec<(String, String)> = Vec::new();
    for line in lines.filter(|line| !line.starts_with('#')) {
        if let Some(block_line) = line.strip_prefix("  ") {
            let (_, content) = entries.last_mut().unwrap();
            content.extend([block_line, "\n"]);
        } else {
            let (name, content) = line.split_once(": ").unwrap();
            entries.push((name.into(), content.trim_matches('|').into()));
        }
    }
    entries.into_iter().collect()
}

#[test]
#[ignore = "slow"]
fn pods_replace_a_lost_volume_and_restore_a_backup() {
    let mut set = StatefulSet::deploy();
    set.client(1, "set day monday");
    set.assert_serves("monday", [1, 2, 3]);
    set.follow("backup");

    set.assert_rejected_without_volume(2);
    set.client(1, "set day tuesday");
    set.follow("replace");
    set.assert_serves("tuesday", [1, 3, 4]);

    set.follow("restore");
    set.assert_serves("monday", [11, 12, 13]);
    set.assert_rejected_without_volume(3);
}
