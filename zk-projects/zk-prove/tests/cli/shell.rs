//! Runs scripts, and the commands in the documentation, in a temporary directory.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use tempfile::TempDir;
use test_support::{Anvil, Fault, RpcProxy, free_ports, root, stderr, stdout, until};

/// Beginnings of lines that are not run: the program is already built, circom and npm may be
/// missing, and the demo has its own test.
const SKIPPED: [&str; 5] = [
    "cargo xtask install",
    "export PATH=",
    "circom ",
    "npm ",
    "zk-prove demo",
];

/// The line that compiles a Noir program, and its replacement, which copies the same program from
/// the samples.
const COMPILE_NOIR: [&str; 2] = [
    "nargo compile",
    r#"samples="$SOURCES/zk-projects/lib/frontends/noir/samples"; cmp "$samples/age.nr" src/main.nr; install -D "$samples/age.json" target/age.json"#,
];

/// The beginning of each script. It stops the script's servers even if a command fails. Its last
/// line leaves only the trace of bash on standard error, and sends all else to standard output.
const PRELUDE: &str = r#"
    trap 'kill $(jobs -p) 2> /dev/null || true; wait' EXIT
    refused() { [[ $("${@:2}" 2>&1; echo "code $?") = *$1*"code 1" ]]; }
    wait_for_port() {
        local -; set +x
        until (: < /dev/tcp/127.0.0.1/$1) 2> /dev/null; do kill -0 $!; sleep 0.1; done
    }
    exec 3>&2; BASH_XTRACEFD=3; exec 2>&1
"#;

/// The heading of the section that [`run_on_node`] runs, and [`run_page`] leaves out.
pub(crate) const ON_A_NODE: &str = "## On an Ethereum node";

/// The heading of the section of `docs/zk/deploy.md` that needs a local node instead of Sepolia.
pub(crate) const OWN_CONTRACT: &str = "## Call the verifier from your own contract";

/// Returns the lines of a text, with `#` for times, gas, hashes and other long numbers.
fn without_varying_numbers(text: &str) -> Vec<String> {
    let mask = |line: &str| {
        let line = line
            .replace(" ms", "…")
            .replace("index ", "…")
            .replace("it as ", "…");
        let words = line.split_whitespace().map(|word| {
            let varies = word.contains('…') || word.matches(char::is_numeric).count() > 4;
            if varies { "#" } else { word }
        });
        Vec::from_iter(words).join(" ")
    };
    text.lines().map(mask).collect()
}

/// Returns the section of a page with this heading, and the rest of the page.
pub(crate) fn split_page(page: &str, heading: &str) -> (String, String) {
    let text = fs::read_to_string(root().join(page)).unwrap();
    let start = text
        .find(&format!("\n{heading}\n"))
        .map(|newline| newline + 1);
    let (before, rest) = text.split_at(start.unwrap_or(text.len()));
    let (section, after) = rest.split_at(rest.find("\n## ").unwrap_or(rest.len()));
    (section.to_owned(), format!("{before}{after}"))
}

/// Returns the commands in the `sh` and `console` blocks, and the output that the blocks show.
fn commands_and_output(markdown: &str) -> (String, String) {
    let mut script = String::new();
    let mut shown = String::new();
    for (language, block) in markdown
        .split("```")
        .filter_map(|part| part.split_once('\n'))
    {
        for line in block.replace("\\\n", "").split_inclusive('\n') {
            match (language, line.strip_prefix("$ ")) {
                ("sh", _) if !SKIPPED.iter().any(|start| line.starts_with(start)) => script += line,
                ("console", Some(command)) => script += command,
                ("console", None) => shown += line,
                _ => {}
            }
        }
    }
    assert!(!script.is_empty(), "the text has no commands");
    let [compile, copy_sample] = COMPILE_NOIR;
    (script.replace(compile, copy_sample), shown)
}

/// Returns the commands in the `sh` and `console` blocks.
pub(crate) fn commands(markdown: &str) -> String {
    let (script, _) = commands_and_output(markdown);
    script
}

/// Returns the port of the server that this line starts in the background.
fn server_port(line: &str) -> Option<u16> {
    let words = Vec::from_iter(line.split_whitespace());
    let is_option = |pair: &&[&str]| ["--listen", "--port"].contains(&pair[0]);
    let address = words.windows(2).find(is_option)?[1];
    let port = address.rsplit(':').next()?.parse().ok()?;
    (words.contains(&"&") && port != 0).then_some(port)
}

/// An empty directory that is also the home directory, with `zk-prove` and Foundry in `PATH`.
pub(crate) struct Shell {
    home: TempDir,
    node_url: Option<String>,
    /// Free ports, which replace the ports from 8000 on.
    ports: Vec<u16>,
}

impl Shell {
    pub(crate) fn new() -> Self {
        Self {
            home: TempDir::new().unwrap(),
            node_url: None,
            ports: Vec::new(),
        }
    }

    /// Returns a shell in whose scripts free ports replace the ports 8000 to 8099.
    pub(crate) fn with_ports() -> Self {
        Self {
            ports: free_ports(100).collect(),
            ..Self::new()
        }
    }

    /// Like [`Self::with_ports`], with the variables and the funded accounts of
    /// `docs/zk/ethereum.md`.
    pub(crate) fn on_node(url: impl Into<String>) -> Self {
        Self::with_accounts(url.into(), |script| script)
    }

    /// Works like [`Self::on_node`], but lets `adapt` change the script that creates the accounts.
    pub(crate) fn with_accounts(url: String, adapt: impl FnOnce(String) -> String) -> Self {
        let shell = Self {
            node_url: Some(url),
            ..Self::with_ports()
        };
        let (accounts, _) = split_page("docs/zk/ethereum.md", "### Create the accounts");
        shell.run(&adapt(commands(&accounts)));
        shell
    }

    pub(crate) fn path(&self) -> &Path {
        self.home.path()
    }

    /// Prepares a program with the directory and the variables of the scripts.
    pub(crate) fn command(&self, program: &str) -> Command {
        let built = Path::new(env!("CARGO_BIN_EXE_zk-prove")).parent().unwrap();
        let foundry = root().join("smart-contracts/node_modules/.bin");
        let inherited = env::var("PATH").unwrap();
        let path = format!("{}:{}:{inherited}", built.display(), foundry.display());
        let directories = ["HOME", "TMPDIR", "XDG_CACHE_HOME", "XDG_STATE_HOME"];
        let mut command = Command::new(program);
        command.current_dir(self.path()).env_clear();
        command.env("PATH", path).env("SOURCES", root());
        command.env("FOUNDRY_SOLC", root().join("smart-contracts/solc.mjs"));
        command.envs(directories.map(|name| (name, self.path())));
        if let Some(url) = &self.node_url {
            command.env("ETH_RPC_URL", url);
            command.env("ETH_PASSWORD", self.path().join(".foundry/demo-password"));
        }
        command
    }

    /// Runs a script whose commands must all succeed, and returns what they printed.
    ///
    /// After a line with `--listen ADDRESS` and `&`, the script waits until the server listens.
    /// `refused TEXT COMMAND` expects the exit code 1 and an error that contains TEXT.
    pub(crate) fn run(&self, script: &str) -> String {
        let mut complete = PRELUDE.to_owned();
        for line in self.with_free_ports(script).replace("\\\n", "").lines() {
            complete.extend([line, "\n"]);
            complete.extend(server_port(line).map(|port| format!("wait_for_port {port}\n")));
        }
        let mut bash = self.command("bash");
        bash.args(["-euxo", "pipefail", "-c", &complete]);
        let output = bash.output().unwrap();
        let printed = stdout(&output);
        let trace = stderr(&output);
        assert!(output.status.success(), "{trace}\n{printed}");
        printed
    }

    /// Runs the commands in `markdown`, followed by the script `more`. They must print the output
    /// that the `console` blocks show.
    pub(crate) fn follow(&self, markdown: &str, more: &str) {
        let (script, shown) = commands_and_output(markdown);
        let printed = self.run(&(script + more));
        let masked = without_varying_numbers(&printed);
        for line in without_varying_numbers(&self.with_free_ports(&shown)) {
            assert!(masked.contains(&line), "`{line}` is not in:\n{printed}");
        }
    }

    /// Runs a command, and kills it while `fault` holds its first transaction.
    pub(crate) fn kill_while_sending(&self, proxy: &RpcProxy, fault: Fault, command: &str) {
        proxy.inject(move |request| {
            (request["method"] == "eth_sendRawTransaction").then(|| fault.clone())
        });
        let script = format!("exec {command} &> /dev/null");
        let mut child = self.command("bash").args(["-c", &script]).spawn().unwrap();
        until("a transaction is held", || proxy.is_holding().then_some(()));
        child.kill().unwrap();
        child.wait().unwrap();
        proxy.inject(|_| None);
    }

    pub(crate) fn with_free_ports(&self, text: &str) -> String {
        let ports = self.ports.iter().zip(8000..);
        ports.fold(text.to_owned(), |text, (free, written)| {
            text.replace(&format!(":{written}"), &format!(":{free}"))
        })
    }
}

/// Follows a page without its section [`ON_A_NODE`], and then runs the script `more`.
pub(crate) fn run_page(page: &str, more: &str) {
    let (_, rest) = split_page(page, ON_A_NODE);
    Shell::new().follow(&rest, more);
}

/// Follows the section [`ON_A_NODE`] of a page on anvil, and then runs the script `more`.
///
/// A third of the page's requests are answered from up to three blocks behind.
pub(crate) fn run_on_node(page: &str, more: &str) {
    let anvil = Anvil::start(&["--block-time", "1", "--slots-in-an-epoch", "1"]);
    let url = anvil.url();
    let lagging = RpcProxy::lagging(&url, test_support::seeds("lagging-node", 1).last().unwrap());
    let mut shell = Shell::on_node(&url);
    shell.node_url = Some(lagging.url());

    let more = format!("export ETH_RPC_URL={url}\n{more}");
    let (section, _) = split_page(page, ON_A_NODE);
    shell.follow(&section, &more);
}

/// Starts anvil with these options, and runs the script in [`Shell::on_node`].
pub(crate) fn run_script_on_node(anvil_options: &[&str], script: &str) {
    let anvil = Anvil::start(anvil_options);
    Shell::on_node(anvil.url()).run(script);
}
