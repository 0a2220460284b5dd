//! Translates the directives about passwords, users and disabled commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use command_line::secrets::{MAX_BYTES, Secret};
use command_line::{ConfigLine, Source, Sources};
use commands::acl::{self, DEFAULT_USER, User};
use commands::restrictions::Restrictions;
use resp_server::ClientOptions;

use super::Errors;
use super::directive::{Directive, Directives};
use crate::server::Args;

/// The content of `requirepass`, `user`, `aclfile` and `rename-command`.
#[derive(Default)]
pub(super) struct Access {
    password: Option<Secret>,
    /// The user `default` with its passwords.
    default_user: Option<(Arc<User>, Source)>,
    restrictions: Restrictions,
}

impl Access {
    pub(super) fn read(directives: &Directives, errors: &mut Errors) -> Self {
        let password = directives.last("requirepass").map(password);
        let mut access = Self {
            password: password.and_then(|it| errors.take(it)?),
            ..Self::default()
        };

        let acl_file = directives
            .get("aclfile")
            .map(|it| read_acl_file(it, errors));
        let lines = acl_file.iter().flatten().chain(directives.each("user"));
        let mut sources = BTreeMap::new();
        for line in lines {
            errors.take(access.add_user(line, &mut sources));
        }

        let disabled = directives.each("rename-command").map(disabled_command);
        let disabled = disabled.filter_map(|name| errors.take(name)?);
        access.restrictions.disabled_commands.extend(disabled);
        access
    }

    /// Adds the user of a `user` line. `sources` has the source of each earlier one, by name.
    fn add_user(
        &mut self,
        line: &Directive,
        sources: &mut BTreeMap<String, Source>,
    ) -> Result<(), String> {
        let Some((name, rules)) = line.values.split_first() else {
            return Err(line.error("expected a name and rules"));
        };
        let define = |rules: &[_]| acl::define_user(name, rules).map_err(|why| line.error(why));
        let mut user = Arc::new(define(rules)?);
        if sources.insert(user.name().to_owned(), line.source) == Some(line.source) {
            return Err(line.error("an earlier line defines the same user: remove one"));
        }

        if user.name() == DEFAULT_USER {
            self.default_user = Some((user, line.source));
            user = Arc::new(define(&[rules, &["resetpass".into()]].concat())?);
        }
        self.restrictions.users.insert(user.name().to_owned(), user);
        Ok(())
    }

    pub(super) fn apply(
        self,
        directives: &Directives,
        sources: &Sources,
        args: &mut Args,
    ) -> Result<(), String> {
        let mut names = self.restrictions.users.keys();
        if args.store.is_some() && names.any(|name| name != DEFAULT_USER) {
            return Err(
                "`user` and `aclfile` cannot be used with --store, whose servers share their users: create them with ACL SETUSER".to_owned(),
            );
        }

        let password = self.set_password(directives, sources, args)?;
        args.restrictions = self.restrictions;
        set_protected_mode(directives, sources, password, &mut args.clients)
    }

    /// Chooses among the three ways to protect the user `default`. Returns the chosen source.
    fn set_password(
        &self,
        directives: &Directives,
        sources: &Sources,
        args: &mut Args,
    ) -> Result<Source, String> {
        let clients = &mut args.clients;
        let file = sources.source("password-file");
        let directive = directives.source("requirepass");

        // `nopass` never removes a password, and a password never turns the user on.
        let user = match &self.default_user {
            Some((user, _)) if !user.is_enabled() => {
                (clients.default_user, clients.password_file) = (Some(Arc::clone(user)), None);
                return Ok(file.max(directive).max(Source::File));
            }
            Some((user, source)) if !user.accepts_any_password() => Some((user, *source)),
            _ => None,
        };

        let of_redis = user.map_or(directive, |(_, source)| source.max(directive));
        if of_redis == Source::Default {
            return Ok(file);
        }
        if of_redis == file {
            return Err(
                "`requirepass` or `user default` sets a password, and so does --password-file: remove one".to_owned(),
            );
        }
        if of_redis < file {
            let note = "--password-file overrides the password in the configuration file";
            args.notes.push(note.to_owned());
            return Ok(file);
        }

        if let (Some((user, _)), Some(password)) = (user, &self.password)
            && !user.accepts(password.as_bytes())
        {
            let note = "`requirepass` and `user default` have different passwords: only that of the command line counts, or else that of `user default`";
            args.notes.push(note.to_owned());
        }

        // As in Redis, a `user` line beats `requirepass` in the same place.
        clients.password_file = None;
        match user {
            Some((user, source)) if source >= directive => {
                clients.default_user = Some(Arc::clone(user));
            }
            _ => clients.password.clone_from(&self.password),
        }
        Ok(of_redis)
    }
}

/// Returns the password of `requirepass`; `None` if it is empty.
fn password(directive: &Directive) -> Result<Option<Secret>, String> {
    let too_long = || directive.error(format!("it is longer than {MAX_BYTES} bytes"));
    match &directive.values[..] {
        [password] if password.is_empty() => Ok(None),
        [password] => Secret::new(password).map(Some).ok_or_else(too_long),
        _ => Err(directive.error("expected one password; quote it if it has spaces")),
    }
}

/// Returns the `user` lines of the file that `aclfile` names.
fn read_acl_file(aclfile: &Directive, errors: &mut Errors) -> Vec<Directive> {
    let read =
        |path: std::path::PathBuf| ConfigLine::read_all(&path).map_err(|it| aclfile.error(it));
    let lines = errors.take(aclfile.path().and_then(read));

    let parse = |line: &ConfigLine| match &line.name[..] {
        "user" => Ok(Directive::from_acl_line(line)),
        _ => Err(format!("{}: expected `user NAME RULE...`", line.place)),
    };
    let users = lines.iter().flatten().map(parse);
    users.filter_map(|user| errors.take(user)).collect()
}

/// Returns the command that `rename-command` disables; `None` if only Redis has it.
fn disabled_command(directive: &Directive) -> Result<Option<&'static str>, String> {
    let [name, new_name] = &directive.values[..] else {
        return Err(directive.error("expected a command and \"\""));
    };
    let command = acl::command_to_disable(name).map_err(|why| directive.error(why))?;
    if command.is_some() && !new_name.is_empty() {
        return Err(directive.error(
            "a command cannot get another name: disable it with \"\", or forbid it for the application's user, as in `-flushall`",
        ));
    }
    Ok(command)
}

/// Applies `protected-mode`. `password` is the source of the password.
fn set_protected_mode(
    directives: &Directives,
    sources: &Sources,
    password: Source,
    clients: &mut ClientOptions,
) -> Result<(), String> {
    let option = sources.source("without-password");
    if password > option {
        clients.without_password = false;
    }

    // Redis ignores the protected mode if there is a password.
    if let Some(mode) = directives.get("protected-mode") {
        let is_off = mode.choose(&[("yes", false), ("no", true)])?;
        if mode.source > option {
            clients.without_password = is_off && !clients.authenticates_clients();
        }
    }
    Ok(())
}
