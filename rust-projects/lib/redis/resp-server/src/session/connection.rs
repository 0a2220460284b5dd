//! Commands about the connection: HELLO, AUTH, SELECT, RESET, CLIENT, CONFIG, INFO, MONITOR,
//! SLOWLOG.

use bytes::Bytes;
use commands::acl::DEFAULT_USER;
use commands::arguments::{self, capitals, one_line, quoted};
use commands::glob::{Case, Pattern};
use commands::{Command, REDIS_VERSION, SYNTAX, parse_i64};
use resp::{Protocol, Reply};

use super::{Admitted, ReplyMode, ServerInfo, Session};
use crate::clients::EvictionOrder;
use crate::state::Transaction;

const NO_PASSWORD_CONFIGURED: &str = "ERR AUTH <password> called without any password configured for the default \
     user. Are you sure your configuration is correct?";
const HELLO_NEEDS_AUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
     HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol \
     version at the same time";
/// Client libraries recognise a standalone server by this text.
const CLUSTER_DISABLED: &str = "ERR This instance has cluster support disabled";
/// Maximum length of a client's name, in bytes; Redis has no limit.
const MAX_NAME_BYTES: usize = 1024;
/// Number of arguments of INFO after which further ones are ignored. There are far fewer sections.
const MAX_INFO_SECTIONS: usize = 64;
/// Maximum length of all patterns of CONFIG GET, in bytes. Compiling a pattern takes up to a
/// microsecond for each byte.
const MAX_CONFIG_PATTERN_BYTES: usize = 4096;

impl Session {
    /// Executes the command of [`Admitted::Connection`], or such a command of a transaction.
    pub(crate) fn execute(&mut self, command: &Command<'_>, host: &dyn ServerInfo) -> Reply {
        let options = &host.clients().options;
        if command.name() == "CLUSTER" && !options.emulate_cluster {
            return Reply::error(CLUSTER_DISABLED);
        }
        if let Some(help) = command.help() {
            return help;
        }

        let args = command.args();
        match command.name() {
            "ACL" => self.acl(args, host),
            "ATTEST" => {
                Reply::error("ERR only the nodes of a cluster support ATTEST: use `kvs-node`")
            }
            "AUTH" => self.auth(args, host),
            "BGSAVE" => match &args[1..] {
                [] => host.start_backup(),
                [option] if option.eq_ignore_ascii_case(b"SCHEDULE") => host.start_backup(),
                _ => Reply::error(SYNTAX),
            },
            "CLIENT" => self.client(args, host),
            "CLUSTER" | "ROLE" | "SENTINEL" => match host.topology(self) {
                Ok(topology) => topology.execute(command),
                Err(reply) => reply,
            },
            "COMMAND" => commands::describe(args, options.is_sentinel),
            "CONFIG" => self.config(args, host),
            "HELLO" => self.hello(args, host),
            "INFO" => info(args, host),
            "LASTSAVE" => Reply::Integer(host.last_save_s().cast_signed()),
            "LOLWUT" => Reply::text(format!(
                "keyproof, compatible with Redis ver. {REDIS_VERSION}\n"
            )),
            "MONITOR" => {
                self.is_monitoring = true;
                Reply::OK
            }
            "PSUBSCRIBE" | "SSUBSCRIBE" | "SUBSCRIBE" => self.subscribe(command, host.clients()),
            "PUNSUBSCRIBE" | "SUNSUBSCRIBE" | "UNSUBSCRIBE" => {
                self.unsubscribe(command, host.clients())
            }
            name @ ("READONLY" | "READWRITE") => {
                self.reads_stale = name == "READONLY";
                Reply::OK
            }
            "SAVE" => match &args[1..] {
                [] => host.start_backup(),
                [option] if option.eq_ignore_ascii_case(b"CHECKPOINT") => host.start_backup(),
                _ => Reply::error(SYNTAX),
            },
            "SELECT" => match arguments::database(&args[1]) {
                Ok(database) => {
                    self.database = database;
                    Reply::OK
                }
                Err(refusal) => refusal,
            },
            "SLOWLOG" => host
                .clients()
                .execute(self, ("SLOWLOG", &capitals(&args[1])), &args[2..]),
            // This UNWATCH was queued by MULTI: EXEC has already removed the watched keys.
            "UNWATCH" => Reply::OK,
            // A server with replicas answers these itself. Any other has synced in its `prepare`.
            "WAIT" => Reply::Integer(0),
            "WAITAOF" => Reply::Array(vec![Reply::Integer(1), Reply::Integer(0)]),
            // [`Session::admit`] handles all other commands, and never queues them.
            other => Reply::error(format!("ERR {other} is not allowed here")),
        }
    }

    pub(super) fn multi(&mut self) -> Reply {
        if self.transaction.is_some() {
            return Reply::error("ERR MULTI calls can not be nested");
        }
        self.transaction = Some(Transaction::default());
        Reply::OK
    }

    fn config(&self, args: &[Bytes], host: &dyn ServerInfo) -> Reply {
        let verb = capitals(&args[1]);
        if verb == "GET" {
            return get_config(args, host);
        }

        // Every setting accepts the value that it has, even if it cannot change.
        let current = host.config();
        let differs = |pair: &&[Bytes]| {
            !current.iter().any(|(name, value)| {
                pair[0].eq_ignore_ascii_case(name.as_bytes())
                    && pair.get(1).is_some_and(|new| new == value)
            })
        };
        let changes: Vec<_> = args[2..]
            .chunks(2)
            .filter(differs)
            .flatten()
            .cloned()
            .collect();
        host.clients().execute(self, ("CONFIG", &verb), &changes)
    }

    /// `AUTH [user] password`: authenticates the client.
    fn auth(&mut self, args: &[Bytes], host: &dyn ServerInfo) -> Reply {
        match args {
            [_, _] if !host.clients().requires_password() => Reply::error(NO_PASSWORD_CONFIGURED),
            [_, password] => self.log_in(DEFAULT_USER.as_bytes(), password, host),
            [_, user, password] => self.log_in(user, password, host),
            _ => Reply::error(SYNTAX),
        }
    }

    /// `HELLO [2 | 3 [AUTH user password] [SETNAME name]]`: selects the protocol version and
    /// returns the server's properties.
    fn hello(&mut self, args: &[Bytes], host: &dyn ServerInfo) -> Reply {
        let protocol = match args.get(1).map(|version| parse_i64(version)) {
            None => self.protocol,
            Some(Some(2)) => Protocol::Resp2,
            Some(Some(3)) => Protocol::Resp3,
            Some(Some(_)) => return Reply::error("NOPROTO unsupported protocol version"),
            Some(None) => {
                return Reply::error("ERR Protocol version is not an integer or out of range");
            }
        };
        let options = match HelloOptions::parse(args.get(2..).unwrap_or_default()) {
            Ok(options) => options,
            Err(reply) => return reply,
        };

        // Check everything first, so that a refused HELLO changes nothing.
        if let Some(Err(reply)) = options.name.map(|name| check_name(name)) {
            return reply;
        }
        if let Some((user, password)) = options.login {
            let reply = self.log_in(user, password, host);
            if reply != Reply::OK {
                return reply;
            }
        }
        if host.clients().requires_password() && !self.is_authenticated {
            return Reply::error(HELLO_NEEDS_AUTH);
        }

        if let Some(name) = options.name {
            self.name = Bytes::copy_from_slice(name);
        }
        self.protocol = protocol;
        self.greeting(host.clients().options.mode())
    }

    fn greeting(&self, mode: &'static str) -> Reply {
        let fields = [
            // Clients identify the kind of server by this field, so it must be `redis`.
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk(REDIS_VERSION)),
            ("proto", Reply::Integer(self.protocol.number().into())),
            ("id", Reply::Integer(self.id_number())),
            ("mode", Reply::bulk(mode)),
            ("role", Reply::bulk("master")),
            ("modules", Reply::Array(Vec::new())),
        ];
        Reply::map(fields)
    }

    pub(super) fn reset(&mut self, host: &dyn ServerInfo) -> Admitted<'static> {
        host.clients()
            .set_eviction_order(self.id, EvictionOrder::BySize);
        self.unsubscribe_all(host.clients());
        if self.tracking.is_some() {
            let _ = host.clients().set_tracker(self, None);
        }

        *self = Self {
            last_command: self.last_command,
            ..Self::new(self.id)
        };
        Admitted::Unwatch(Reply::Simple("RESET".into()))
    }

    /// `CLIENT subcommand`: reads or changes the properties of connections.
    fn client(&mut self, args: &[Bytes], host: &dyn ServerInfo) -> Reply {
        let name = capitals(&args[1]);
        let rest = &args[2..];
        match (&name[..], rest) {
            ("ID", _) => Reply::Integer(self.id_number()),
            ("GETNAME", _) if self.name.is_empty() => Reply::Null,
            ("GETNAME", _) => Reply::Bulk(self.name.clone()),
            ("SETNAME", [name]) => self.set_name(name),
            ("SETINFO", [attribute, value]) => self.set_info(attribute, value),
            ("INFO" | "KILL" | "LIST" | "UNBLOCK", _) => {
                host.clients().execute(self, ("CLIENT", &name), rest)
            }
            ("REPLY", [mode]) => self.set_reply_mode(mode),
            ("TRACKING", _) => {
                let (Ok(reply) | Err(reply)) = self.set_tracking(rest, host.clients());
                reply
            }
            ("CACHING", [choice]) => self.set_caching(choice),
            ("GETREDIR", _) => self.redirect(),
            ("TRACKINGINFO", _) => self.tracking_info(host.clients()),
            ("NO-EVICT", [mode]) => self.set_no_evict(mode, host),
            ("NO-TOUCH", [mode]) => self.set_no_touch(mode),
            _ => Reply::error(SYNTAX),
        }
    }

    fn set_name(&mut self, name: &[u8]) -> Reply {
        match check_name(name) {
            Ok(()) => {
                self.name = Bytes::copy_from_slice(name);
                Reply::OK
            }
            Err(reply) => reply,
        }
    }

    /// `CLIENT NO-EVICT ON | OFF`: chooses whether the server closes other connections first if
    /// the clients use too much memory.
    fn set_no_evict(&self, mode: &[u8], host: &dyn ServerInfo) -> Reply {
        let order = match &capitals(mode)[..] {
            "ON" => EvictionOrder::Last,
            "OFF" => EvictionOrder::BySize,
            _ => return Reply::error(SYNTAX),
        };
        host.clients().set_eviction_order(self.id, order);
        Reply::OK
    }

    /// `CLIENT NO-TOUCH ON | OFF`: chooses whether reads leave the eviction order unchanged.
    fn set_no_touch(&mut self, mode: &[u8]) -> Reply {
        self.touches_keys = match &capitals(mode)[..] {
            "ON" => false,
            "OFF" => true,
            _ => return Reply::error(SYNTAX),
        };
        Reply::OK
    }

    /// `CLIENT REPLY ON | OFF | SKIP`: chooses which requests get a reply. Only `ON` gets one
    /// itself.
    fn set_reply_mode(&mut self, mode: &[u8]) -> Reply {
        self.reply_mode = match (&capitals(mode)[..], self.reply_mode) {
            ("ON", _) => ReplyMode::On,
            ("OFF", _) | ("SKIP", ReplyMode::Off) => ReplyMode::Off,
            ("SKIP", _) => ReplyMode::SkipNext,
            _ => return Reply::error(SYNTAX),
        };
        self.is_silent = self.reply_mode != ReplyMode::On;
        Reply::OK
    }

    /// `CLIENT SETINFO attribute value`: stores the name or the version of the client library for
    /// CLIENT LIST. Cuts long values.
    fn set_info(&mut self, attribute: &[u8], value: &[u8]) -> Reply {
        let name = one_line(attribute);
        let field = match &capitals(attribute)[..] {
            "LIB-NAME" => &mut self.library_name,
            "LIB-VER" => &mut self.library_version,
            _ => return Reply::error(format!("ERR Unrecognized option '{name}'")),
        };
        if !value.iter().all(u8::is_ascii_graphic) {
            return Reply::error(format!(
                "ERR {name} cannot contain spaces, newlines or special characters."
            ));
        }

        *field = Bytes::copy_from_slice(quoted(value, MAX_NAME_BYTES));
        Reply::OK
    }

    fn id_number(&self) -> i64 {
        i64::try_from(self.id).unwrap_or(i64::MAX)
    }
}

/// Checks the arguments of `WAIT replicas milliseconds` or `WAITAOF local replicas milliseconds`.
pub(super) fn check_wait(args: &[Bytes]) -> Result<(), Reply> {
    let numbers = Vec::from_iter(args[1..].iter().map(|number| parse_i64(number)));
    let message = match numbers[..] {
        [None, ..] | [_, None, _] => commands::NOT_AN_INTEGER,
        [Some(..0 | 2..), _, _] => "ERR value is out of range, value must between 0 and 1",
        [_, Some(..0), _] => "ERR value is out of range, must be positive",
        [.., None] => "ERR timeout is not an integer or out of range",
        [.., Some(..0)] => "ERR timeout is negative",
        _ => return Ok(()),
    };
    Err(Reply::error(message))
}

fn check_name(name: &[u8]) -> std::result::Result<(), Reply> {
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(Reply::error(
            "ERR Client names cannot contain spaces, newlines or special characters.",
        ));
    }
    if name.len() > MAX_NAME_BYTES {
        return Err(Reply::error(format!(
            "ERR Client names cannot be longer than {MAX_NAME_BYTES} bytes."
        )));
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct HelloOptions<'a> {
    pub(super) login: Option<(&'a Bytes, &'a Bytes)>,
    name: Option<&'a Bytes>,
}

impl<'a> HelloOptions<'a> {
    pub(super) fn parse(mut args: &'a [Bytes]) -> std::result::Result<Self, Reply> {
        let mut options = Self::default();
        while let [option, rest @ ..] = args {
            args = match (&capitals(option)[..], rest) {
                ("AUTH", [user, password, rest @ ..]) => {
                    options.login = Some((user, password));
                    rest
                }
                ("SETNAME", [name, rest @ ..]) => {
                    options.name = Some(name);
                    rest
                }
                _ => {
                    let option = one_line(quoted(option, usize::MAX));
                    return Err(Reply::error(format!(
                        "ERR Syntax error in HELLO option '{option}'"
                    )));
                }
            };
        }
        Ok(options)
    }
}

/// `INFO [section ...]`: returns statistics of the server as text.
fn info(args: &[Bytes], host: &dyn ServerInfo) -> Reply {
    let sections: Vec<String> = args[1..]
        .iter()
        .take(MAX_INFO_SECTIONS)
        .map(|section| capitals(section).to_ascii_lowercase())
        .collect();
    Reply::text(host.info(&sections))
}

/// `CONFIG GET pattern ...`: returns the settings whose names match a pattern.
fn get_config(args: &[Bytes], host: &dyn ServerInfo) -> Reply {
    let bytes: usize = args[2..].iter().map(|pattern| pattern.len() + 1).sum();
    if bytes > MAX_CONFIG_PATTERN_BYTES {
        return Reply::error(format!(
            "ERR the patterns take more than {MAX_CONFIG_PATTERN_BYTES} bytes: ask for fewer settings at a time"
        ));
    }

    let parameters = host.config();
    let mut is_wanted = vec![false; parameters.len()];
    for pattern in &args[2..] {
        let pattern = Pattern::new(pattern, Case::Insensitive);
        for (is_wanted, (name, _)) in is_wanted.iter_mut().zip(&parameters) {
            *is_wanted = *is_wanted || pattern.matches(name.as_bytes());
        }
    }

    let wanted = parameters.into_iter().zip(is_wanted);
    Reply::Map(
        wanted
            .filter(|(_, is_wanted)| *is_wanted)
            .map(|((name, value), _)| (Reply::bulk(name), Reply::bulk(value)))
            .collect(),
    )
}
