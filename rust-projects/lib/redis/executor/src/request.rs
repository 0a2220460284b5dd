//! The unit of work that takes effect as a whole.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use commands::acl::User;
use commands::messages::Message;
use commands::{Command, CommandId, CommandKind, Database, keyspace};
use resp::Reply;

use crate::blocking::Stage;
use crate::{Version, Watch, scripting};

/// One command, script or transaction of a client, or one step of expiry or eviction. It contains
/// everything that another server needs to execute it: see [`Request::encode`].
#[derive(Debug, Clone)]
pub struct Request {
    pub(crate) body: Body,
    pub(crate) database: Database,
    /// `None` allows everything.
    pub(crate) user: Option<Arc<User>>,
    pub(crate) access: Access,
    pub(crate) has_script: bool,
    /// See [`commands::Context::touches_keys`]. It is not encoded, because only writes are passed
    /// to another server.
    pub(crate) touches_keys: bool,
    /// See [`Request::require_reported_changes`]. It is not encoded either.
    pub(crate) needs_reported_changes: bool,
    /// The id of the connection, if it tracks keys and wants no invalidations for its own changes.
    pub(crate) noloop_id: Option<u64>,
}

/// The work that a [`Request`] asks for.
#[derive(Debug, Clone)]
pub enum Body {
    /// One command or script.
    Command(Call),
    /// The commands between MULTI and EXEC, and the keys that the client watches.
    Transaction(Vec<Call>, Vec<Watch>),
    /// One step of a blocking command.
    Blocking(Call, Stage),
    /// WATCH, with the engine keys of the metadata.
    Watch(Vec<Bytes>),
    /// See [`Request::expire`].
    Expire,
    /// See [`Request::expire_entries`].
    ExpireEntries(Vec<Bytes>),
    /// The removal of some keys, because the data exceeds the memory limit.
    Evict,
    /// Like [`Request::expire`], but only for the records of deleted collections. Nothing creates
    /// it, but it is part of the frozen log format.
    Reclaim,
}

impl Body {
    #[inline]
    fn calls(&self) -> &[Call] {
        match self {
            Self::Command(call) | Self::Blocking(call, _) => std::slice::from_ref(call),
            Self::Transaction(calls, _) => calls,
            _ => &[],
        }
    }
}

/// A parsed command that owns its arguments.
#[derive(Debug, Clone)]
pub struct Call {
    /// The id that [`Command::parse`] has found for `args`.
    pub id: CommandId,
    /// The arguments, beginning with the command's name.
    pub args: Vec<Bytes>,
}

impl Call {
    pub(crate) fn parse(args: Vec<Bytes>) -> Result<Self, Reply> {
        let id = Command::parse(&args)?.id();
        Ok(Self { id, args })
    }

    /// Returns the command without parsing it again.
    #[inline]
    pub fn command(&self) -> Command<'_> {
        self.id.with_args(&self.args)
    }
}

/// The kind of access to the data that a request needs from its backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// It only reads, and accepts outdated data (READONLY).
    StaleRead,
    /// It only reads, and must see all acknowledged writes.
    Read,
    /// It only starts or validates watches, so it needs a [`Watcher`](crate::Watcher). In a
    /// cluster, the leader executes it.
    Watch,
    /// It may write.
    Write,
}

impl Request {
    /// Creates a request of the default user.
    #[inline(always)]
    pub fn new(database: Database, body: Body) -> Self {
        let writes =
            |call: &Call| call.command().is_write() && !call.command().is_read_only_script();
        let access = match &body {
            Body::Command(call) if writes(call) => Access::Write,
            Body::Transaction(calls, _) if calls.iter().any(writes) => Access::Write,
            Body::Transaction(calls, watches) if calls.is_empty() && !watches.is_empty() => {
                Access::Watch
            }
            Body::Command(_) | Body::Transaction(..) => Access::Read,
            Body::Blocking(call, Stage::Retry) if writes(call) => Access::Write,
            Body::Blocking(_, Stage::LastIds | Stage::Probe) => Access::Read,
            // This server has applied the change that has woken the client, and all earlier ones.
            Body::Blocking(..) => Access::StaleRead,
            Body::Watch(_) => Access::Watch,
            Body::Expire | Body::ExpireEntries(_) | Body::Evict | Body::Reclaim => Access::Write,
        };

        let is_script = |call: &Call| call.command().kind() == CommandKind::Script;
        Self {
            has_script: body.calls().iter().any(is_script),
            body,
            database,
            user: None,
            noloop_id: None,
            touches_keys: true,
            needs_reported_changes: false,
            access,
        }
    }

    /// Names the sender. `user` is `None` for the default user. `noloop_id` is the id of the
    /// connection, if it wants no invalidations for its own changes.
    #[inline]
    pub fn set_sender(&mut self, user: Option<Arc<User>>, noloop_id: Option<u64>) {
        self.user = user;
        self.noloop_id = noloop_id;
    }

    /// Chooses whether the request's reads mark their keys as recently used.
    #[inline]
    pub fn set_touches_keys(&mut self, touches_keys: bool) {
        self.touches_keys = touches_keys;
    }

    /// Lets the request see outdated data, if it only reads and watches no keys.
    #[inline]
    pub fn allow_stale_reads(&mut self) {
        if self.access == Access::Read && self.watched().is_empty() {
            self.access = Access::StaleRead;
        }
    }

    /// Makes the request see each change that the backend has reported to its clients, even before
    /// its commit. A client that will be told of later changes must not miss an earlier one.
    #[inline]
    pub fn require_reported_changes(&mut self) {
        self.needs_reported_changes = true;
    }

    /// Returns true if the request can be executed on the acknowledged data, while later writes
    /// wait for their commit. Its reply must then not depend on an
    /// [expired key](crate::Effects::expired_from_ms), because such a write may have renewed it.
    pub fn can_ignore_pending_writes(&self) -> bool {
        // An engine has counted only its latest keys.
        let counts_keys = |call: &Call| matches!(call.id.name(), "DBSIZE" | "MEMORY");
        self.is_read_only()
            && !self.has_script
            && !self.needs_reported_changes
            && self.watched().is_empty()
            && !self.calls().iter().any(counts_keys)
    }

    /// Creates the request for one command or script. `args` begin with the command's name.
    ///
    /// # Errors
    /// The error reply for an unknown command or a wrong number of arguments.
    pub fn command(database: Database, args: Vec<Bytes>) -> Result<Self, Reply> {
        Ok(Self::new(database, Body::Command(Call::parse(args)?)))
    }

    /// Creates the request for EXEC. Its reply is an array with the reply to each command, or
    /// [`Reply::NullArray`] if a watched key has changed.
    ///
    /// # Errors
    /// As [`Request::command`].
    pub fn transaction(
        database: Database,
        commands: Vec<Vec<Bytes>>,
        watches: Vec<Watch>,
    ) -> Result<Self, Reply> {
        let calls = commands
            .into_iter()
            .map(Call::parse)
            .collect::<Result<_, _>>()?;
        Ok(Self::new(database, Body::Transaction(calls, watches)))
    }

    /// Creates the request for WATCH. Pass its reply to [`Request::watches`].
    pub fn watch(database: Database, keys: &[Bytes]) -> Self {
        let keys = keys.iter().map(|key| database.value_key(key));
        Self::new(database, Body::Watch(keys.collect()))
    }

    /// Returns the watches that `reply` to this [`Request::watch`] has started; `None` for an
    /// error.
    pub fn watches(&self, reply: &Reply) -> Option<Vec<Watch>> {
        let (Body::Watch(keys), Reply::Bulk(bytes)) = (&self.body, reply) else {
            return None;
        };

        // The reply is the version, and then one byte for each key: 1 if the key exists.
        let mut bytes = &bytes[..];
        let since = Version {
            epoch: bytes.try_get_u64().ok()?,
            position: bytes.try_get_u64().ok()?,
        };

        let watch = |key: &Bytes| {
            Some(Watch {
                key: key.clone(),
                since,
                existed: bytes.try_get_u8().ok()? == 1,
            })
        };
        keys.iter().map(watch).collect()
    }

    /// Creates a request that removes some expired keys, and some records of deleted collections.
    /// Repeat it while it sets [`Effects::has_more`](crate::Effects::has_more).
    pub fn expire() -> Self {
        Self::new(Database::default(), Body::Expire)
    }

    /// Like [`Request::expire`], for a backend that has searched the [`keyspace::ExpiryList`]s
    /// itself. `entries` are the engine keys that it has found.
    pub fn expire_entries(entries: Vec<Bytes>) -> Self {
        Self::new(Database::default(), Body::ExpireEntries(entries))
    }

    /// Returns what the request needs from its backend.
    pub fn access(&self) -> Access {
        self.access
    }

    /// Returns true if the request may write. Even a read-only script may add to the script cache.
    #[inline]
    pub fn writes(&self) -> bool {
        self.access == Access::Write || self.has_script
    }

    /// Returns true if the request changes no key, and [`Readers`](crate::Readers) can execute it.
    #[inline]
    pub fn is_read_only(&self) -> bool {
        matches!(self.access, Access::Read | Access::StaleRead)
    }

    /// Returns true if the request needs the Lua interpreter.
    #[inline]
    pub fn has_script(&self) -> bool {
        self.has_script
    }

    /// Returns the keys that must be unchanged for this transaction to run.
    #[inline]
    pub fn watched(&self) -> &[Watch] {
        match &self.body {
            Body::Transaction(_, watches) => watches,
            _ => &[],
        }
    }

    /// Returns true if the request runs a script, or works on all keys.
    pub fn can_be_slow(&self) -> bool {
        self.calls().iter().any(|call| call.command().can_be_slow())
    }

    /// Returns true for a single command, and false for a script or a transaction.
    pub fn is_single_command(&self) -> bool {
        matches!(&self.body, Body::Command(call) if call.command().kind() != CommandKind::Script)
    }

    /// Returns true if the request only reads users or settings, which no script can change.
    pub fn reads_records(&self) -> bool {
        matches!(&self.body, Body::Command(call) if call.command().is_about_server())
            && !self.writes()
    }

    /// Returns true if the request only removes, lists or overwrites keys, so that it can work on
    /// damaged values.
    pub fn ignores_values(&self) -> bool {
        match &self.body {
            Body::Command(call) => call.command().ignores_values(),
            Body::Transaction(..) | Body::Blocking(..) | Body::Watch(_) => false,
            Body::Expire | Body::ExpireEntries(_) | Body::Evict | Body::Reclaim => true,
        }
    }

    /// Returns the engine keys of the metadata that the request will probably read. A script can
    /// also use keys that it has not declared.
    pub fn keys(&self) -> impl Iterator<Item = Bytes> + Send {
        let (listed, watches): (&[Bytes], &[Watch]) = match &self.body {
            Body::Watch(keys) | Body::ExpireEntries(keys) => (keys, &[]),
            Body::Transaction(_, watches) => (&[], watches),
            _ => (&[], &[]),
        };

        let mut database = self.database;
        let command_keys = self.calls().iter().flat_map(move |call| {
            database = call.command().selected().unwrap_or(database);
            call.command()
                .keys()
                .map(move |key| database.value_key(key))
        });

        let watched = watches.iter().map(|watch| watch.key.clone());
        let listed = listed.iter().filter_map(keyspace::metadata_key_of);
        listed.chain(watched).chain(command_keys)
    }

    /// Returns the engine keys under which the request will look for the texts of its scripts.
    pub fn script_keys(&self) -> impl Iterator<Item = Bytes> + Send {
        let calls = self.calls().iter();
        let by_hash = calls.filter(|call| call.id.name().starts_with("EVALSHA"));
        by_hash.flat_map(|call| scripting::keys_of_script(&call.args[1]))
    }

    /// Returns the keys whose values the client may cache: those of reads, and those that scripts
    /// declare.
    pub fn read_keys(&self) -> impl Iterator<Item = &Bytes> {
        let commands = self.calls().iter().map(Call::command);
        commands
            .filter(|command| matches!(command.kind(), CommandKind::Read | CommandKind::Script))
            .flat_map(|command| command.keys())
    }

    /// Returns true if the request contains ACL SETUSER or ACL DELUSER.
    #[inline]
    pub fn changes_users(&self) -> bool {
        let changes_users = |command: Command<'_>| command.name() == "ACL" && command.is_write();
        self.writes() && self.calls().iter().map(Call::command).any(changes_users)
    }

    /// Announces the keys of the reads at the start of `requests` with
    /// [`storage::Reader::prefetch`], up to [`keyspace::PREFETCH_KEYS`].
    pub fn prefetch(requests: &[Self], reader: &dyn storage::Reader) {
        if let [first, _, ..] = requests {
            // A single argument is usually a key, as in GET. A wrong guess only wastes a prefetch.
            let keys = requests.iter().map_while(|request| match &request.body {
                Body::Command(Call { args, .. }) if args.len() == 2 => Some(&args[1][..]),
                _ => None,
            });
            keyspace::prefetch(reader, first.database, keys);
        }
    }

    /// Returns true if the request contains PUBLISH or SPUBLISH.
    pub fn publishes(&self) -> bool {
        self.calls()
            .iter()
            .any(|call| call.command().message().is_some())
    }

    /// Puts the results of `count` into the replies to PUBLISH, for a request that another server
    /// has executed. That server does not know the subscribers of this one.
    pub fn count_receivers(&self, reply: &mut Reply, count: impl Fn(&Message) -> i64) {
        let replies = match (&self.body, reply) {
            (Body::Transaction(..), Reply::Array(replies)) => &mut replies[..],
            (_, reply) => std::slice::from_mut(reply),
        };

        for (call, reply) in self.calls().iter().zip(replies) {
            if let Reply::Integer(receivers) = reply
                && let Some(message) = call.command().message()
            {
                *receivers = count(&message);
            }
        }
    }

    /// Returns the approximate memory of the request, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let size = |args: &[Bytes]| size_of_val(args) + args.iter().map(Bytes::len).sum::<usize>();
        match &self.body {
            Body::Command(call) | Body::Blocking(call, _) => size(&call.args),
            Body::Transaction(calls, watches) => {
                let watches = watches.iter().map(|watch| Watch::memory_bytes(&watch.key));
                calls
                    .iter()
                    .map(|call| size(&call.args))
                    .chain(watches)
                    .sum()
            }
            Body::Watch(keys) | Body::ExpireEntries(keys) => size(keys),
            Body::Expire | Body::Evict | Body::Reclaim => 0,
        }
    }

    /// Returns the work that the request asks for.
    pub fn body(&self) -> &Body {
        &self.body
    }

    /// Returns the client's commands in this request.
    #[inline]
    pub fn calls(&self) -> &[Call] {
        self.body.calls()
    }
}
