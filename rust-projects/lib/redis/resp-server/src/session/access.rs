//! The user of a connection.
//!
//! A session cannot read the data. So if [`Session::needs_records`] is true, the server reads the
//! user first, and passes the result to the session before it calls [`Session::admit`].

use std::sync::Arc;

use bytes::Bytes;
use commands::acl::{DEFAULT_USER, User};
use commands::arguments::capitals;
use commands::{Command, CommandKind, SYNTAX, acl, restrictions};
use resp::Reply;

use super::connection::HelloOptions;
use super::{ServerInfo, Session};

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

/// Returns the user that AUTH or HELLO names, unless it is the default user.
fn named_login(args: &[Bytes]) -> Option<&Bytes> {
    let user = match args {
        [name, user, _] if name.eq_ignore_ascii_case(b"AUTH") => user,
        [name, _, options @ ..] if name.eq_ignore_ascii_case(b"HELLO") => {
            let (user, _password) = HelloOptions::parse(options).ok()?.login?;
            user
        }
        _ => return None,
    };
    (user != DEFAULT_USER).then_some(user)
}

impl Session {
    /// Returns true if the server must read a user or settings before it admits the request `args`.
    #[inline]
    pub(crate) fn needs_records(&self, args: &[Bytes]) -> bool {
        args.first()
            .is_some_and(|name| name.eq_ignore_ascii_case(b"CONFIG"))
            || self.user_to_load(args).is_some()
    }

    /// Returns the name of the user that [`Session::set_loaded_user`] needs for the request `args`.
    #[inline]
    pub(crate) fn user_to_load<'a>(&'a self, args: &'a [Bytes]) -> Option<&'a [u8]> {
        if let Some(name) = named_login(args) {
            return Some(name);
        }
        let user = self.user.as_ref().filter(|user| !user.is_configured())?;
        let command = Command::parse(args).ok()?;

        // These commands are checked again when they are executed, or give access to nothing. So an
        // old copy of the user is good enough to let them pass.
        let copy_suffices = match command.kind() {
            CommandKind::Connection => {
                matches!(command.name(), "DISCARD" | "EXEC" | "MULTI" | "UNWATCH")
            }
            CommandKind::Read => command.keys().next().is_some(),
            _ => !command.kills_script(),
        };
        let can_pass = !command.needs_login() || copy_suffices && user.check(&command).is_ok();
        (!can_pass).then_some(user.name().as_bytes())
    }

    /// Takes the user that [`Session::user_to_load`] has named; `None` if it does not exist.
    pub(crate) fn set_loaded_user(&mut self, args: &[Bytes], loaded: Option<Arc<User>>) {
        let generation = |user: &Option<Arc<User>>| user.as_deref().map(User::generation);
        if named_login(args).is_some() {
            self.login_candidate = loaded;
        } else if generation(&loaded) == generation(&self.user) {
            self.user = loaded;
        } else {
            self.refuse_next(acl::revoked());
        }
    }

    /// Lets [`Session::admit`] refuse the next request with the error `reply`. If later requests
    /// depend on that one, as on SELECT, the connection is closed: a client cannot foresee the
    /// refusal, and may have sent them already.
    pub(crate) fn refuse_next(&mut self, reply: Reply) {
        self.refusal = Some(Box::new(reply));
    }

    /// Returns true if the client may send the request `args` now.
    pub(crate) fn allows(&self, args: &[Bytes], requires_password: bool) -> bool {
        let checked = Command::parse_for_client(args)
            .and_then(|command| self.check_access(&command, requires_password));
        checked.is_ok() && self.refusal.is_none()
    }

    /// Returns true unless the client has a transaction or subscriptions, which delay or forbid
    /// most commands.
    pub(crate) fn executes_at_once(&self) -> bool {
        self.transaction.is_none() && !self.is_subscribed()
    }

    /// Refuses a command for which the client lacks the login or a permission.
    #[inline]
    pub(super) fn check_access(
        &self,
        command: &Command<'_>,
        requires_password: bool,
    ) -> Result<(), Reply> {
        if requires_password && !self.is_authenticated && command.needs_login() {
            return Err(Reply::error("NOAUTH Authentication required."));
        }
        if self.transaction.is_some() && named_login(command.args()).is_some() {
            return Err(Reply::error("ERR Command not allowed inside a transaction"));
        }
        self.user
            .as_ref()
            .map_or(Ok(()), |user| user.check(command))
    }

    pub(super) fn log_in(&mut self, name: &[u8], password: &[u8], host: &dyn ServerInfo) -> Reply {
        let user = self
            .login_candidate
            .take()
            .filter(|user| user.name().as_bytes() == name);
        let is_right = if name == DEFAULT_USER.as_bytes() {
            host.clients().is_default_password(password)
        } else {
            user.as_ref().is_some_and(|user| user.accepts(password))
        };
        if !is_right {
            host.clients().report_wrong_password(self);
            return Reply::error(WRONG_PASSWORD);
        }

        self.user = user.or_else(restrictions::limited_default_user);
        self.is_authenticated = true;

        // The user's rights select the invalidations. The server has accepted the options before.
        if self.tracking.is_some() {
            let _ = host.clients().set_tracker(self, self.tracking.as_ref());
        }
        Reply::OK
    }

    /// Executes the subcommands of ACL that need no data.
    pub(super) fn acl(&self, args: &[Bytes], host: &dyn ServerInfo) -> Reply {
        match (&capitals(&args[1])[..], &args[2..]) {
            ("CAT", [] | [_]) => acl::list_category(args.get(2)),
            ("GENPASS", rest) => host.clients().execute(self, ("ACL", "GENPASS"), rest),
            ("SAVE", _) => Reply::OK,
            ("WHOAMI", _) => Reply::bulk(
                self.user
                    .as_deref()
                    .map_or(DEFAULT_USER, User::name)
                    .to_owned(),
            ),
            _ => Reply::error(SYNTAX),
        }
    }
}
