//! A local chain for the lessons on contracts: Foundry's anvil, reached through JSON-RPC.
//!
//! Arguments are written as for `cast`, so that each step is also a line of a script that repeats
//! it. All types must have a fixed size, except for `bytes` as the last of several arguments.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ark_ff::{BigInt, BigInteger};
use serde_json::{Value, json};

use crate::{Process, StageResult, Status, Stop, Trial, quote, tools};

/// Accounts with ether, for which anvil signs. The first one deploys all contracts.
pub(crate) const ACCOUNTS: [&str; 3] = [
    "0xf39fd6e51aad88f6f4ce6ab8827279cfffb92266",
    "0x70997970c51812dc3a010c7d01b50e0d17dc79c8",
    "0x3c44cdddb6a900fa2b585dd299e03d12fa4293bc",
];

const GAS_LIMIT: u64 = 10_000_000;
/// The time for the start of anvil, and for one answer.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// A `uint256`.
pub(crate) type Word = BigInt<4>;

/// A call of a function of a contract.
pub(crate) struct Call<'a> {
    pub from: &'a str,
    pub to: &'a str,
    /// The name and the types, such as `pay(address,uint256[2])`.
    pub function: &'a str,
    /// The values, with a space between two of them, such as `0x12…ef [1,2]`.
    pub arguments: &'a str,
    /// The payment in wei.
    pub value: u64,
}

impl<'a> Call<'a> {
    /// Returns a call from the first account, without a payment.
    pub(crate) fn new(to: &'a str, function: &'a str, arguments: &'a str) -> Self {
        Self {
            from: ACCOUNTS[0],
            to,
            function,
            arguments,
            value: 0,
        }
    }

    /// Returns the arguments as hexadecimal digits. The length of `bytes` must be whole words.
    fn encode_arguments(&self) -> String {
        match self.arguments.rsplit_once(" 0x") {
            Some((others, digits)) if self.function.ends_with(",bytes)") => {
                // The position of the length takes the place of the bytes, which follow the length.
                let position = encode(others).len() / 2 + 32;
                let length = digits.len() / 2;
                encode(&format!("{others} {position} {length}")) + digits
            }
            _ => encode(self.arguments),
        }
    }

    /// Returns the arguments for `cast send` or `cast call`.
    fn for_cast(&self) -> String {
        let Self {
            from, to, value, ..
        } = self;
        let function = quote(self.function);
        let arguments = Vec::from_iter(self.arguments.split_whitespace().map(quote)).join(" ");
        format!("--gas-limit {GAS_LIMIT} --from {from} --value {value} {to} {function} {arguments}")
    }
}

/// The receipt of a transaction, or the reason why it reverted.
pub(crate) type Outcome = Result<Value, String>;

/// A running chain. Dropping it ends anvil.
pub(crate) struct Chain {
    _anvil: Process,
    address: String,
    project: PathBuf,
    directory: PathBuf,
    /// The commands that repeat all steps so far.
    steps: Vec<String>,
}

impl Chain {
    /// Starts an empty chain for the contracts of `project`, a directory of the portfolio.
    pub(crate) fn start(trial: &Trial, project: &Path) -> StageResult<Self> {
        let local = Some(project.with_file_name("node_modules/.bin/anvil"));
        let local = local.filter(|path| path.is_file());
        let program = local.or_else(|| tools::find("anvil"));
        let program = program.ok_or_else(|| Stop::NotInstalled(tools::missing("anvil")))?;

        let log = trial.directory.join("anvil.log");
        let mut command = trial.program.with_environment(Command::new(program));
        command.args(["--host", "127.0.0.1", "--port", "0"]);
        command.stdin(Stdio::null()).stdout(File::create(&log)?);
        let mut anvil = Process::start(&mut command)?;

        let chain = Self {
            address: wait_for_address(&mut anvil, &log)?,
            _anvil: anvil,
            project: project.to_owned(),
            directory: trial.directory.clone(),
            steps: vec![format!("cast rpc anvil_setCoinbase {}", ACCOUNTS[0])],
        };

        // By default, the address 0 earns the fees for gas. A stage may check its balance.
        chain.ask("anvil_setCoinbase", &json!([ACCOUNTS[0]]))?;
        Ok(chain)
    }

    /// Deploys `target/NAME.bin` of the project. Returns the address, or why it reverted.
    pub(crate) fn deploy(
        &mut self,
        name: &str,
        arguments: &str,
    ) -> StageResult<Result<String, String>> {
        let path = self.project.join(format!("target/{name}.bin"));
        let code = fs::read_to_string(&path).map_err(|error| {
            let path = path.display();
            Stop::CannotTest(format!(
                "cannot read {path}: {error}; keep the starter's contract `{name}`"
            ))
        })?;

        let arguments = encode(arguments);
        let file = quote(&path.to_string_lossy());
        self.steps.push(format!("deploy {file} {arguments}"));

        let outcome = self.transact(&json!({
            "from": ACCOUNTS[0],
            "gas": format!("{GAS_LIMIT:#x}"),
            "data": format!("0x{code}{arguments}"),
        }))?;
        Ok(outcome.map(|receipt| text(&receipt["contractAddress"]).to_owned()))
    }

    /// Sends a transaction, and waits for its block.
    pub(crate) fn send(&mut self, call: &Call<'_>) -> StageResult<Outcome> {
        self.steps
            .push(format!("cast send --unlocked {}", call.for_cast()));
        self.transact(&self.transaction(call)?)
    }

    /// Calls a function that returns one number. Returns the number, or why there is none.
    pub(crate) fn view(&mut self, call: &Call<'_>) -> StageResult<Result<Word, String>> {
        self.steps
            .push(format!("cast call {} | cast to-dec", call.for_cast()));
        let answer = self.request("eth_call", &json!([self.transaction(call)?]))?;
        Ok(answer.and_then(|data| word(text(&data)).ok_or_else(|| format!("the data {data}"))))
    }

    /// Returns the balance of `address` in wei.
    pub(crate) fn balance(&mut self, address: &str) -> StageResult<Word> {
        self.steps.push(format!("cast balance {address}"));
        let balance = self.ask("eth_getBalance", &json!([address, "latest"]))?;
        Ok(word(text(&balance)).unwrap_or_default())
    }

    /// Changes `block.chainid`, as a fork of the chain does.
    pub(crate) fn set_id(&mut self, id: u64) -> StageResult<()> {
        self.steps.push(format!("cast rpc anvil_setChainId {id}"));
        self.ask("anvil_setChainId", &json!([id])).map(drop)
    }

    /// Returns the Keccak-256 hash of hexadecimal `digits`, with `0x` in front.
    pub(crate) fn keccak(&self, digits: &str) -> StageResult<String> {
        let hash = self.ask("web3_sha3", &json!([format!("0x{digits}")]))?;
        Ok(text(&hash).to_owned())
    }

    /// Returns a command that repeats all steps on a new chain, and prints the last result.
    pub(crate) fn replay(&self) -> io::Result<String> {
        let common = self.project.with_file_name("scripts/common.sh");
        let common = quote(&common.to_string_lossy());
        let steps = self.steps.join(" &>>replay.log\n");
        let script =
            format!("source {common}\nstart_anvil\n\n# Some steps must revert.\nset +e\n{steps}\n");

        fs::write(self.directory.join("replay.sh"), script)?;
        Ok("bash replay.sh".into())
    }

    fn transaction(&self, call: &Call<'_>) -> StageResult<Value> {
        // The first four bytes of this hash select the function.
        let hash = self.keccak(&hex::encode(call.function))?;
        Ok(json!({
            "from": call.from,
            "to": call.to,
            "gas": format!("{GAS_LIMIT:#x}"),
            "value": format!("{:#x}", call.value),
            "data": format!("{hash:.10}{}", call.encode_arguments()),
        }))
    }

    fn transact(&self, transaction: &Value) -> StageResult<Outcome> {
        let receipt = self.ask("eth_sendTransactionSync", &json!([transaction]))?;
        if receipt["status"] == "0x1" {
            return Ok(Ok(receipt));
        }

        // A receipt has no reason. The contracts are unchanged, so a call fails in the same way.
        let reason = self.request("eth_call", &json!([transaction]))?.err();
        Ok(Err(reason.unwrap_or_else(|| "execution reverted".into())))
    }

    /// Like [`Self::request`], for a method whose success does not depend on a contract.
    fn ask(&self, method: &str, parameters: &Value) -> StageResult<Value> {
        let answer = self.request(method, parameters)?;
        answer.map_err(|error| {
            Stop::CannotTest(format!(
                "anvil refuses {method}: {error}; use the version in package.json"
            ))
        })
    }

    /// Returns the result of a method of JSON-RPC, or the message of its error.
    fn request(&self, method: &str, parameters: &Value) -> io::Result<Result<Value, String>> {
        let body = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters});
        let body = body.to_string();
        let request = format!(
            "POST / HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );

        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(TIME_LIMIT))?;
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;

        let (_, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        let mut answer: Value = serde_json::from_str(body)?;
        Ok(match answer["error"]["message"].as_str() {
            Some(message) => Err(message.to_owned()),
            None => Ok(answer["result"].take()),
        })
    }
}

/// Does the same as `abi.encode`: returns 64 hexadecimal digits for each number in `arguments`.
pub(crate) fn encode(arguments: &str) -> String {
    let parts = arguments.split([' ', ',', '[', ']', '(', ')']);
    let numbers = parts.filter(|part| !part.is_empty());
    let words = numbers.map(|number| word(number).expect("stages pass only numbers"));
    words.map(|word| hex::encode(word.to_bytes_be())).collect()
}

/// Reads a decimal number, or a hexadecimal one that begins with `0x`.
pub(crate) fn word(number: &str) -> Option<Word> {
    let Some(digits) = number.strip_prefix("0x") else {
        return number.parse().ok();
    };

    let bytes = hex::decode(format!("{digits:0>64}")).ok()?;
    let mut limbs = <[[u8; 8]; 4]>::try_from(bytes.as_chunks().0).ok()?;
    limbs.reverse();
    Some(BigInt(limbs.map(u64::from_be_bytes)))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Waits until anvil has written its address to `log`.
fn wait_for_address(anvil: &mut Process, log: &Path) -> StageResult<String> {
    let deadline = Instant::now() + TIME_LIMIT;
    while Instant::now() < deadline
        && let Status::TimedOut(_) = anvil.wait(Duration::from_millis(20))?
    {
        if let Some((_, rest)) =
            String::from_utf8_lossy(&fs::read(log)?).split_once("Listening on ")
            && let Some((address, _)) = rest.split_once('\n')
        {
            return Ok(address.to_owned());
        }
    }
    Err(Stop::CannotTest(
        "anvil did not start; run `npx anvil` to see why".into(),
    ))
}
