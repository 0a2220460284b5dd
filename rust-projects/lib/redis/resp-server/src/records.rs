//! Reads and writes the records in the data that decide about a request: the users, the replicated
//! settings, and the marker of an unfinished copy.

use std::sync::Arc;

use bytes::Bytes;
use commands::acl::{self, User};
use commands::{Database, restrictions, stored_settings};
use executor::Request;
use resp::Reply;

use crate::backend::submit_one;
use crate::settings::Setting;
use crate::state::Session;
use crate::unfinished_copy::{MARKER_KEY, REASON, marks_whole_store};
use crate::{Backend, Client, Clients, Settings};

/// The server's own access to the data.
pub(crate) struct Records<'a, B> {
    backend: &'a mut B,
    allows_stale_reads: bool,
}

impl<'a, B: Backend> Records<'a, B> {
    /// Returns an access whose reads see all acknowledged writes.
    pub(crate) fn latest(backend: &'a mut B) -> Self {
        Self {
            backend,
            allows_stale_reads: false,
        }
    }

    /// Returns an access that reads this server's copy of the data. The copy contains all changes
    /// whose messages the server has handled.
    pub(crate) fn local(backend: &'a mut B) -> Self {
        Self {
            backend,
            allows_stale_reads: true,
        }
    }

    /// Executes one command as the default user, and returns its reply.
    pub(crate) async fn run(&mut self, args: Vec<Bytes>) -> Reply {
        let mut request =
            Request::command(Database::default(), args).expect("internal commands are valid");
        if self.allows_stale_reads {
            request.allow_stale_reads();
        }
        submit_one(self.backend, request).await
    }
}

impl Client {
    /// Returns true if, by this server's state, an unfinished copy stops the request `args`.
    #[inline]
    pub(crate) fn meets_copy(&self, session: &Session, args: &[Bytes]) -> bool {
        !session.is_copying && self.clients.copy_gate().stops(args)
    }

    /// Prepares a request for which [`Session::needs_records`] or [`Self::meets_copy`] is true. If
    /// the backend fails, the session will refuse the request.
    pub(crate) async fn exchange_records(
        &self,
        session: &mut Session,
        args: &[Bytes],
        backend: &mut impl Backend,
    ) {
        let records = &mut Records::latest(backend);
        if let Some(name) = session.user_to_load(args) {
            match load_user(name, records).await {
                Ok(user) => session.set_loaded_user(args, user),
                Err(reply) => session.refuse_next(reply),
            }
            // The message about an older change of the user must not close this connection later.
            self.clients.deliver_posted();
        }

        // A follower may not have applied the end of the copy yet.
        if self.meets_copy(session, args) && session.allows(args, self.clients.requires_password())
        {
            match record(records.run(vec!["GET".into(), MARKER_KEY.into()]).await) {
                Ok(Some(marker)) if marks_whole_store(&marker) => {
                    session.refuse_next(Reply::error(format!("LOADING {REASON}")));
                }
                Ok(_) => {}
                Err(reply) => session.refuse_next(reply),
            }
        }

        let settings = self.clients.settings();
        if let [name, verb, rest @ ..] = args
            && name.eq_ignore_ascii_case(b"CONFIG")
            && settings.is_replicated()
            && rest.iter().any(|name| may_be_replicated(verb, name))
            && session.allows(args, self.clients.requires_password())
        {
            if !verb.eq_ignore_ascii_case(b"SET") {
                load_settings(settings, records).await;
            } else if !session.executes_at_once() {
                session.refuse_next(Reply::error(
                    "ERR a setting of the whole cluster cannot be changed after MULTI or SUBSCRIBE",
                ));
            } else if let Err(reply) = store_settings(settings, rest, records).await {
                session.refuse_next(reply);
            }
        }
    }
}

impl Clients {
    /// Deletes the stored users that the configuration replaces. They cannot log in meanwhile, so a
    /// failure only leaves the task to the next start.
    pub async fn forget_replaced_users<B: Backend>(
        self: &Arc<Self>,
        make_backend: impl FnOnce(Arc<Client>) -> B,
    ) {
        if restrictions::users().all(|user| user.name() == acl::DEFAULT_USER) {
            return;
        }

        let backend = &mut make_backend(self.internal_client());
        match Records::latest(backend).run(acl::forget_command()).await {
            Reply::Error(why) => {
                tracing::warn!(%why, "cannot delete the stored users that the configuration replaces");
            }
            Reply::Array(names) => {
                for name in names.into_iter().filter_map(|name| record(name).ok()?) {
                    let user = String::from_utf8_lossy(&name);
                    tracing::warn!(%user, "the configuration replaces this stored user");
                }
            }
            _ => {}
        }
    }

    /// Returns a client for the server's own requests. It has no connection, and is in no list.
    pub fn internal_client(self: &Arc<Self>) -> Arc<Client> {
        Arc::new(Client::new(
            "internal".to_owned(),
            ([127, 0, 0, 1], 0).into(),
            Arc::clone(self),
        ))
    }
}

/// Returns true if the argument `name` of `CONFIG verb` can mean a replicated setting.
fn may_be_replicated(verb: &[u8], name: &[u8]) -> bool {
    let is_pattern = name.iter().any(|byte| b"*?[".contains(byte));
    let is_named = |setting: &Setting| name.eq_ignore_ascii_case(setting.name().as_bytes());
    Setting::REPLICATED.iter().any(is_named) || is_pattern && verb.eq_ignore_ascii_case(b"GET")
}

fn record(reply: Reply) -> Result<Option<Bytes>, Reply> {
    match reply {
        // A copy does not keep a larger buffer in memory.
        Reply::Bulk(record) => Ok(Some(Bytes::copy_from_slice(&record))),
        Reply::Null => Ok(None),
        error => Err(error),
    }
}

/// Reads the user `name`; `None` if it does not exist. The error is a reply for the client.
pub(crate) async fn load_user(
    name: &[u8],
    records: &mut Records<'_, impl Backend>,
) -> Result<Option<Arc<User>>, Reply> {
    let reply = records.run(acl::load_command(name)).await;
    let user = record(reply)?.map(User::from_record).transpose();
    Ok(user.map_err(|error| error.to_reply())?.map(Arc::new))
}

/// Reads the replicated settings. Keeps the last known values if the data cannot be read.
pub(crate) async fn load_settings(settings: &Settings, records: &mut Records<'_, impl Backend>) {
    for setting in Setting::REPLICATED {
        let reply = records
            .run(stored_settings::load_command(setting.name()))
            .await;
        let Ok(stored) = record(reply) else {
            return;
        };
        settings.set(setting, settings.with_stored(setting, stored.as_deref()));
    }
}

async fn store_settings(
    settings: &Settings,
    args: &[Bytes],
    records: &mut Records<'_, impl Backend>,
) -> Result<(), Reply> {
    let mut pairs = Vec::new();
    for (setting, value) in settings.check(args)? {
        if Setting::REPLICATED.contains(&setting) {
            pairs.push([setting.name().into(), settings.to_stored(setting, value)]);
        }
    }

    let reply = records.run(stored_settings::store_command(pairs)).await;
    if reply == Reply::OK {
        Ok(())
    } else {
        Err(reply)
    }
}
