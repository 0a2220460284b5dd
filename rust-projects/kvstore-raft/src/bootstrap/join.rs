//! Makes a node a member of a cluster: the node creates a new cluster, joins an existing one, or
//! belongs to one already.

use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

use command_line::secrets;
use command_line::secrets::SecretError;
use proto::admin as pb;
use replica::Member;
use storage::file::{FileSystem, RealFs};

use super::error::BootstrapError;
use super::initial_members::Bootstrap;
use crate::auth::authentication::Authenticator;
use crate::auth::tls::Credentials;
use crate::auth::token::{Token, TokenError};
use crate::config::Config;
use crate::data_dir::DataDirError;
use crate::data_dir::identity::Identity;
use crate::data_dir::marker::Marker;
use crate::data_dir::open::{new_token, store_token, token_file};
use crate::transport::addresses::{advertised_peer_addr, advertised_tikv_addr};
use crate::transport::admin_client::{AdminError, Operator};
use crate::transport::peer_protocol::{number, read_number};

/// Maximum time to wait for a leader that accepts this node.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time by which the option `--join` delays the restart of a member.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Name of the file with the default token, in the user's home directory.
const USER_TOKEN_FILE: &str = ".keyproof-token";

/// Creates a new cluster with the other initial members, joins an existing one, or finds the
/// cluster in the data directory. Stores the identity and returns it with the cluster's token.
///
/// # Errors
/// The cluster refuses the node; the token is missing or cannot be used; I/O errors.
pub(crate) async fn bootstrap_or_join(
    config: &Config,
    identity: Identity,
    authenticator: &Authenticator,
) -> Result<(Identity, Token), BootstrapError> {
    let given = authenticator.token().cloned();
    let credentials = &authenticator.credentials;
    let is_new = identity.cluster.is_none();

    if Marker::Conflict.read(&config.data_dir)?.is_some() {
        return Err(conflict(&config.data_dir));
    }
    if given.as_ref().is_some_and(Token::is_short) && config.join.is_none() {
        return Err(BootstrapError::ShortToken);
    }

    let (identity, token) = match (is_new, &config.join) {
        (false, _) => {
            let token = match given {
                Some(token) => token,
                None if is_freshly_restored(&config.data_dir)? => new_token()?,
                None => Token::read(&token_file(&config.data_dir))?,
            };
            check_join_option(config, &identity, &token, credentials).await?;
            check_stored_token(&config.data_dir, authenticator)?;
            (identity, token)
        }
        (true, Some(addr)) => {
            let token = given.ok_or(BootstrapError::TokenNeeded)?;
            let identity = join(config, identity, &token, addr, credentials).await?;
            (identity, token)
        }
        // This is more likely a member that has lost its directory. As a new cluster, it would
        // serve an empty store on its old address.
        (true, None) if config.peers().is_empty() && config.id != 1 => {
            return Err(BootstrapError::NoData {
                dir: config.data_dir.clone(),
                id: config.id,
            });
        }
        (true, None) => {
            let token = match given {
                Some(token) => token,
                None => set_default_token(config, authenticator)?,
            };
            let founding = Bootstrap {
                identity,
                peers: config.peers(),
                authenticator: authenticator.clone(),
            };
            let mut identity = founding.found().await?;
            identity.addresses = config.peers();
            (identity, token)
        }
    };

    store_token(&config.data_dir, &token)?;
    if is_new {
        identity.write(&config.data_dir)?;
        tracing::info!(cluster = identity.cluster_text(), "joined the cluster");
    }
    Ok((identity, token))
}

/// Records in the data directory `dir` that another cluster expects this node, so that an automatic
/// restart fails too. Returns the error that stops the node.
pub(crate) fn record_conflict(dir: &Path) -> BootstrapError {
    Marker::Conflict.write(dir, "");
    conflict(dir)
}

fn conflict(dir: &Path) -> BootstrapError {
    BootstrapError::Conflict(dir.join(Marker::Conflict.name()))
}

/// Returns true if `dir` was restored from a backup, and its node has never run.
fn is_freshly_restored(dir: &Path) -> Result<bool, DataDirError> {
    Ok(!RealFs.exists(&token_file(dir))? && !RealFs.exists(&dir.join("BOOT"))?)
}

/// Checks that the stored token is the current or the previous token of the options. A missing or
/// damaged file may be replaced.
fn check_stored_token(dir: &Path, authenticator: &Authenticator) -> Result<(), BootstrapError> {
    let file = token_file(dir);
    match Token::read(&file) {
        Ok(stored) if authenticator.refuses(&stored) => Err(BootstrapError::OtherToken(file)),
        Err(TokenError::File(SecretError::Read { path, source }))
            if source.kind() != ErrorKind::NotFound =>
        {
            Err(TokenError::from(SecretError::Read { path, source }).into())
        }
        _ => Ok(()),
    }
}

/// Chooses, sets and returns the token of a new cluster whose initial members have no
/// `--token-file`.
fn set_default_token(
    config: &Config,
    authenticator: &Authenticator,
) -> Result<Token, BootstrapError> {
    // With certificates, the nodes may run on several machines, which have no common home
    // directory.
    if authenticator.credentials.has_certificates() {
        return Err(BootstrapError::NewTokenNeeded);
    }

    let home = std::env::home_dir();
    let (token, previous) = if config.peers().is_empty() {
        // Accept the user's token too, so that a cluster in which this node has lost its directory
        // can report the conflict.
        let user_token = home.and_then(|home| Token::read(&home.join(USER_TOKEN_FILE)).ok());
        (new_token()?, user_token)
    } else {
        let home = home.ok_or(BootstrapError::NewTokenNeeded)?;
        (user_token(&home)?, None)
    };

    authenticator.set_token(token.clone(), previous);
    Ok(token)
}

/// Returns the token that all nodes of a user share by default. Creates it in the user's directory
/// `home` if it is missing.
fn user_token(home: &Path) -> Result<Token, BootstrapError> {
    let path = home.join(USER_TOKEN_FILE);
    if !path.exists() {
        let temporary = path.with_extension(std::process::id().to_string());
        let text = format!("{}\n", new_token()?.as_str());
        secrets::write_new(&temporary, text.as_bytes())
            .map_err(|_| BootstrapError::NewTokenNeeded)?;

        // A link never replaces a file. So if several nodes start together, all read the token of
        // the first one.
        let _ = std::fs::hard_link(&temporary, &path);
        let _ = std::fs::remove_file(&temporary);
    }
    Ok(Token::read(&path)?)
}

/// Checks that `--join` names the cluster to which the data directory already belongs. If the node
/// at that address does not answer, only the token is compared: a member must be able to restart
/// with its first command line while other nodes are down.
async fn check_join_option(
    config: &Config,
    identity: &Identity,
    token: &Token,
    credentials: &Credentials,
) -> Result<(), BootstrapError> {
    let Some(addr) = config.join.clone() else {
        return Ok(());
    };

    let dir = config.data_dir.clone();
    let operator = Operator::new(addr.clone(), Some(token.clone()), credentials.clone());
    let is_same = match tokio::time::timeout(CHECK_TIMEOUT, operator.status()).await {
        Ok(Ok(status)) => read_number(&status.cluster).ok() == identity.cluster,
        _ => Token::read(&token_file(&dir))
            .ok()
            .is_none_or(|stored| stored.matches(token.as_str())),
    };
    if !is_same {
        return Err(BootstrapError::OtherCluster { dir, addr });
    }

    tracing::info!(
        cluster = identity.cluster_text(),
        "--join has no effect, because this node already belongs to a cluster"
    );
    Ok(())
}

/// Returns the description of this node that every member of the cluster stores.
pub(crate) fn member(config: &Config, identity: &Identity) -> Member {
    Member {
        peer_addr: advertised_peer_addr(config),
        tikv_addr: advertised_tikv_addr(config),
        client_addr: config.advertise_addr.clone().unwrap_or_default(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        format: replica::MESSAGE_FORMAT,
        incarnation: identity.incarnation,
    }
}

/// Asks the cluster to add this node as a learner.
async fn join(
    config: &Config,
    identity: Identity,
    token: &Token,
    addr: &str,
    credentials: &Credentials,
) -> Result<Identity, BootstrapError> {
    let member = member(config, &identity);
    let add = pb::command_request::AdminCommand::Add(pb::Add {
        name: identity.name.clone(),
        node: identity.node,
        peer_addr: member.peer_addr,
        client_addr: member.client_addr,
        version: member.version,
        format: member.format.into(),
        incarnation: number(member.incarnation),
    });

    let began = Instant::now();
    let reply = loop {
        let mut operator = Operator::new(addr.to_owned(), Some(token.clone()), credentials.clone());
        match operator.execute(add.clone()).await {
            Ok(reply) => break reply,
            Err(AdminError::Unreachable { .. } | AdminError::NotNow(_))
                if began.elapsed() < JOIN_TIMEOUT => {}
            Err(error) => return Err(BootstrapError::Join(error)),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    };

    let cluster =
        read_number(&reply.cluster).map_err(|error| BootstrapError::Refused(error.to_string()))?;
    let addresses = reply
        .addresses
        .into_iter()
        .filter(|address| {
            address.node != identity.node && credentials.check_address(&address.peer_addr).is_ok()
        })
        .map(|address| (address.node, address.peer_addr));
    Ok(Identity {
        addresses: addresses.collect(),
        cluster: Some(cluster),
        ..identity
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn conflict_is_recorded_if_no_file_can_be_created() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("LOCK"), "").unwrap();
        // This directory has the name of the temporary file.
        fs::create_dir(dir.path().join("CONFLICT.tmp")).unwrap();
        record_conflict(dir.path());
        assert!(dir.path().join("CONFLICT").exists());
    }

    #[test]
    fn token_file_that_cannot_be_read_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let authenticator = Authenticator::default();
        authenticator.set_token(Token::of(1), None);
        check_stored_token(dir.path(), &authenticator).unwrap();
        std::os::unix::fs::symlink("TOKEN", token_file(dir.path())).unwrap();
        check_stored_token(dir.path(), &authenticator).unwrap_err();
    }
}
