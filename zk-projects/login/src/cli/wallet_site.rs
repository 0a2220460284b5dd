//! The web site of the wallet. The server has only public data: the browser reads the wallet's
//! file, and creates the proof.

use std::sync::{Mutex, PoisonError};

use application::{ProfileReader, Error, Report, Result};
use askama::Template;
use command_line::print_to_stderr;
use gadgets::encoding::number_bytes;
use web::header::CACHE_CONTROL;
use web::{
    BINARY, HTML, JAVASCRIPT, ListenArgs, Origin, Request, Response, StatusCode, TEXT, respond,
    with_header, with_status,
};

use super::list;
use crate::Credential;
use crate::protocol::Address;

#[derive(Template)]
#[template(path = "wallet.html")]
struct WalletPage {
    /// SHA-256 of the proving key.
    digest: String,
}

/// Serves the site until the process ends.
pub(super) fn serve(profile: ProfileReader, listen: &ListenArgs) -> Result<Report> {
    list::address(&profile.chain()?)?;
    let (key, digest) = profile.zkey::<Credential>()?;
    // The name of the key's file contains its digest, so browsers may keep it for ever.
    let key = with_header(
        CACHE_CONTROL,
        "max-age=31536000, immutable",
        respond(BINARY, key),
    );
    let key_path = format!("/{digest}.zkey");
    let page = WalletPage { digest }.to_string();

    let server = listen.bind("wallet", 8002)?;
    let address = server.url.parse::<Address>();
    let address = address.map_err(|error| Error::new(format_args!("--url: {error}")))?;
    print_to_stderr(format_args!(
        "The wallet is at {address} (listening on {}). Begin the login at a service. Ctrl-C stops the wallet.",
        server.address
    ));
    let cache = Mutex::default();
    let handle = move |request: &Request| {
        let origin = Origin(address.as_str());
        match request.uri().path() {
            _ if !origin.admits(request) => origin.refusal(request),
            "/" => respond(HTML, page.clone()),
            "/wallet.js" => respond(JAVASCRIPT, include_str!("wallet.js")),
            "/list" => current_list(&profile, &cache),
            path if path == key_path => key.clone(),
            path => web::shared_file(path),
        }
    };
    match server.serve(handle)? {}
}

/// Returns the root from the chain, followed by the whole list. A request for one path would show
/// the server who logs in. All responses for the same root share the memory in `cache`.
fn current_list(profile: &ProfileReader, cache: &Mutex<Response>) -> Response {
    let mut cached = cache.lock().unwrap_or_else(PoisonError::into_inner);
    let mut refresh = || -> Result<()> {
        if !cached
            .body()
            .starts_with(&number_bytes(profile.with_chain(list::root)?))
        {
            let (list, root) = list::read(profile)?;
            *cached = respond(BINARY, [&number_bytes(root)[..], &list].concat());
        }
        Ok(())
    };
    match refresh() {
        Ok(()) => cached.clone(),
        Err(error) => {
            print_to_stderr(error);
            let response = respond(TEXT, "the issuer's list cannot be read");
            with_status(StatusCode::SERVICE_UNAVAILABLE, response)
        }
    }
}
