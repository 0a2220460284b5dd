//! Stored functions: FUNCTION, FCALL and FCALL_RO.
//!
//! A *library* is a script that registers functions. `library` finds these functions, and `catalog`
//! stores them with the data.
//!
//! Each FCALL runs the code of the library again, and then calls the function that this run has
//! registered. So the variables of a library begin anew with each call. Otherwise they would carry
//! data between users, would keep the effects of calls that were undone, and would differ between
//! servers. The sandbox keeps only compiled code. It finds this code by the hash in the function's
//! record, so it cannot use an outdated version. A library with [`counters`] is refused.

mod bytecode;
mod catalog;
mod counters;
mod library;

use std::time::Duration;

use bytes::Bytes;
use commands::Context;
use commands::glob::{Case, Pattern};
use commands::rdb;
use resp::Reply;
use storage::Batch;

use super::convert::truncated_text;
use super::sandbox::Entry;
use super::{Failure, Interpreter, Result, Writes, refuse, split_keys};
use catalog::{Catalog, StoredFunction};
use library::Library;

pub use catalog::stored_libraries;

/// The name of the only engine for functions.
const ENGINE: &str = "LUA";
/// Maximum length of the pattern of FUNCTION LIST. Compiling a pattern takes time.
const MAX_PATTERN_BYTES: usize = 4096;

/// The treatment of the libraries that are already stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConflictPolicy {
    /// Refuses a new library that has the name of a stored one.
    Append,
    /// Replaces the libraries that have the names of new ones.
    Replace,
    /// Deletes all of them.
    Flush,
}

impl Interpreter {
    /// Executes `FCALL function numkeys [key ...] [arg ...]`. `args` follow the command's name.
    pub(super) fn fcall(
        &self,
        args: &[Bytes],
        writes: Writes,
        context: &Context<'_>,
        batch: &mut Batch,
        deadline: Duration,
    ) -> Result<Reply> {
        let name = &args[0];
        let Some(function) = catalog::function(context.reader, name)? else {
            return refuse("ERR Function not found");
        };
        let key_count = &args[1];
        let (keys, arguments) = split_keys(key_count, &args[2..])?;
        let calls = crate::scripting::admit(Some(function.flags), writes, context)?;

        let (reply, changes) = self.in_sandbox(deadline, |sandbox| {
            let library = match sandbox.compiled(&function.library_sha)? {
                Some(compiled) => compiled,
                None => {
                    let code = catalog::code(context.reader, &function.library)?;
                    let (_, script) = library::parse(code)?;
                    sandbox.compile_stored(&script)?
                }
            };

            // The library runs again, and the function that it registers at `position` is called.
            let entry = Entry::Function {
                library,
                name: &function.name,
                position: function.position,
            };
            sandbox.run(entry, [keys, arguments], context.random(), calls)
        })?;

        crate::scripting::append_changes(changes, batch);
        Ok(reply)
    }

    /// Executes a subcommand of FUNCTION.
    pub(super) fn function(
        &self,
        subcommand: &[u8],
        args: &[Bytes],
        context: &Context<'_>,
        batch: &mut Batch,
    ) -> Result<Reply> {
        match (&subcommand.to_ascii_uppercase()[..], args) {
            (b"LOAD" | b"RESTORE", _) if context.is_full => refuse(commands::OUT_OF_MEMORY),

            (b"LOAD", [options @ .., code]) => {
                let policy = load_policy(options)?;
                self.store_libraries(std::slice::from_ref(code), policy, context, batch)?;

                let (name, _) = library::parse(code.clone())?;
                Ok(Reply::bulk(name))
            }
            (b"RESTORE", [payload, options @ ..]) => {
                let policy = restore_policy(options)?;
                let libraries = decode_payload(payload, context)?;
                self.store_libraries(&libraries, policy, context, batch)
            }

            (b"DELETE", [name]) => delete(name, context, batch),
            (b"FLUSH", [] | [_]) if args.iter().all(crate::scripting::is_flush_mode) => {
                catalog::clear(batch);
                Ok(Reply::OK)
            }
            (b"FLUSH", _) => refuse("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"),

            (b"LIST", _) => list(args, context),
            (b"DUMP", []) => dump(context),
            (b"STATS", []) => stats(context),

            // FUNCTION KILL is the same as SCRIPT KILL.
            (b"KILL", []) => self.script(subcommand, args, context, batch),
            _ => refuse(commands::SYNTAX),
        }
    }

    /// Stores the libraries whose code is in `sources`: all of them, or none.
    fn store_libraries(
        &self,
        sources: &[Bytes],
        policy: ConflictPolicy,
        context: &Context<'_>,
        batch: &mut Batch,
    ) -> Result<Reply> {
        // Run each library to learn which functions it registers. They share one size limit.
        let mut libraries = Vec::new();
        let mut free_bytes = library::MAX_REGISTERED_BYTES;
        for source in sources {
            self.with_deadline(|deadline| {
                let load = |sandbox: &_| Library::load(source.clone(), sandbox, &mut free_bytes);
                libraries.push(self.in_sandbox(deadline, load)?);
                Ok(Reply::OK)
            })?;
        }

        // The catalog collects the changes, so `batch` stays untouched if a library is refused.
        let mut catalog = match policy {
            ConflictPolicy::Flush => Catalog::cleared(),
            ConflictPolicy::Append | ConflictPolicy::Replace => Catalog::read(context.reader)?,
        };
        if policy == ConflictPolicy::Replace {
            // Workers load their library at each start. This must also work on a full disk.
            if catalog.has_all(&libraries, context.reader)? {
                return Ok(Reply::OK);
            }
            for library in &libraries {
                catalog.remove(&library.name);
            }
        }
        for library in libraries {
            catalog.add(library)?;
        }

        batch.extend(catalog.into_changes());
        Ok(Reply::OK)
    }
}

/// Parses the options of `FUNCTION LOAD [REPLACE] code`.
fn load_policy(options: &[Bytes]) -> Result<ConflictPolicy> {
    let is_unknown = |option: &&Bytes| !option.eq_ignore_ascii_case(b"REPLACE");
    match options.iter().find(is_unknown) {
        Some(option) => refuse(format!(
            "ERR Unknown option given: {}",
            truncated_text(option)
        )),
        None if options.is_empty() => Ok(ConflictPolicy::Append),
        None => Ok(ConflictPolicy::Replace),
    }
}

/// Parses the options of `FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE]`.
fn restore_policy(options: &[Bytes]) -> Result<ConflictPolicy> {
    match options {
        [] => Ok(ConflictPolicy::Append),
        [name] if name.eq_ignore_ascii_case(b"APPEND") => Ok(ConflictPolicy::Append),
        [name] if name.eq_ignore_ascii_case(b"REPLACE") => Ok(ConflictPolicy::Replace),
        [name] if name.eq_ignore_ascii_case(b"FLUSH") => Ok(ConflictPolicy::Flush),
        [_] => refuse(
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        ),
        _ => refuse(
            "ERR unknown subcommand or wrong number of arguments for 'RESTORE'. Try FUNCTION HELP.",
        ),
    }
}

/// Returns the code of each library in a payload of FUNCTION DUMP.
fn decode_payload(payload: &[u8], context: &Context<'_>) -> Result<Vec<Bytes>> {
    match rdb::libraries_from_payload(payload, context.limits.batch_bytes) {
        Ok(libraries) => Ok(libraries),
        Err(rdb::Error::Checksum) => refuse("ERR DUMP payload version or checksum are wrong"),
        Err(error) => refuse(format!("ERR cannot read the payload: {error}")),
    }
}

/// Executes `FUNCTION DELETE name`.
fn delete(name: &[u8], context: &Context<'_>, batch: &mut Batch) -> Result<Reply> {
    let name = truncated_text(name);
    let mut catalog = Catalog::read(context.reader)?;
    if !catalog.libraries().contains_key(&name) {
        return refuse("ERR Library not found");
    }

    catalog.remove(&name);
    batch.extend(catalog.into_changes());
    Ok(Reply::OK)
}

/// Executes `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`.
fn list(args: &[Bytes], context: &Context<'_>) -> Result<Reply> {
    let mut pattern = None;
    let mut wants_code = false;
    let mut args = args.iter();
    while let Some(option) = args.next() {
        match &option.to_ascii_uppercase()[..] {
            b"WITHCODE" if !wants_code => wants_code = true,
            b"LIBRARYNAME" if pattern.is_none() => pattern = Some(name_pattern(args.next())?),
            _ => return refuse(format!("ERR Unknown argument {}", truncated_text(option))),
        }
    }

    let mut entries = Vec::new();
    let mut bytes = 0;
    for (name, functions) in Catalog::read(context.reader)?.libraries() {
        if let Some(pattern) = &pattern
            && !pattern.matches(name.as_bytes())
        {
            continue;
        }

        let functions = functions.iter().map(describe_function).collect();
        let mut fields = vec![
            ("library_name", Reply::bulk(name.clone())),
            ("engine", Reply::bulk(ENGINE)),
            ("functions", Reply::Array(functions)),
        ];
        if wants_code {
            let code = catalog::code(context.reader, name)?;
            fields.push(("library_code", Reply::Bulk(code)));
        }

        let entry = Reply::map(fields);
        bytes += entry.memory_bytes();
        check_reply_size(bytes, context)?;
        entries.push(entry);
    }
    Ok(Reply::Array(entries))
}

fn name_pattern(text: Option<&Bytes>) -> Result<Pattern> {
    match text {
        None => refuse("ERR library name argument was not given"),
        Some(text) if text.len() > MAX_PATTERN_BYTES => refuse(format!(
            "ERR the pattern is longer than {MAX_PATTERN_BYTES} bytes"
        )),
        Some(text) => Ok(Pattern::new(text, Case::Insensitive)),
    }
}

fn describe_function(function: &StoredFunction) -> Reply {
    let description = function.description.clone();
    let flags = function
        .flags
        .names()
        .map(|name| Reply::Simple(name.into()));
    Reply::map([
        ("name", Reply::bulk(function.name.clone())),
        ("description", description.map_or(Reply::Null, Reply::Bulk)),
        ("flags", Reply::Set(flags.collect())),
    ])
}

/// Executes FUNCTION DUMP.
fn dump(context: &Context<'_>) -> Result<Reply> {
    let mut libraries = Vec::new();
    let mut bytes = 0;
    for name in Catalog::read(context.reader)?.libraries().keys() {
        let code = catalog::code(context.reader, name)?;
        bytes += code.len();
        check_reply_size(bytes, context)?;
        libraries.push(code);
    }
    Ok(Reply::bulk(rdb::libraries_to_payload(&libraries)))
}

/// Executes FUNCTION STATS.
fn stats(context: &Context<'_>) -> Result<Reply> {
    let catalog = Catalog::read(context.reader)?;
    let libraries = catalog.libraries();
    let function_count: usize = libraries.values().map(Vec::len).sum();
    let counts = Reply::map([
        ("libraries_count", Reply::Integer(libraries.len() as i64)),
        ("functions_count", Reply::Integer(function_count as i64)),
    ]);

    // The server executes this command only after the running function has ended.
    Ok(Reply::map([
        ("running_script", Reply::Null),
        ("engines", Reply::map([(ENGINE, counts)])),
    ]))
}

fn check_reply_size(bytes: usize, context: &Context<'_>) -> Result<()> {
    let max = context.max_reply_bytes;
    if bytes > max {
        return Err(Failure::Data(commands::Error::OverBudget(format!(
            "the libraries take more than {max} bytes: ask for some of them with FUNCTION LIST LIBRARYNAME"
        ))));
    }
    Ok(())
}
