//! Commands that publish [messages](crate::messages).

use bytes::Bytes;
use resp::Reply;
use storage::Batch;

use crate::context::messages::{MESSAGE_KEY, Message, MessageKind, NEW_MASTER, NEW_REPLICA, SEND};
use crate::error::{CommandResult, refuse};
use crate::{CommandKind, Context};

const MAX_CHANNEL_BYTES: usize = 64 << 10;

/// `PUBLISH channel message`: sends a message, and returns the number of receivers.
pub(crate) fn publish(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    if args[1] == NEW_MASTER || args[1] == NEW_REPLICA {
        return refuse("ERR this channel announces the leader of a cluster: choose another one");
    }
    let message = Message::from_args(MessageKind::Plain, args);
    send(&message, context, batch)
}

/// `SPUBLISH channel message`: works like PUBLISH, for the clients that have used SSUBSCRIBE.
pub(crate) fn spublish(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    let message = Message::from_args(MessageKind::Shard, args);
    send(&message, context, batch)
}

fn send(message: &Message, context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    if message.channel.len() > MAX_CHANNEL_BYTES {
        return refuse("ERR the name of a channel may have at most 64 KiB");
    }
    message.add_to(batch);

    let receivers = context.local.host().map(|host| host.receivers(message));
    Ok(Reply::Integer(receivers.unwrap_or(0)))
}

/// Returns the effect of a subcommand of PUBSUB on the data.
pub(crate) fn kind(args: &[Bytes]) -> CommandKind {
    match args {
        [_, verb, _] if verb == SEND => CommandKind::Write,
        _ => CommandKind::Connection,
    }
}

/// Executes a [`crate::messages::send_command`], or PUBSUB for a script.
pub(crate) fn run(args: &[Bytes], context: &Context<'_>, batch: &mut Batch) -> CommandResult {
    if kind(args) != CommandKind::Write {
        return super::scripts::ask_host(args, context, batch);
    }
    batch.put(MESSAGE_KEY, args[2].clone());
    Ok(Reply::OK)
}
