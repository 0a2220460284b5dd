//! `browser`: serves the page that proves with any key. The server gets none of the user's files.

use std::sync::LazyLock;

use ark_std::rand::rngs::OsRng;
use mixer::Withdraw;
use proof::circuit::{constraints, witness};
use proof::files::{wtns, zkey};
use proof::setup::insecure_setup;
use proof::statement::Statement;
use web::{BINARY, BrowserProver, HTML, JAVASCRIPT, ListenArgs, Origin, Request, respond};

use super::CommandStatus;
use crate::error::CliError;

macro_rules! modules {
    ($($name:literal),*) => {
        [$(($name, include_str!(concat!("../../../browser/package/", $name)))),*]
    };
}

/// The files of the package `keyproof-prover`, which the vote and the login serve too.
pub(crate) static PROVER: BrowserProver = BrowserProver {
    wasm: include_bytes!("../../../browser/package/prover.wasm"),
    instance_js: include_str!("../../../browser/package/instance.js"),
    modules: &modules![
        "applications.js",
        "assets.js",
        "circom.js",
        "files.js",
        "groth16.js",
        "index.js",
        "input.js",
        "jobs.js",
        "key.js",
        "native.js",
        "pages.js",
        "pool.js",
        "setup.js",
        "snarkjs.js",
        "worker.js"
    ],
};

const DEFAULT_PORT: u16 = 8003;
const PAGE: &str = include_str!("../../../browser/page/index.html");
const SCRIPT: &str = include_str!("../../../browser/page/page.js");

/// The files of the page's example: a withdrawal from an imaginary mixer.
#[derive(Default)]
struct Example {
    zkey: Vec<u8>,
    wtns: Vec<u8>,
}

static EXAMPLE: LazyLock<Example> =
    LazyLock::new(|| example().expect("the mixer's own example is valid"));

fn example() -> Result<Example, Box<dyn std::error::Error>> {
    let (public, private) = Withdraw::example(&mut OsRng);
    let key = insecure_setup(&constraints::<Withdraw>(&public, &private)?, &mut OsRng)?;

    let mut files = Example::default();
    zkey::write(&key, &mut files.zkey)?;
    wtns::write(&witness::<Withdraw>(&public, &private)?, &mut files.wtns)?;
    Ok(files)
}

/// Serves the page until the process ends.
pub(super) fn serve(listen: &ListenArgs) -> Result<CommandStatus, CliError> {
    let server = listen
        .bind("prover", DEFAULT_PORT)
        .map_err(application::Error::from)?;
    let url = server.url.clone();
    command_line::print_to_stderr(format_args!(
        "The prover is at {url} (listening on {}). Ctrl-C stops the server.",
        server.address
    ));

    let handle = move |request: &Request| match request.uri().path() {
        _ if !Origin(&url).admits(request) => Origin(&url).refusal(request),
        "/" => respond(HTML, PAGE),
        "/page.js" => respond(JAVASCRIPT, SCRIPT),
        "/example/mixer.zkey" => respond(BINARY, EXAMPLE.zkey.as_slice()),
        "/example/withdrawal.wtns" => respond(BINARY, EXAMPLE.wtns.as_slice()),
        path => web::shared_file(path, &PROVER),
    };
    match server.serve(handle).map_err(application::Error::from)? {}
}
