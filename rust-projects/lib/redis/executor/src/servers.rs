//! The parts of commands about connections that need the other servers with the same data.

use std::sync::Arc;

use commands::{Command, Session};
use resp::Reply;
use resp_server::Client;

use crate::records::BackendRecords;
use crate::{Access, Backend};

/// Completes `command`, to which the session has given `reply`. Returns the reply for the client.
pub(crate) async fn complete<B: Backend>(
    command: &Command<'_>,
    mut reply: Reply,
    client: &Client,
    backend: &mut B,
) -> Reply {
    let args = command.args();
    let has_word = |position: usize, word: &str| {
        let arg = args.get(position);
        arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };

    match command.name() {
        "PUBSUB" if !has_word(1, "HELP") => match backend.other_servers().await {
            Ok(others) => client.pubsub(args, others, &mut records(backend)).await,
            Err(refusal) => refusal,
        },
        "CLIENT" if B::LISTS_REMOTE_CLIENTS && has_word(1, "LIST") && !has_word(2, "ID") => {
            if let Reply::Verbatim { text, .. } = &mut reply {
                let others = backend.other_servers().await.unwrap_or(0);
                let records = &mut records(backend);
                let remote = client.list_remote_clients(args, others, records).await;
                *text = [&text[..], &remote].concat().into();
            }
            reply
        }
        _ => reply,
    }
}

/// See [`Client::confirm_messages`].
pub(crate) async fn confirm_messages(
    client: &Arc<Client>,
    session: &Session,
    backend: &mut impl Backend,
) {
    client
        .confirm_messages(session, &mut records(backend))
        .await;
}

/// Waits until the servers have closed the connections that a change of users forbids. `reply` is
/// the reply to that change.
pub(crate) async fn finish_user_change(client: &Client, reply: &Reply, backend: &mut impl Backend) {
    let others = match reply {
        Reply::Error(_) => 0,
        _ => backend.other_servers().await.unwrap_or(0),
    };
    client
        .finish_user_change(others, &mut records(backend))
        .await;
}

/// Returns access to this server's data, which contains all changes whose messages it has handled.
fn records<B>(backend: &mut B) -> BackendRecords<'_, B> {
    BackendRecords {
        backend,
        reads: Access::StaleRead,
    }
}
