//! The web site of a service.
//!
//! | path | purpose |
//! |---|---|
//! | `/`, `/login` | the login page, or the greeting. The wallet returns to `/login`, with the answer in the fragment |
//! | `/login/start` | leads to the wallet's page, with a request in the fragment |
//! | `/login/request` | returns a request as text, for scripts |
//! | `/login/answer`, `/login/end` | POST: begins and ends a session |
//! | `/check` | for a reverse proxy: 200 with the header `X-Pseudonym`, or 401 |
//!
//! Browsers send fragments to no server, so requests and answers appear in no log.

use alloy_primitives::hex;
use application::{Contract, Error, ProfileReader, Report, Result, now};
use ark_bn254::Fr;
use ark_std::rand::Rng;
use ark_std::rand::rngs::OsRng;
use askama::Template;
use command_line::print_to_stderr;
use gadgets::context::keccak;
use web::header::{COOKIE, HeaderName, SET_COOKIE};
use web::{
    CSS, HTML, JAVASCRIPT, ListenArgs, Method, Origin, Request, Response, StatusCode, TEXT,
    redirect, respond, with_header, with_status,
};

use super::list;
use crate::Credential;
use crate::protocol::{Address, Answer, Policy, long_name, short_name};
use crate::service::{SESSION_LIFETIME, Service, Token};

const DEFAULT_PORT: u16 = 8001;
/// The cookie that ties a request to a browser.
const VISITOR: &str = "visitor";
/// The cookie with the token of a session.
const SESSION: &str = "session";

struct ServiceSite {
    service: Service,
    profile: ProfileReader,
    list: Contract,
    wallet: Address,
}

/// Serves the site until the process ends.
pub(super) fn serve(
    profile: ProfileReader,
    policy: Policy,
    wallet: Address,
    listen: &ListenArgs,
) -> Result<Report> {
    let list = list::contract(&profile)?;
    let verifier = profile.verifier::<Credential>()?;

    let server = listen.bind("service", DEFAULT_PORT)?;
    let address = server.url.parse::<Address>();
    let address = address.map_err(|error| Error::new(format_args!("--url: {error}")))?;
    print_to_stderr(format_args!(
        "The service is at {address} (listening on {}). Ctrl-C stops it, and ends all sessions.",
        server.address
    ));

    let host = address
        .as_str()
        .strip_prefix("https://")
        .and_then(|rest| rest.split(':').next());
    if host.is_some_and(|host| host.ends_with("localhost") || host.starts_with("127.")) {
        print_to_stderr(
            "WARNING: browsers send the cookies of this host name also without TLS, so other users of this machine can steal sessions. Use a name from DNS.",
        );
    }

    let site = ServiceSite {
        service: Service::new(address, policy, verifier, OsRng.r#gen()),
        profile,
        list,
        wallet,
    };
    match server.serve(move |request| site.handle(request))? {}
}

impl ServiceSite {
    fn handle(&self, request: &Request) -> Response {
        // Some proxies send another `Host` header here. That is safe, because a request from
        // another host has no session cookie.
        if request.uri().path() == "/check" {
            return self.check(request);
        }

        let origin = Origin(self.service.address.as_str());
        if !origin.admits(request) {
            return origin.refusal(request);
        }

        match (request.method(), request.uri().path()) {
            (&Method::GET, "/" | "/login") => match self.session(request) {
                Some(pseudonym) => self.greeting(pseudonym),
                None => self.login_page(request, ""),
            },
            (&Method::GET, "/login/start") => self.with_request(request, |code| {
                let wallet = &self.wallet;
                let service = &self.service.address;
                redirect(&format!("{wallet}/#service={service}&request={code}"))
            }),
            (&Method::GET, "/login/request") => {
                self.with_request(request, |code| respond(TEXT, format!("{code}\n")))
            }
            (&Method::POST, "/login/answer") => self.log_in(request).unwrap_or_else(|error| {
                let page = self.login_page(request, &format!("You are not logged in: {error}."));
                with_status(StatusCode::FORBIDDEN, page)
            }),
            (&Method::POST, "/login/end") => {
                if let Some(token) = self.cookie(request, SESSION) {
                    self.service.log_out(&token);
                }
                self.with_cookie(SESSION, &[], redirect("/login"))
            }
            (&Method::GET, "/login/style.css") => respond(CSS, web::STYLE),
            (&Method::GET, "/login/service.js") => respond(JAVASCRIPT, include_str!("service.js")),
            _ => web::not_found(),
        }
    }

    fn check(&self, request: &Request) -> Response {
        let header = HeaderName::from_static("x-pseudonym");
        match self.session(request) {
            Some(pseudonym) => with_header(header, &long_name(pseudonym), respond(TEXT, "")),
            None => with_status(
                StatusCode::UNAUTHORIZED,
                respond(HTML, NotLoggedIn.to_string()),
            ),
        }
    }

    fn log_in(&self, request: &Request) -> Result<Response> {
        let visitor = self.cookie(request, VISITOR);
        let visitor = visitor.ok_or_else(|| Error::new("this browser has not started a login"))?;

        // An answer contains only letters, digits and hyphens, so a form encodes only the blanks
        // around it.
        let body = String::from_utf8_lossy(request.body());
        let text = body.strip_prefix("answer=").unwrap_or(&body);
        let answer: Answer = text.replace('+', " ").replace("%0D%0A", " ").parse()?;

        let session: Token = OsRng.r#gen();
        let is_valid_root = |root| {
            let chain = self.profile.newest();
            let valid = chain.and_then(|chain| list::is_valid_root(&chain, self.list, root, now()));
            valid.unwrap_or_else(|error| {
                print_to_stderr(format_args!(
                    "A login was refused, because the chain cannot be read: {error}"
                ));
                false
            })
        };
        self.service
            .log_in((&visitor, &session), &answer, is_valid_root, now())?;

        let response = self.with_cookie(SESSION, &session, redirect("/"));
        // A visitor cookie that stayed would link the next user of this browser to this one.
        Ok(self.with_cookie(VISITOR, &[], response))
    }

    fn greeting(&self, pseudonym: Fr) -> Response {
        let policy = self.service.policy;
        respond(HTML, Greeting { policy, pseudonym }.to_string())
    }

    fn login_page(&self, request: &Request, problem: &str) -> Response {
        self.with_request(request, |code| {
            let page = LoginPage {
                service: &self.service,
                request: code,
                problem,
            };
            respond(HTML, page.to_string())
        })
    }

    /// Creates a login request for the browser, and sets its cookie. `response` gets the request as
    /// text.
    fn with_request(&self, request: &Request, response: impl FnOnce(&str) -> Response) -> Response {
        let visitor = self
            .cookie(request, VISITOR)
            .unwrap_or_else(|| OsRng.r#gen());
        let code = self.service.request(&visitor, now()).to_string();
        self.with_cookie(VISITOR, &visitor, response(&code))
    }

    /// Returns the pseudonym of the browser's session, if it has one.
    fn session(&self, request: &Request) -> Option<Fr> {
        self.service
            .pseudonym(&self.cookie(request, SESSION)?, now())
    }

    fn is_encrypted(&self) -> bool {
        self.service.address.as_str().starts_with("https:")
    }

    /// Returns a name that differs between the services of one host. With the prefix `__Host-`,
    /// other hosts cannot set the cookie.
    fn cookie_name(&self, kind: &str) -> String {
        let prefix = if self.is_encrypted() { "__Host-" } else { "" };
        let service = keccak(self.service.address.as_str().as_bytes());
        format!("{prefix}login-{kind}-{}", hex::encode(&service[..4]))
    }

    fn cookie(&self, request: &Request, kind: &str) -> Option<Token> {
        let start = self.cookie_name(kind) + "=";
        let lines = request.headers().get_all(COOKIE).into_iter();
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let value =
            cookies.find_map(|cookie| cookie.trim_ascii().strip_prefix(start.as_bytes()))?;
        hex::decode_to_array(value).ok()
    }

    /// Sets a cookie. An empty value removes it.
    fn with_cookie(&self, kind: &str, value: &[u8], response: Response) -> Response {
        let seconds = if value.is_empty() {
            0
        } else {
            SESSION_LIFETIME
        };
        let secure = if self.is_encrypted() { "; Secure" } else { "" };

        let name = self.cookie_name(kind);
        let value = hex::encode(value);
        let cookie =
            format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}");
        with_header(SET_COOKIE, &cookie, response)
    }
}

#[derive(Template)]
#[template(path = "login.html")]
struct LoginPage<'a> {
    service: &'a Service,
    request: &'a str,
    problem: &'a str,
}

#[derive(Template)]
#[template(path = "greeting.html")]
struct Greeting {
    policy: Policy,
    pseudonym: Fr,
}

#[derive(Template)]
#[template(path = "service.html")]
struct NotLoggedIn;
