//! The table of commands, and the look-up of a command by name.

pub mod acl;
#[cfg(test)]
mod costs;
pub(crate) mod describe;
#[cfg(test)]
mod page;
mod permissions;
pub(crate) mod unsupported;

use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::context::messages::{Message, MessageKind};
use crate::context::restrictions;
use crate::error::{CommandResult, OUT_OF_MEMORY, Stop, into_reply};
use crate::families::{
    bitmaps, counters, expiry, generic, geo, hashes, hyperloglog, inspect, lcs, lists, pubsub,
    scan, scripts, serialised, sets, sort, sorted_sets, stored_settings, streams, strings,
};
use crate::keyspace::Kind;
use crate::number::parse_i64;
use crate::parse::arguments::{self, one_line, unknown_command, wrong_arity};
use crate::parse::subcommand;
use crate::parse::syntax::Syntax;
use crate::{Blocking, CommandKind, Context, Database, Result};

/// A function that executes one command and adds its changes to the batch. The arguments begin with
/// the command's name, and their number is already checked.
type Run = fn(&[Bytes], &Context<'_>, &mut Batch) -> CommandResult;

/// A function that returns the positions of keys among the arguments; `None` if the arguments are
/// invalid.
type FindKeys = fn(&[Bytes]) -> Option<Range<usize>>;

/// Flag of a command that runs a script, works on all keys, or takes quadratic time.
const SLOW: u16 = 1 << 0;
/// Flag of a write that is allowed above the memory limit.
const ALLOW_OOM: u16 = 1 << 1;
/// Flag of a command that only removes, lists or overwrites keys.
const IGNORES_VALUES: u16 = 1 << 2;
/// Flag of a read that needs neither the data nor the time.
const NO_DATA: u16 = 1 << 3;
/// Flag of a command that only removes or moves elements. It is allowed above the memory limit and
/// on a full disk, so that a queue can be drained.
const FREES_SPACE: u16 = 1 << 4;
/// Flag of a command about the connection or the server that scripts may call.
const IN_SCRIPTS: u16 = 1 << 5;
/// Flag of a read that needs the time, but no data.
const ONLY_TIME: u16 = 1 << 6;
/// Flag of a command that every client may send.
const NO_LOGIN: u16 = 1 << 7;
/// Flag of a command that is executed at once, even after MULTI.
const NOT_QUEUED: u16 = 1 << 8;
/// Flag of a command that works while the server opens its data.
const WHILE_LOADING: u16 = 1 << 9;
/// Flag of a command that a subscriber with RESP2 may send.
const WHILE_SUBSCRIBED: u16 = 1 << 10;
/// Flag of a command that starts or ends messages to the client.
const CHANGES_MESSAGES: u16 = 1 << 11;
/// Flag of a command that stops the running script.
const KILLS_SCRIPT: u16 = 1 << 12;

/// A function that tests the arguments of a call, which begin with the command's name.
type Condition = fn(&[Bytes]) -> bool;

/// A function that returns how long a call may wait; `None` if it never waits or is invalid.
type FindWait = fn(&[Bytes]) -> Option<Blocking>;

/// The properties of a command: one row of [`COMMANDS`].
pub(crate) struct Spec {
    /// Name in capitals.
    pub(crate) name: &'static str,
    /// Number of arguments including the name. A negative number is a minimum.
    pub(crate) arity: i8,
    pub(crate) kind: CommandKind,
    pub(crate) keys: KeyPositions,
    /// Finds the further keys, whose positions depend on the arguments.
    pub(crate) movable_keys: Option<FindKeys>,
    pub(crate) access: KeyAccess,
    channels: Channels,
    /// Set for blocking commands.
    pub(crate) wait: Option<Wait>,
    flags: u16,
    /// Further flags, for the calls that meet `condition`.
    conditional_flags: u16,
    condition: Condition,
    /// Replaces `kind` if some subcommands of a command about the server use the data.
    kind_of: Option<fn(&[Bytes]) -> CommandKind>,
    /// True if the first argument is one of the subcommands in `syntax.txt`.
    pub(crate) has_subcommands: bool,
    run: Run,
}

/// The fixed positions of keys among the arguments, as in Redis' COMMAND. All fields are 0 if the
/// command has no such keys.
#[derive(Clone, Copy)]
pub(crate) struct KeyPositions {
    first: i8,
    /// A negative position is counted from the end.
    last: i8,
    /// Distance between two keys.
    step: i8,
}

impl KeyPositions {
    /// Returns all positions from `first` to `last`, inclusive.
    const fn between(first: i8, last: i8) -> Self {
        Self {
            first,
            last,
            step: 1,
        }
    }
}

/// The permissions that a command needs for its keys. As in Redis, reading means learning or
/// copying the value.
#[derive(Clone, Copy)]
pub(crate) enum KeyAccess {
    /// Any permission: the command reveals only facts such as existence and size.
    Metadata,
    Read,
    Write,
    ReadWrite,
    /// Writing, and also reading if the call meets the condition.
    WriteAndReadIf(Condition),
    WriteFirstReadRest,
    ReadFirstWriteRest,
    /// Reading and writing the first key, and writing the second one.
    Move,
    /// Reading and writing the first key, and reading the others.
    MergeIntoFirst,
}

/// The arguments that are channels for which a command needs permission.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Channels {
    None,
    First,
    All,
    /// All arguments are patterns of channels.
    Patterns,
}

/// The properties of a blocking command.
#[derive(Clone, Copy)]
pub(crate) struct Wait {
    /// The type of the collections for which the command waits.
    pub(crate) kind: Kind,
    find: FindWait,
}

impl Spec {
    pub(crate) fn may_add_data(&self) -> bool {
        self.kind == CommandKind::Write && self.flags & (ALLOW_OOM | FREES_SPACE) == 0
    }

    pub(crate) fn is_allowed_in_scripts(&self) -> bool {
        matches!(self.kind, CommandKind::Read | CommandKind::Write) || self.flags & IN_SCRIPTS != 0
    }

    const fn with(mut self, flags: u16) -> Self {
        self.flags |= flags;
        self
    }

    const fn with_if(mut self, flags: u16, condition: Condition) -> Self {
        self.conditional_flags = flags;
        self.condition = condition;
        self
    }

    const fn access(self, access: KeyAccess) -> Self {
        Self { access, ..self }
    }

    const fn channels(self, channels: Channels) -> Self {
        Self { channels, ..self }
    }

    const fn with_keys(self, find: FindKeys) -> Self {
        Self {
            movable_keys: Some(find),
            ..self
        }
    }

    const fn blocks(self, kind: Kind, find: FindWait) -> Self {
        Self {
            wait: Some(Wait { kind, find }),
            ..self
        }
    }

    const fn with_subcommands(self) -> Self {
        Self {
            has_subcommands: true,
            ..self
        }
    }
}

const NO_KEYS: KeyPositions = KeyPositions {
    first: 0,
    last: 0,
    step: 0,
};
const ONE_KEY: KeyPositions = KeyPositions::between(1, 1);
const TWO_KEYS: KeyPositions = KeyPositions::between(1, 2);
const ALL_KEYS: KeyPositions = KeyPositions::between(1, -1);
const ALL_KEYS_BUT_LAST: KeyPositions = KeyPositions::between(1, -2);
const ALL_KEYS_BUT_FIRST: KeyPositions = KeyPositions::between(2, -1);
const SUBCOMMAND_KEY: KeyPositions = KeyPositions::between(2, 2);
const KEY_VALUE_PAIRS: KeyPositions = KeyPositions {
    step: 2,
    ..ALL_KEYS
};

/// Finds the keys that follow their number, which is the argument at position `AT`.
fn counted_keys<const AT: usize>(args: &[Bytes]) -> Option<Range<usize>> {
    let count = usize::try_from(parse_i64(&args[AT])?).ok()?;
    (count < args.len() - AT).then(|| AT + 1..AT + 1 + count)
}

fn stream_keys(args: &[Bytes]) -> Option<Range<usize>> {
    Some(streams::Read::parse(args).ok()?.keys)
}

fn block_option(args: &[Bytes]) -> Option<Blocking> {
    streams::Read::parse(args).ok()?.blocking
}

fn first_timeout(args: &[Bytes]) -> Option<Blocking> {
    last_timeout(&args[..2])
}

fn last_timeout(args: &[Bytes]) -> Option<Blocking> {
    let timeout_ms = arguments::timeout_seconds(args.last()?).ok()?;
    Some(Blocking { timeout_ms })
}

fn set_reveals_value(args: &[Bytes]) -> bool {
    contains_any(&args[3..], &["GET", "IFEQ", "IFNE"])
}

fn set_only_overwrites(args: &[Bytes]) -> bool {
    let options = &args[3..];
    match options {
        [] => true,
        [_, _] => contains_any(&options[..1], &["EX", "PX", "EXAT", "PXAT"]),
        _ => false,
    }
}

fn has_incr_option(args: &[Bytes]) -> bool {
    contains_any(args, &["INCR"])
}

/// Returns true if the new name of a key takes no more space than the old one.
fn new_name_fits(args: &[Bytes]) -> bool {
    matches!(args, [_, old, new] if new.len() <= old.len())
}

/// Returns true for the subcommands of XGROUP that add no record.
fn creates_nothing(args: &[Bytes]) -> bool {
    contains_any(&args[1..2], &["DELCONSUMER", "DESTROY", "SETID"])
}

fn is_kill(args: &[Bytes]) -> bool {
    matches!(args, [_, subcommand] if subcommand.eq_ignore_ascii_case(b"KILL"))
}

fn is_tracking(args: &[Bytes]) -> bool {
    matches!(args, [_, subcommand, ..] if subcommand.eq_ignore_ascii_case(b"TRACKING"))
}

/// Returns true if one of `args` is one of `words`, ignoring case.
fn contains_any(args: &[Bytes], words: &[&str]) -> bool {
    args.iter().any(|arg| {
        words
            .iter()
            .any(|word| arg.eq_ignore_ascii_case(word.as_bytes()))
    })
}

const fn read(name: &'static str, arity: i8, keys: KeyPositions, run: Run) -> Spec {
    Spec {
        name,
        arity,
        kind: CommandKind::Read,
        keys,
        movable_keys: None,
        access: KeyAccess::Read,
        channels: Channels::None,
        wait: None,
        kind_of: None,
        flags: 0,
        conditional_flags: 0,
        condition: |_| false,
        has_subcommands: false,
        run,
    }
}

const fn write(name: &'static str, arity: i8, keys: KeyPositions, run: Run) -> Spec {
    Spec {
        kind: CommandKind::Write,
        access: KeyAccess::ReadWrite,
        ..read(name, arity, keys, run)
    }
}

const fn script(name: &'static str, arity: i8) -> Spec {
    Spec {
        kind: CommandKind::Script,
        access: KeyAccess::ReadWrite,
        flags: SLOW,
        ..read(name, arity, NO_KEYS, scripts::run)
    }
}

const fn connection(name: &'static str, arity: i8, keys: KeyPositions) -> Spec {
    Spec {
        kind: CommandKind::Connection,
        access: KeyAccess::ReadWrite,
        ..read(name, arity, keys, needs_connection)
    }
}

/// Returns a command that starts or ends subscriptions.
const fn subscription(name: &'static str, arity: i8) -> Spec {
    connection(name, arity, NO_KEYS).with(CHANGES_MESSAGES | WHILE_SUBSCRIBED)
}

/// Returns a command that only describes the server.
const fn status(name: &'static str, arity: i8) -> Spec {
    Spec {
        run: scripts::ask_host,
        ..connection(name, arity, NO_KEYS).with(IN_SCRIPTS)
    }
}

/// Returns a command about the server whose subcommands differ in their effect on the data.
const fn server(name: &'static str, kind_of: fn(&[Bytes]) -> CommandKind, run: Run) -> Spec {
    Spec {
        kind_of: Some(kind_of),
        run,
        ..connection(name, -2, NO_KEYS).with_subcommands()
    }
}

/// All commands. Each command also needs a line in `syntax.txt`.
///
/// The number after a name is the [arity](Spec::arity): 3 means exactly three arguments including
/// the name, and -3 means at least three.
pub(crate) static COMMANDS: &[Spec] = &[
    // Strings, keys, scripts, connections and the server
    server("ACL", acl::kind, acl::run),
    write("APPEND", 3, ONE_KEY, strings::append).access(KeyAccess::Write),
    connection("ATTEST", -2, NO_KEYS)
        .with_subcommands()
        .access(KeyAccess::Read),
    connection("AUTH", -2, NO_KEYS).with(NO_LOGIN | WHILE_LOADING),
    connection("BGSAVE", -1, NO_KEYS),
    connection("CLIENT", -2, NO_KEYS)
        .with_subcommands()
        .with(WHILE_LOADING)
        .with_if(CHANGES_MESSAGES, is_tracking),
    connection("CLUSTER", -2, NO_KEYS).with_subcommands(),
    status("COMMAND", -1).with_subcommands().with(WHILE_LOADING),
    server("CONFIG", stored_settings::kind, stored_settings::run),
    write("COPY", -3, TWO_KEYS, generic::copy).access(KeyAccess::ReadFirstWriteRest),
    read("DBSIZE", 1, NO_KEYS, generic::dbsize).with(SLOW),
    write("DECR", 2, ONE_KEY, counters::decr),
    write("DECRBY", 3, ONE_KEY, counters::decrby),
    write("DEL", -2, ALL_KEYS, generic::del)
        .with(ALLOW_OOM | IGNORES_VALUES)
        .access(KeyAccess::Write),
    write("DELEX", -2, ONE_KEY, strings::delex).with(ALLOW_OOM),
    write("DELIFEQ", 3, ONE_KEY, strings::delifeq).with(ALLOW_OOM),
    connection("DISCARD", 1, NO_KEYS).with(NOT_QUEUED | WHILE_LOADING),
    read("ECHO", 2, NO_KEYS, generic::echo).with(NO_DATA),
    script("EVAL", -3).with_keys(counted_keys::<2>),
    script("EVALSHA", -3).with_keys(counted_keys::<2>),
    script("EVALSHA_RO", -3)
        .with_keys(counted_keys::<2>)
        .access(KeyAccess::Read),
    script("EVAL_RO", -3)
        .with_keys(counted_keys::<2>)
        .access(KeyAccess::Read),
    connection("EXEC", 1, NO_KEYS).with(NOT_QUEUED | WHILE_LOADING),
    read("EXISTS", -2, ALL_KEYS, generic::exists).access(KeyAccess::Metadata),
    write("EXPIRE", -3, ONE_KEY, expiry::expire)
        .with(ALLOW_OOM)
        .access(KeyAccess::Write),
    write("EXPIREAT", -3, ONE_KEY, expiry::expireat)
        .with(ALLOW_OOM)
        .access(KeyAccess::Write),
    read("EXPIRETIME", 2, ONE_KEY, expiry::expiretime),
    script("FCALL", -3).with_keys(counted_keys::<2>),
    script("FCALL_RO", -3)
        .with_keys(counted_keys::<2>)
        .access(KeyAccess::Read),
    write("FLUSHALL", -1, NO_KEYS, generic::flushall).with(SLOW | ALLOW_OOM),
    write("FLUSHDB", -1, NO_KEYS, generic::flushdb).with(SLOW | ALLOW_OOM),
    script("FUNCTION", -2)
        .with_subcommands()
        .with_if(KILLS_SCRIPT, is_kill),
    read("GET", 2, ONE_KEY, strings::get),
    read("GETBIT", 3, ONE_KEY, bitmaps::getbit),
    write("GETDEL", 2, ONE_KEY, strings::getdel).with(ALLOW_OOM),
    write("GETEX", -2, ONE_KEY, strings::getex).with(ALLOW_OOM),
    read("GETRANGE", 4, ONE_KEY, strings::getrange),
    write("GETSET", 3, ONE_KEY, strings::getset),
    connection("HELLO", -1, NO_KEYS).with(NO_LOGIN | WHILE_LOADING),
    write("INCR", 2, ONE_KEY, counters::incr),
    write("INCRBY", 3, ONE_KEY, counters::incrby),
    write("INCRBYFLOAT", 3, ONE_KEY, counters::incrbyfloat),
    status("INFO", -1).with(WHILE_LOADING),
    read("KEYS", 2, NO_KEYS, scan::keys).with(SLOW),
    status("LASTSAVE", 1),
    read("MEMORY", -2, NO_KEYS, inspect::memory)
        .with_subcommands()
        .access(KeyAccess::Metadata),
    read("MGET", -2, ALL_KEYS, strings::mget),
    connection("MONITOR", 1, NO_KEYS).with(CHANGES_MESSAGES),
    write("MSET", -3, KEY_VALUE_PAIRS, strings::mset)
        .with(IGNORES_VALUES)
        .access(KeyAccess::Write),
    write("MSETNX", -3, KEY_VALUE_PAIRS, strings::msetnx).access(KeyAccess::Write),
    connection("MULTI", 1, NO_KEYS).with(NOT_QUEUED | WHILE_LOADING),
    read("OBJECT", -2, NO_KEYS, inspect::object)
        .with_subcommands()
        .access(KeyAccess::Metadata),
    write("PERSIST", 2, ONE_KEY, expiry::persist)
        .with(ALLOW_OOM)
        .access(KeyAccess::Write),
    write("PEXPIRE", -3, ONE_KEY, expiry::pexpire)
        .with(ALLOW_OOM)
        .access(KeyAccess::Write),
    write("PEXPIREAT", -3, ONE_KEY, expiry::pexpireat)
        .with(ALLOW_OOM)
        .access(KeyAccess::Write),
    read("PEXPIRETIME", 2, ONE_KEY, expiry::pexpiretime),
    read("PING", -1, NO_KEYS, generic::ping).with(NO_DATA),
    write("PSETEX", 4, ONE_KEY, strings::psetex)
        .with(IGNORES_VALUES)
        .access(KeyAccess::Write),
    read("PTTL", 2, ONE_KEY, expiry::pttl),
    connection("QUIT", -1, NO_KEYS).with(NO_LOGIN | NOT_QUEUED | WHILE_LOADING | WHILE_SUBSCRIBED),
    read("RANDOMKEY", 1, NO_KEYS, inspect::randomkey).with(SLOW),
    connection("READONLY", 1, NO_KEYS).with(WHILE_LOADING),
    connection("READWRITE", 1, NO_KEYS).with(WHILE_LOADING),
    write("RENAME", 3, TWO_KEYS, generic::rename)
        .access(KeyAccess::Move)
        .with_if(ALLOW_OOM, new_name_fits),
    write("RENAMENX", 3, TWO_KEYS, generic::renamenx)
        .access(KeyAccess::Move)
        .with_if(ALLOW_OOM, new_name_fits),
    connection("RESET", 1, NO_KEYS).with(NO_LOGIN | NOT_QUEUED | WHILE_LOADING | WHILE_SUBSCRIBED),
    connection("ROLE", 1, NO_KEYS),
    connection("SAVE", -1, NO_KEYS),
    read("SCAN", -2, NO_KEYS, scan::scan).with(SLOW | IGNORES_VALUES),
    script("SCRIPT", -2)
        .with_subcommands()
        .with_if(KILLS_SCRIPT, is_kill),
    Spec {
        run: generic::select,
        ..connection("SELECT", 2, NO_KEYS).with(IN_SCRIPTS | WHILE_LOADING)
    },
    connection("SENTINEL", -2, NO_KEYS).with_subcommands(),
    write("SET", -3, ONE_KEY, strings::set)
        .access(KeyAccess::WriteAndReadIf(set_reveals_value))
        .with_if(IGNORES_VALUES, set_only_overwrites),
    write("SETBIT", 4, ONE_KEY, bitmaps::setbit),
    write("SETEX", 4, ONE_KEY, strings::setex)
        .with(IGNORES_VALUES)
        .access(KeyAccess::Write),
    write("SETNX", 3, ONE_KEY, strings::setnx).access(KeyAccess::Write),
    write("SETRANGE", 4, ONE_KEY, strings::setrange).access(KeyAccess::Write),
    connection("SLOWLOG", -2, NO_KEYS).with_subcommands(),
    read("STRLEN", 2, ONE_KEY, strings::strlen).access(KeyAccess::Metadata),
    read("TIME", 1, NO_KEYS, inspect::time).with(ONLY_TIME),
    read("TOUCH", -2, ALL_KEYS, generic::touch).access(KeyAccess::Metadata),
    read("TTL", 2, ONE_KEY, expiry::ttl),
    read("TYPE", 2, ONE_KEY, generic::type_of).access(KeyAccess::Metadata),
    write("UNLINK", -2, ALL_KEYS, generic::del)
        .with(ALLOW_OOM | IGNORES_VALUES)
        .access(KeyAccess::Write),
    connection("UNWATCH", 1, NO_KEYS).with(WHILE_LOADING),
    connection("WAIT", 3, NO_KEYS),
    connection("WAITAOF", 4, NO_KEYS),
    connection("WATCH", -2, ALL_KEYS)
        .access(KeyAccess::Metadata)
        .with(NOT_QUEUED),
    // Publish and subscribe
    subscription("PSUBSCRIBE", -2).channels(Channels::Patterns),
    write("PUBLISH", 3, NO_KEYS, pubsub::publish)
        .with(ALLOW_OOM)
        .channels(Channels::First),
    server("PUBSUB", pubsub::kind, pubsub::run).with(IN_SCRIPTS),
    subscription("PUNSUBSCRIBE", -1),
    write("SPUBLISH", 3, NO_KEYS, pubsub::spublish)
        .with(ALLOW_OOM)
        .channels(Channels::First),
    subscription("SSUBSCRIBE", -2).channels(Channels::All),
    subscription("SUBSCRIBE", -2).channels(Channels::All),
    subscription("SUNSUBSCRIBE", -1),
    subscription("UNSUBSCRIBE", -1),
    // Hashes
    write("HDEL", -3, ONE_KEY, hashes::hdel)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    read("HEXISTS", 3, ONE_KEY, hashes::hexists).access(KeyAccess::Metadata),
    read("HGET", 3, ONE_KEY, hashes::hget),
    read("HGETALL", 2, ONE_KEY, hashes::hgetall),
    write("HINCRBY", 4, ONE_KEY, hashes::hincrby),
    write("HINCRBYFLOAT", 4, ONE_KEY, hashes::hincrbyfloat),
    read("HKEYS", 2, ONE_KEY, hashes::hkeys),
    read("HLEN", 2, ONE_KEY, hashes::hlen).access(KeyAccess::Metadata),
    read("HMGET", -3, ONE_KEY, hashes::hmget),
    write("HMSET", -4, ONE_KEY, hashes::hmset).access(KeyAccess::Write),
    read("HRANDFIELD", -2, ONE_KEY, hashes::hrandfield),
    read("HSCAN", -3, ONE_KEY, hashes::hscan),
    write("HSET", -4, ONE_KEY, hashes::hset).access(KeyAccess::Write),
    write("HSETNX", 4, ONE_KEY, hashes::hsetnx).access(KeyAccess::Write),
    read("HSTRLEN", 3, ONE_KEY, hashes::hstrlen).access(KeyAccess::Metadata),
    read("HVALS", 2, ONE_KEY, hashes::hvals),
    // Lists
    write("BLMOVE", 6, TWO_KEYS, lists::blmove)
        .with(FREES_SPACE)
        .blocks(Kind::List, last_timeout)
        .access(KeyAccess::Move),
    write("BLMPOP", -5, NO_KEYS, lists::blmpop)
        .with_keys(counted_keys::<2>)
        .with(FREES_SPACE)
        .blocks(Kind::List, first_timeout),
    write("BLPOP", -3, ALL_KEYS_BUT_LAST, lists::blpop)
        .with(FREES_SPACE)
        .blocks(Kind::List, last_timeout),
    write("BRPOP", -3, ALL_KEYS_BUT_LAST, lists::brpop)
        .with(FREES_SPACE)
        .blocks(Kind::List, last_timeout),
    write("BRPOPLPUSH", 4, TWO_KEYS, lists::brpoplpush)
        .with(FREES_SPACE)
        .blocks(Kind::List, last_timeout)
        .access(KeyAccess::Move),
    read("LINDEX", 3, ONE_KEY, lists::lindex),
    write("LINSERT", 5, ONE_KEY, lists::linsert).access(KeyAccess::Write),
    read("LLEN", 2, ONE_KEY, lists::llen).access(KeyAccess::Metadata),
    write("LMOVE", 5, TWO_KEYS, lists::lmove)
        .with(FREES_SPACE)
        .access(KeyAccess::Move),
    write("LMPOP", -4, NO_KEYS, lists::lmpop)
        .with_keys(counted_keys::<1>)
        .with(FREES_SPACE),
    write("LPOP", -2, ONE_KEY, lists::lpop).with(FREES_SPACE),
    read("LPOS", -3, ONE_KEY, lists::lpos),
    write("LPUSH", -3, ONE_KEY, lists::lpush).access(KeyAccess::Write),
    write("LPUSHX", -3, ONE_KEY, lists::lpushx).access(KeyAccess::Write),
    read("LRANGE", 4, ONE_KEY, lists::lrange),
    write("LREM", 4, ONE_KEY, lists::lrem)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    write("LSET", 4, ONE_KEY, lists::lset).access(KeyAccess::Write),
    write("LTRIM", 4, ONE_KEY, lists::ltrim)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    write("RPOP", -2, ONE_KEY, lists::rpop).with(FREES_SPACE),
    write("RPOPLPUSH", 3, TWO_KEYS, lists::rpoplpush)
        .with(FREES_SPACE)
        .access(KeyAccess::Move),
    write("RPUSH", -3, ONE_KEY, lists::rpush).access(KeyAccess::Write),
    write("RPUSHX", -3, ONE_KEY, lists::rpushx).access(KeyAccess::Write),
    // Sets
    write("SADD", -3, ONE_KEY, sets::sadd).access(KeyAccess::Write),
    read("SCARD", 2, ONE_KEY, sets::scard).access(KeyAccess::Metadata),
    read("SDIFF", -2, ALL_KEYS, sets::sdiff),
    write("SDIFFSTORE", -3, ALL_KEYS, sets::sdiffstore).access(KeyAccess::WriteFirstReadRest),
    read("SINTER", -2, ALL_KEYS, sets::sinter),
    read("SINTERCARD", -3, NO_KEYS, sets::sintercard).with_keys(counted_keys::<1>),
    write("SINTERSTORE", -3, ALL_KEYS, sets::sinterstore).access(KeyAccess::WriteFirstReadRest),
    read("SISMEMBER", 3, ONE_KEY, sets::sismember).access(KeyAccess::Metadata),
    read("SMEMBERS", 2, ONE_KEY, sets::smembers),
    read("SMISMEMBER", -3, ONE_KEY, sets::smismember),
    write("SMOVE", 4, TWO_KEYS, sets::smove)
        .with(FREES_SPACE)
        .access(KeyAccess::Move),
    write("SPOP", -2, ONE_KEY, sets::spop).with(FREES_SPACE),
    read("SRANDMEMBER", -2, ONE_KEY, sets::srandmember),
    write("SREM", -3, ONE_KEY, sets::srem)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    read("SSCAN", -3, ONE_KEY, sets::sscan),
    read("SUNION", -2, ALL_KEYS, sets::sunion),
    write("SUNIONSTORE", -3, ALL_KEYS, sets::sunionstore).access(KeyAccess::WriteFirstReadRest),
    // Sorted sets
    write("BZMPOP", -5, NO_KEYS, sorted_sets::bzmpop)
        .with_keys(counted_keys::<2>)
        .with(FREES_SPACE)
        .blocks(Kind::SortedSet, first_timeout),
    write("BZPOPMAX", -3, ALL_KEYS_BUT_LAST, sorted_sets::bzpopmax)
        .with(FREES_SPACE)
        .blocks(Kind::SortedSet, last_timeout),
    write("BZPOPMIN", -3, ALL_KEYS_BUT_LAST, sorted_sets::bzpopmin)
        .with(FREES_SPACE)
        .blocks(Kind::SortedSet, last_timeout),
    write("ZADD", -4, ONE_KEY, sorted_sets::zadd)
        .access(KeyAccess::WriteAndReadIf(has_incr_option)),
    read("ZCARD", 2, ONE_KEY, sorted_sets::zcard).access(KeyAccess::Metadata),
    read("ZCOUNT", 4, ONE_KEY, sorted_sets::zcount),
    read("ZDIFF", -3, NO_KEYS, sorted_sets::zdiff).with_keys(counted_keys::<1>),
    write("ZDIFFSTORE", -4, ONE_KEY, sorted_sets::zdiffstore)
        .with_keys(counted_keys::<2>)
        .access(KeyAccess::WriteFirstReadRest),
    write("ZINCRBY", 4, ONE_KEY, sorted_sets::zincrby),
    read("ZINTER", -3, NO_KEYS, sorted_sets::zinter).with_keys(counted_keys::<1>),
    read("ZINTERCARD", -3, NO_KEYS, sorted_sets::zintercard).with_keys(counted_keys::<1>),
    write("ZINTERSTORE", -4, ONE_KEY, sorted_sets::zinterstore)
        .with_keys(counted_keys::<2>)
        .access(KeyAccess::WriteFirstReadRest),
    read("ZLEXCOUNT", 4, ONE_KEY, sorted_sets::zlexcount),
    write("ZMPOP", -4, NO_KEYS, sorted_sets::zmpop)
        .with_keys(counted_keys::<1>)
        .with(FREES_SPACE),
    read("ZMSCORE", -3, ONE_KEY, sorted_sets::zmscore),
    write("ZPOPMAX", -2, ONE_KEY, sorted_sets::zpopmax).with(FREES_SPACE),
    write("ZPOPMIN", -2, ONE_KEY, sorted_sets::zpopmin).with(FREES_SPACE),
    read("ZRANDMEMBER", -2, ONE_KEY, sorted_sets::zrandmember),
    read("ZRANGE", -4, ONE_KEY, sorted_sets::zrange),
    read("ZRANGEBYLEX", -4, ONE_KEY, sorted_sets::zrangebylex),
    read("ZRANGEBYSCORE", -4, ONE_KEY, sorted_sets::zrangebyscore),
    write("ZRANGESTORE", -5, TWO_KEYS, sorted_sets::zrangestore)
        .access(KeyAccess::WriteFirstReadRest),
    read("ZRANK", -3, ONE_KEY, sorted_sets::zrank),
    write("ZREM", -3, ONE_KEY, sorted_sets::zrem)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    write("ZREMRANGEBYLEX", 4, ONE_KEY, sorted_sets::zremrangebylex)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    write("ZREMRANGEBYRANK", 4, ONE_KEY, sorted_sets::zremrangebyrank)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    write(
        "ZREMRANGEBYSCORE",
        4,
        ONE_KEY,
        sorted_sets::zremrangebyscore,
    )
    .with(FREES_SPACE)
    .access(KeyAccess::Write),
    read("ZREVRANGE", -4, ONE_KEY, sorted_sets::zrevrange),
    read("ZREVRANGEBYLEX", -4, ONE_KEY, sorted_sets::zrevrangebylex),
    read(
        "ZREVRANGEBYSCORE",
        -4,
        ONE_KEY,
        sorted_sets::zrevrangebyscore,
    ),
    read("ZREVRANK", -3, ONE_KEY, sorted_sets::zrevrank),
    read("ZSCAN", -3, ONE_KEY, sorted_sets::zscan),
    read("ZSCORE", 3, ONE_KEY, sorted_sets::zscore),
    read("ZUNION", -3, NO_KEYS, sorted_sets::zunion).with_keys(counted_keys::<1>),
    write("ZUNIONSTORE", -4, ONE_KEY, sorted_sets::zunionstore)
        .with_keys(counted_keys::<2>)
        .access(KeyAccess::WriteFirstReadRest),
    // Streams
    write("XACK", -4, ONE_KEY, streams::xack)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    write("XADD", -5, ONE_KEY, streams::xadd).access(KeyAccess::Write),
    write("XAUTOCLAIM", -6, ONE_KEY, streams::xautoclaim).with(FREES_SPACE),
    write("XCLAIM", -6, ONE_KEY, streams::xclaim).with(FREES_SPACE),
    write("XDEL", -3, ONE_KEY, streams::xdel)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    write("XGROUP", -2, NO_KEYS, streams::xgroup)
        .with_if(FREES_SPACE, creates_nothing)
        .with_subcommands()
        .access(KeyAccess::Write),
    read("XINFO", -2, NO_KEYS, streams::xinfo).with_subcommands(),
    read("XLEN", 2, ONE_KEY, streams::xlen).access(KeyAccess::Metadata),
    read("XPENDING", -3, ONE_KEY, streams::xpending),
    read("XRANGE", -4, ONE_KEY, streams::xrange),
    read("XREAD", -4, NO_KEYS, streams::xread)
        .with_keys(stream_keys)
        .blocks(Kind::Stream, block_option),
    write("XREADGROUP", -7, NO_KEYS, streams::xread)
        .with_keys(stream_keys)
        .with(FREES_SPACE)
        .blocks(Kind::Stream, block_option),
    read("XREVRANGE", -4, ONE_KEY, streams::xrevrange),
    write("XSETID", -3, ONE_KEY, streams::xsetid).access(KeyAccess::Write),
    write("XTRIM", -4, ONE_KEY, streams::xtrim)
        .with(FREES_SPACE)
        .access(KeyAccess::Write),
    // Bitmaps, HyperLogLog and geo
    read("BITCOUNT", -2, ONE_KEY, bitmaps::bitcount),
    write("BITFIELD", -2, ONE_KEY, bitmaps::bitfield),
    read("BITFIELD_RO", -2, ONE_KEY, bitmaps::bitfield_ro),
    write("BITOP", -4, ALL_KEYS_BUT_FIRST, bitmaps::bitop).access(KeyAccess::WriteFirstReadRest),
    read("BITPOS", -3, ONE_KEY, bitmaps::bitpos),
    write("GEOADD", -5, ONE_KEY, geo::geoadd).access(KeyAccess::Write),
    read("GEODIST", -4, ONE_KEY, geo::geodist),
    read("GEOHASH", -2, ONE_KEY, geo::geohash),
    read("GEOPOS", -2, ONE_KEY, geo::geopos),
    write("GEORADIUS", -6, ONE_KEY, geo::georadius)
        .with_keys(geo::target_key)
        .access(KeyAccess::ReadFirstWriteRest),
    write("GEORADIUSBYMEMBER", -5, ONE_KEY, geo::by_member)
        .with_keys(geo::target_key)
        .access(KeyAccess::ReadFirstWriteRest),
    read("GEORADIUSBYMEMBER_RO", -5, ONE_KEY, geo::by_member_ro),
    read("GEORADIUS_RO", -6, ONE_KEY, geo::georadius_ro),
    read("GEOSEARCH", -7, ONE_KEY, geo::geosearch),
    write("GEOSEARCHSTORE", -8, TWO_KEYS, geo::geosearchstore)
        .access(KeyAccess::WriteFirstReadRest),
    write("PFADD", -2, ONE_KEY, hyperloglog::pfadd).access(KeyAccess::Write),
    read("PFCOUNT", -2, ALL_KEYS, hyperloglog::pfcount),
    write("PFMERGE", -2, ALL_KEYS, hyperloglog::pfmerge).access(KeyAccess::MergeIntoFirst),
    // More commands for keys, strings and the server
    read("LCS", -3, TWO_KEYS, lcs::lcs).with(SLOW),
    status("LOLWUT", -1),
    write("MOVE", 3, ONE_KEY, generic::move_key).with(ALLOW_OOM),
    write("SORT", -2, ONE_KEY, sort::sort)
        .with_keys(sort::target_key)
        .access(KeyAccess::ReadFirstWriteRest),
    read("SORT_RO", -2, ONE_KEY, sort::sort_ro),
    read("SUBSTR", 4, ONE_KEY, strings::getrange),
    // Serialised values
    read("DUMP", 2, ONE_KEY, serialised::dump),
    write("RESTORE", -4, ONE_KEY, serialised::restore).access(KeyAccess::Write),
];

/// The documentation of each command, in the order of [`COMMANDS`].
pub(crate) static SYNTAX: LazyLock<Vec<&Syntax>> = LazyLock::new(|| {
    let syntax = |spec: &Spec| Syntax::find(spec.name).expect("`syntax.txt` has every command");
    COMMANDS.iter().map(syntax).collect()
});

/// The position of a command in the table of all commands. It may change between releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommandId(usize);

impl CommandId {
    /// Returns the ids of all commands, in ascending order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..COMMANDS.len()).map(Self)
    }

    /// Returns the command again without a search. [`Command::parse`] must have found this id for
    /// the same `args`.
    #[inline]
    pub fn with_args(self, args: &[Bytes]) -> Command<'_> {
        Command {
            spec: &COMMANDS[self.0],
            args,
        }
    }

    /// Returns the position, counted from 0.
    pub fn index(self) -> usize {
        self.0
    }

    /// Returns the name of the command in capitals.
    pub fn name(self) -> &'static str {
        COMMANDS[self.0].name
    }

    /// Returns the name of the command as it appears in statistics.
    pub fn lowercase_name(self) -> String {
        self.name().to_ascii_lowercase()
    }
}

/// A command with a known name and a valid number of arguments. As in Redis, the options are
/// checked only when the command is executed.
#[derive(Clone, Copy)]
pub struct Command<'a> {
    pub(crate) spec: &'static Spec,
    pub(crate) args: &'a [Bytes],
}

impl<'a> Command<'a> {
    /// Finds the command for `args`, which begin with its name.
    ///
    /// # Errors
    /// The error reply for an unknown command or a wrong number of arguments.
    #[inline]
    pub fn parse(args: &'a [Bytes]) -> std::result::Result<Self, Reply> {
        let name = args.first().map_or(&b""[..], |name| &name[..]);
        let Some(spec) = find(name) else {
            return Err(unsupported::refusal(name).unwrap_or_else(|| unknown_command(args)));
        };

        let wanted = usize::from(spec.arity.unsigned_abs());
        let fits = if spec.arity < 0 {
            args.len() >= wanted
        } else {
            args.len() == wanted
        };
        if !fits {
            return Err(wrong_arity(&spec.name.to_ascii_lowercase()));
        }
        Ok(Self { spec, args })
    }

    /// Works like [`Command::parse`], and also checks the subcommand. So it refuses the internal
    /// subcommands that servers send, and the commands that the configuration disables.
    ///
    /// # Errors
    /// The error reply for an unknown command or subcommand, or a wrong number of arguments.
    #[inline]
    pub fn parse_for_client(args: &'a [Bytes]) -> std::result::Result<Self, Reply> {
        let command = Self::parse(args)?;
        if restrictions::is_disabled(command.name()) {
            return Err(unknown_command(args));
        }
        command.subcommand()?;
        Ok(command)
    }

    /// Returns the position of the command in the table of all commands.
    #[inline]
    pub fn id(&self) -> CommandId {
        let position = COMMANDS.element_offset(self.spec);
        CommandId(position.expect("every command comes from the table"))
    }

    /// Returns the name in capitals.
    pub fn name(&self) -> &'static str {
        self.spec.name
    }

    /// Returns the command's effect on the data.
    #[inline]
    pub fn kind(&self) -> CommandKind {
        self.spec
            .kind_of
            .map_or(self.spec.kind, |kind_of| kind_of(self.args))
    }

    /// Returns true for ACL, CONFIG and PUBSUB, some of whose subcommands use the data.
    pub fn is_about_server(&self) -> bool {
        self.spec.kind_of.is_some()
    }

    /// Returns true if scripts may call the command.
    pub fn is_allowed_in_scripts(&self) -> bool {
        self.spec.is_allowed_in_scripts()
    }

    /// Returns true for SCRIPT KILL and FUNCTION KILL. They must not wait for the running script.
    #[inline]
    pub fn kills_script(&self) -> bool {
        self.has(KILLS_SCRIPT)
    }

    /// Returns true for the commands that start or end messages to the client: those about
    /// subscriptions, MONITOR and CLIENT TRACKING.
    pub fn changes_messages(&self) -> bool {
        self.has(CHANGES_MESSAGES)
    }

    /// Returns false for the commands that every client may send.
    pub fn needs_login(&self) -> bool {
        !self.has(NO_LOGIN)
    }

    /// Returns false for the commands that are executed at once, even after MULTI.
    pub fn can_be_queued(&self) -> bool {
        !self.has(NOT_QUEUED)
    }

    /// Returns true if the command works while the server opens its data. Clients send such
    /// commands when they connect, or the commands change only the connection.
    pub fn is_allowed_while_loading(&self) -> bool {
        self.has(WHILE_LOADING)
    }

    /// Returns true if a subscriber with RESP2 may send the command, and gets its usual reply.
    pub fn is_allowed_while_subscribed(&self) -> bool {
        self.has(WHILE_SUBSCRIBED)
    }

    /// Returns whether the command may write.
    #[inline]
    pub fn is_write(&self) -> bool {
        matches!(self.kind(), CommandKind::Write | CommandKind::Script)
    }

    /// Returns true for EVAL_RO, EVALSHA_RO and FCALL_RO.
    #[inline]
    pub fn is_read_only_script(&self) -> bool {
        self.spec.kind == CommandKind::Script && matches!(self.spec.access, KeyAccess::Read)
    }

    /// Returns the arguments, beginning with the name.
    pub fn args(&self) -> &'a [Bytes] {
        self.args
    }

    /// Returns true for the writes that are refused above the memory limit.
    pub fn adds_data(&self) -> bool {
        self.spec.may_add_data() && !self.has(ALLOW_OOM | FREES_SPACE)
    }

    /// Returns how long this call waits if it finds nothing; `None` if it does not wait.
    #[inline]
    pub fn blocking(&self) -> Option<Blocking> {
        (self.spec.wait?.find)(self.args)
    }

    /// Returns true if the command runs a script, works on all keys, or takes quadratic time.
    pub fn can_be_slow(&self) -> bool {
        self.spec.flags & SLOW != 0
    }

    /// Returns false for PING and ECHO.
    pub fn needs_data(&self) -> bool {
        self.spec.flags & NO_DATA == 0
    }

    /// Returns true if the command only removes, lists or overwrites keys.
    pub fn ignores_values(&self) -> bool {
        self.has(IGNORES_VALUES)
    }

    /// Returns the database for the next command, after this one has got `reply`. Only a SELECT
    /// that was not refused leaves the database of `context`.
    pub fn database_after(&self, reply: &Reply, context: &Context<'_>) -> Database {
        match reply {
            Reply::Error(_) => context.database,
            _ => self.selected().unwrap_or(context.database),
        }
    }

    /// Returns the database that this command selects, or `None` if it is not a valid SELECT.
    pub fn selected(&self) -> Option<Database> {
        let index = self.args.get(1).filter(|_| self.name() == "SELECT")?;
        arguments::database(index).ok()
    }

    /// Returns the message that this command publishes, if it is PUBLISH or SPUBLISH.
    pub fn message(&self) -> Option<Message> {
        let kind = match self.name() {
            "PUBLISH" => MessageKind::Plain,
            "SPUBLISH" => MessageKind::Shard,
            _ => return None,
        };
        Some(Message::from_args(kind, self.args))
    }

    /// Returns the list of subcommands if this call is the subcommand HELP.
    pub fn help(&self) -> Option<Reply> {
        let is_help = self.spec.has_subcommands && self.args.get(1)?.eq_ignore_ascii_case(b"HELP");
        is_help.then(|| subcommand::help(self.name()))
    }

    /// Returns the subcommand, if there is one. Fails like [`subcommand::check`].
    #[inline]
    pub(crate) fn subcommand(&self) -> std::result::Result<Option<&'static Syntax>, Reply> {
        if !self.spec.has_subcommands || self.args.len() < 2 {
            return Ok(None);
        }
        subcommand::check(self.name(), self.args).map(Some)
    }

    /// Returns the keys among the arguments. Commands over the whole keyspace, such as KEYS and
    /// FLUSHDB, have none.
    pub fn keys(&self) -> impl Iterator<Item = &'a Bytes> + use<'a> {
        let KeyPositions { first, last, step } = self.spec.keys;
        let end = match last {
            0 => 0,
            last if last < 0 => self.args.len() + 1 - usize::from(last.unsigned_abs()),
            last => usize::from(last.unsigned_abs()) + 1,
        };
        let first = usize::from(first.unsigned_abs());
        let step = step.unsigned_abs();

        let movable = self.spec.movable_keys.and_then(|find| find(self.args));
        let subcommand = self.subcommand().ok().flatten();
        let of_subcommand = subcommand.filter(|subcommand| subcommand.begins_with_key());

        self.args[..end]
            .iter()
            .skip(first)
            .step_by(usize::from(step).max(1))
            .chain(&self.args[movable.unwrap_or_default()])
            .chain(of_subcommand.and(self.args.get(2)))
    }

    /// Returns true if this call has `flag`, always or because of its arguments.
    #[inline]
    fn has(&self, flag: u16) -> bool {
        let spec = self.spec;
        spec.flags & flag != 0
            || (spec.conditional_flags & flag != 0 && (spec.condition)(self.args))
    }
}

/// Executes `command`: returns the reply, and appends the changes to `batch`. An error such as a
/// wrong syntax or an overflow is also a reply. If the command removes or moves an element of a
/// collection, it sets [`Batch::frees_space`].
///
/// # Errors
/// Reading failed, or the stored data has an unknown format. The batch is then unchanged.
pub fn execute(command: &Command<'_>, context: &Context<'_>, batch: &mut Batch) -> Result<Reply> {
    if let Some(user) = context.user
        && let Err(refusal) = user.check(command)
    {
        return Ok(refusal);
    }
    if context.is_full && command.adds_data() {
        return Ok(Reply::error(OUT_OF_MEMORY));
    }

    let before = batch.len();
    let result = (command.spec.run)(command.args, context, batch);
    if result.is_err() {
        batch.truncate(before);
    } else if batch.len() > before && command.has(FREES_SPACE) {
        batch.set_frees_space(true);
    }
    into_reply(result)
}

/// Returns the command called `name`, ignoring case.
#[inline]
pub(crate) fn find(name: &[u8]) -> Option<&'static Spec> {
    COMMANDS.get(position(name)?)
}

/// Returns the index in [`COMMANDS`] of the command called `name`, ignoring case.
#[inline]
pub(crate) fn position(name: &[u8]) -> Option<usize> {
    let mut slot = first_slot(name.get(..MAX_NAME_BYTES).unwrap_or(name));
    loop {
        let index = usize::from(SLOTS[slot]);
        if name.eq_ignore_ascii_case(COMMANDS.get(index)?.name.as_bytes()) {
            return Some(index);
        }
        slot = (slot + 1) % SLOT_COUNT;
    }
}

const MAX_NAME_BYTES: usize = 32;
const SLOT_COUNT: usize = 1024;
/// The content of an unused slot. It is not an index in [`COMMANDS`], so it ends a search.
const EMPTY_SLOT: u16 = u16::MAX;

/// A hash table with linear probing, from names to indexes in [`COMMANDS`].
static SLOTS: [u16; SLOT_COUNT] = {
    let mut slots = [EMPTY_SLOT; SLOT_COUNT];
    let mut index = 0;

    while index < COMMANDS.len() {
        let mut slot = first_slot(COMMANDS[index].name.as_bytes());
        while slots[slot] != EMPTY_SLOT {
            slot = (slot + 1) % SLOT_COUNT;
        }
        slots[slot] = index as u16;
        index += 1;
    }
    slots
};

/// Returns the slot at which the search for `name` begins: a polynomial hash that ignores case.
const fn first_slot(mut name: &[u8]) -> usize {
    let mut slot = 0;
    while let [byte, rest @ ..] = name {
        slot = (slot * 37 + byte.to_ascii_uppercase() as usize) % SLOT_COUNT;
        name = rest;
    }
    slot
}

/// Refuses a command about the connection, because [`crate::execute`] can't execute it: only
/// the server can.
fn needs_connection(args: &[Bytes], _: &Context<'_>, _: &mut Batch) -> CommandResult {
    Err(Stop::Refuse(Reply::error(format!(
        "ERR {} needs a connection",
        one_line(&args[0])
    ))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::syntax::BY_NAME;

    #[test]
    fn every_command_has_a_line_in_syntax_txt() {
        assert_eq!(SYNTAX.len(), BY_NAME.len());
    }

    #[test]
    fn syntax_agrees_with_the_table_of_commands() {
        for spec in COMMANDS {
            let name = spec.name;
            let syntax = Syntax::find(spec.name).unwrap();
            assert_eq!(
                spec.has_subcommands,
                !syntax.subcommands.is_empty(),
                "{name}"
            );
            // QUIT ignores its arguments.
            if !spec.has_subcommands && name != "QUIT" {
                assert_eq!(syntax.arity(1), spec.arity, "{name}");
            }
        }
    }
}
