//! `browser`: serves the page that proves with any key. The server gets none of the user's files.

use web::{HTML, JAVASCRIPT, ListenArgs, Origin, Request, respond};

use super::Outcome;
use crate::error::CliError;

const PAGE: &str = include_str!("../../../lib/runtime/browser/page/index.html");
const SCRIPT: &str = include_str!("../../../lib/runtime/browser/page/page.js");

/// Serves the page until the process ends.
pub(super) fn serve(listen: &ListenArgs) -> Result<Outcome, CliError> {
    let server = listen
        .bind("prover", 8003)
        .map_err(application::Error::from)?;
    let url = server.url.clone();
    command_line::print_to_stderr(format_args!(
        "The prover is at {url} (listening on {}). Ctrl-C stops the server.",
        server.address
    ));
    let handle = move |request: &Request| match request.uri().path() {
        _ if !Origin(&url).admits(request) => Origin(&url).refusal(),
        "/" => respond(HTML, PAGE),
        "/page.js" => respond(JAVASCRIPT, SCRIPT),
        path => web::shared_file(path),
    };
    match server.serve(handle).map_err(application::Error::from)? {}
}
