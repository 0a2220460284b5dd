//! `relay`: attaches to deployments, and pays the gas of their users' anonymous calls.

use std::path::{Path, PathBuf};

use application::{Amount, AttachArgs, Error, Profile, ProfileArgs, Report, Result, json, notice};
use merkle_proof::cli as merkle;
use relayer::{Offer, Relayer};
use token_transfer::cli as token;
use web::{ListenArgs, Origin, Request};

use super::CommandStatus;
use crate::error::CliError;
use crate::output::Output;

const DEFAULT_PORT: u16 = 8004;

pub(crate) const EXAMPLES: &str = r"Examples, on the node in ETH_RPC_URL:
  zk-prove relay mixer-deployment --dir rex --account rex
  zk-prove relay merkle-deployment vote-deployment --budget 0.5ether \
    --dir rex --account rex

Users pass the printed URL as --relayer.";

#[derive(Debug, clap::Args)]
pub(crate) struct Relay {
    /// Public folders of a mixer, a token, a group (merkle) or votes
    #[arg(required = true, value_name = "FOLDER")]
    folders: Vec<PathBuf>,
    /// Maximum spending on gas that is not reimbursed by fees in ether, including earlier runs for
    /// these deployments
    #[arg(long, value_name = "ETHER", default_value = "0.1")]
    budget: Amount,
    /// Fee for a withdrawal from the mixer. Default: about 1.5 times the current cost of its gas
    #[arg(long, value_name = "ETHER", value_parser = Amount::parse_or_zero)]
    fee: Option<Amount>,
    /// Fee for a transfer of the token
    #[arg(long, value_name = "TOKENS", default_value = "0")]
    token_fee: token::Tokens,
    /// Accept development keys, whose creator can forge proofs. Not needed on chain 31337
    #[arg(long)]
    allow_insecure_keys: bool,
    #[command(flatten)]
    listen: ListenArgs,
    #[command(flatten)]
    profile: ProfileArgs,
}

impl Relay {
    /// Serves until the process ends.
    pub(super) fn run(&self, output: Output) -> std::result::Result<CommandStatus, CliError> {
        // Serve only after `run` has returned, because it keeps the directory locked.
        let mut started = None;
        let report = self.profile.run(|profile| {
            let offers = self
                .folders
                .iter()
                .map(|folder| self.offer(profile, folder));
            let offers = offers.collect::<Result<_>>()?;
            let relayer = Relayer::start(profile, offers, self.budget)?;

            let site = self.listen.bind("relayer", DEFAULT_PORT)?;
            let report = Self::report(profile, &relayer, &site.api_url());
            started = Some((relayer, site));
            report
        })?;
        output.finish(report)?;

        let (relayer, site) = started.expect("the relayer has started");
        let url = site.url.clone();
        let handle = move |request: &Request| {
            if Origin(&url).admits_api(request) {
                relayer.answer(request).unwrap_or_else(web::not_found)
            } else {
                Origin(&url).refusal(request)
            }
        };
        match site.serve(handle).map_err(Error::from)? {}
    }

    fn offer(&self, profile: &mut Profile, path: &Path) -> Result<Offer> {
        let folder = &AttachArgs {
            folder: path.to_owned(),
            allow_insecure_keys: self.allow_insecure_keys,
        };
        let (application, name) = folder.names()?;

        match application.as_str() {
            "mixer" => {
                notice(&*profile.attach::<mixer::cli::Parameters>(folder)?.text);
                mixer::cli::offer(profile, self.fee)
            }
            "token" => {
                notice(&*profile.attach::<token::Parameters>(folder)?.text);
                token::offer(profile, &self.token_fee)
            }
            "merkle" => {
                notice(&*profile.attach::<merkle::Parameters>(folder)?.text);
                merkle::offer(profile)
            }
            "vote" => {
                notice(&*profile.attach::<vote::cli::Parameters>(folder)?.text);
                vote::cli::offer(profile, &name)
            }
            _ => Err(Error::file(path)(
                "a relayer serves only deployments of mixer, token, merkle and vote",
            )),
        }
    }

    fn report(profile: &Profile, relayer: &Relayer, url: &str) -> Result<Report> {
        let account = profile.sender()?;
        if !profile.is_built_in() && profile.latest()?.balance(account)?.is_zero() {
            return Err(Error::new(format_args!(
                "too little ether: {account} cannot pay any gas: add ether to the account"
            )));
        }

        let left = relayer.remaining_budget()?;
        let text = format!(
            "The relayer is at {url}, and pays from {account}. Ctrl-C stops it.\n\
             Remaining budget: {left} ether."
        );
        Ok(Report::from_parts(
            text,
            &json!({ "url": url, "account": account, "remaining_budget": left }),
        ))
    }
}
