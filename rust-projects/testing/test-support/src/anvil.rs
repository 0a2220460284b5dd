//! Foundry's local Ethereum node, with accounts whose keystores `cast` has created.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::{env, fs};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::rpc_proxy::{call, is_answering};
use crate::{Process, free_ports, private_file, require_path, root, stdout, until};

const PASSWORD: &str = "password of a test";
/// Balance of a new account in wei: 100 ether.
const BALANCE: u128 = 100 * 10_u128.pow(18);

fn foundry_directory() -> PathBuf {
    root().join("smart-contracts/node_modules/.bin")
}

/// A running node, which is killed when it is dropped. All methods panic if the node or `cast`
/// fails.
#[derive(Debug)]
pub struct Anvil {
    process: Process,
    addr: String,
    home: TempDir,
    /// The address of each keystore.
    accounts: Mutex<BTreeMap<String, String>>,
}

impl Anvil {
    /// Returns true if `npm ci` in `smart-contracts` has installed anvil.
    pub fn is_installed() -> bool {
        foundry_directory().join("anvil").exists()
    }

    /// Starts a node on a free port, with Ethereum's limits and further `options`. Without options,
    /// it mines each transaction at once, and a block is final after 64 more.
    pub fn start(options: &[&str]) -> Self {
        let mut command = Command::new(require_path(foundry_directory().join("anvil")));
        let home = tempfile::tempdir().expect("a temporary directory can be created");
        let port = free_ports(1).start.to_string();

        if !options.contains(&"--hardfork") {
            command.args(["--hardfork", "osaka", "--enable-tx-gas-limit"]);
        }
        command
            .args(["--quiet", "--port", &port])
            .args(options)
            .env_clear()
            .env("HOME", home.path())
            .stdin(Stdio::null());
        let mut anvil = Self {
            process: Process::start(command).expect("anvil can be started"),
            addr: format!("127.0.0.1:{port}"),
            home,
            accounts: Mutex::default(),
        };
        private_file(&anvil.password_file(), PASSWORD);
        anvil.wait_until_it_listens();
        anvil
    }

    fn wait_until_it_listens(&mut self) {
        until("anvil listens", || {
            assert_eq!(self.process.ended(), None, "anvil has ended");
            is_answering(&self.addr).then_some(())
        });
    }

    /// Kills the node, and starts it with a new chain on the same port. All accounts are funded
    /// again.
    pub fn restart(&mut self) {
        let genesis = |anvil: &Self| anvil.rpc("eth_getBlockByNumber", json!(["0x0", false]));
        let old = genesis(self);
        // Chains that start in the same second have the same first block.
        until("the chain is new", || {
            self.process.kill();
            self.process.restart().expect("anvil can be started");
            self.wait_until_it_listens();
            (genesis(self) != old).then_some(())
        });
        let accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        for address in accounts.values() {
            self.set_balance(address, BALANCE);
        }
    }

    /// Returns the node's URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.addr)
    }

    /// Sends a JSON-RPC request, and returns its result.
    pub fn rpc(&self, method: &str, params: Value) -> Value {
        call(&self.addr, method, params)
    }

    /// Mines blocks.
    pub fn mine(&self, blocks: u64) {
        self.rpc("anvil_mine", json!([blocks]));
    }

    /// Replaces the last `depth` blocks by empty ones. The node forgets their transactions.
    pub fn reorg(&self, depth: u64) {
        self.rpc("anvil_reorg", json!([depth, []]));
    }

    /// Returns the balance of an address in wei.
    pub fn balance(&self, address: &str) -> u128 {
        quantity(&self.rpc("eth_getBalance", json!([address, "latest"])))
    }

    /// Sets the balance of an address.
    pub fn set_balance(&self, address: &str, wei: u128) {
        self.rpc("anvil_setBalance", json!([address, format!("{wei:#x}")]));
    }

    /// Returns the number of mined transactions of an address.
    pub fn nonce(&self, address: &str) -> u64 {
        quantity(&self.rpc("eth_getTransactionCount", json!([address, "latest"]))) as u64
    }

    /// Returns the address of an account. The first call creates its keystore, and gives it 100
    /// ether.
    pub fn account(&self, name: &str) -> String {
        let mut accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = accounts.entry(name.to_owned());
        entry.or_insert_with(|| self.create_account(name)).clone()
    }

    fn create_account(&self, name: &str) -> String {
        fs::create_dir_all(self.keystores()).expect("the directory can be written");
        let output = Command::new(foundry_directory().join("cast"))
            .args(["wallet", "new"])
            .arg(self.keystores())
            .arg(name)
            .env_clear()
            .env("HOME", self.home())
            .env("CAST_PASSWORD", PASSWORD)
            .output()
            .expect("cast can be started");
        let text = stdout(&output);
        let address = text.split_whitespace().find(|word| word.starts_with("0x"));
        let address = address.unwrap_or_else(|| panic!("cast failed: {output:?}"));
        self.set_balance(address, BALANCE);
        address.to_owned()
    }

    fn keystores(&self) -> PathBuf {
        self.home().join(".foundry/keystores")
    }

    /// Returns the path of the keystore of an [account](Self::account).
    pub fn keystore(&self, name: &str) -> PathBuf {
        self.account(name);
        self.keystores().join(name)
    }

    /// Returns a temporary directory, which contains the keystores in Foundry's usual place.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// Returns the file with the password of all keystores.
    pub fn password_file(&self) -> PathBuf {
        self.home().join("keystore-password")
    }

    /// Sets the variables with which a command finds the node, the keystores, their password and
    /// `cast`.
    pub fn configure(&self, command: &mut Command) {
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"ETH_") || name == "CHAIN" {
                command.env_remove(name);
            }
        }
        let mut path = foundry_directory().into_os_string();
        path.push(":");
        path.push(env::var_os("PATH").unwrap_or_default());
        command
            .env("PATH", path)
            .env("HOME", self.home())
            .env("ETH_RPC_URL", self.url())
            .env("ETH_PASSWORD", self.password_file());
    }
}

/// Parses a number of JSON-RPC, such as `"0x1f"`.
pub(crate) fn quantity(value: &Value) -> u128 {
    let digits = value.as_str().and_then(|text| text.strip_prefix("0x"));
    let number = digits.and_then(|digits| u128::from_str_radix(digits, 16).ok());
    number.unwrap_or_else(|| panic!("{value} is not a number"))
}
