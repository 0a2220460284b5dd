//! Coordinates the servers that share the data, through the [`Backend`]: exchanges questions and
//! answers about their clients, and applies changes of users and settings.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::{Buf, Bytes};
use commands::Command;
use commands::acl::User;
use commands::messages::{Message, MessageKind, put_field, send_command, take_field};
use resp::Reply;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::clients::{Query, invalid_query};
use crate::records::{Records, load_settings, load_user};
use crate::{Backend, Client, Clients, Session};

/// Time after which a server that has not answered counts as one without clients.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// Once per second, reads the replicated settings and checks the logins. In between, answers the
/// questions of other servers. Each server must run this future, which never completes.
pub async fn follow_records<B: Backend>(
    clients: Arc<Clients>,
    make_backend: impl FnOnce(Arc<Client>) -> B,
) {
    let mut backend = make_backend(clients.internal_client());
    let records = &mut Records::local(&mut backend);

    loop {
        if clients.settings().is_replicated() {
            load_settings(clients.settings(), records).await;
        }
        clients.check_logins(records).await;

        let next = Instant::now() + FOLLOW_INTERVAL;
        clients.send_answers(records, next).await;
    }
}

impl Clients {
    /// Publishes the answers of this server until `end`.
    pub(crate) async fn send_answers(&self, records: &mut Records<'_, impl Backend>, end: Instant) {
        let surveys = &self.surveys;
        while Instant::now() < end && timeout_at(end, surveys.has_unsent.notified()).await.is_ok() {
            let unsent = std::mem::take(&mut *surveys.unsent.lock());
            if !unsent.is_empty() {
                // After the answer, PUBLISH must not count a subscriber that was closed here.
                self.wait_for_census().await;
                records.run(send_command(unsent)).await;
            }
        }
    }

    /// Publishes the command `args` as a question, and returns the answers of up to `others`
    /// servers.
    pub(crate) async fn ask_others(
        &self,
        args: &[Bytes],
        others: usize,
        records: &mut Records<'_, impl Backend>,
    ) -> Result<Vec<Bytes>, Reply> {
        if others == 0 {
            return Ok(Vec::new());
        }
        self.wait_for_census().await;

        let mut payload = Vec::new();
        args.iter().for_each(|arg| put_field(arg, &mut payload));
        let question = Message {
            kind: MessageKind::Question,
            channel: Bytes::copy_from_slice(&RandomState::new().hash_one(()).to_be_bytes()),
            payload: payload.into(),
        };

        let (sender, mut receiver) = mpsc::unbounded_channel();
        {
            let mut open = self.surveys.open.lock();
            open.retain(|_, asker| !asker.is_closed());
            open.insert(question.channel.clone(), sender);
        }
        if let refusal @ Reply::Error(_) = records.run(send_command(question.encode())).await {
            return Err(refusal);
        }

        let end = Instant::now() + ANSWER_TIMEOUT;
        let mut answers = Vec::new();
        while answers.len() < others
            && let Ok(Some(answer)) = timeout_at(end, receiver.recv()).await
        {
            answers.push(answer);
        }
        Ok(answers)
    }

    /// Compares all connections with their users in `records`.
    pub(crate) async fn check_logins(&self, records: &mut Records<'_, impl Backend>) {
        self.check_logins_of(|_| true, records).await;
    }

    async fn check_logins_of(
        &self,
        is_wanted: impl Fn(&User) -> bool,
        records: &mut Records<'_, impl Backend>,
    ) {
        // Look at the connections first, so that the users are at least as new.
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for login in self.logins(&self.subscribers.table.lock(), is_wanted) {
            let name = login.user.name().to_owned();
            by_name.entry(name).or_default().push(login);
        }

        for (name, logins) in by_name {
            if let Ok(current) = load_user(name.as_bytes(), records).await {
                let table = &mut self.subscribers.table.lock();
                for login in logins {
                    login.enforce(current.as_deref(), table);
                }
            }
        }
    }
}

impl Client {
    /// Completes `command` with the answers of the other servers, if it needs them. `reply` is the
    /// session's reply. Returns the reply for the client.
    pub(crate) async fn include_other_servers<B: Backend>(
        &self,
        command: &Command<'_>,
        mut reply: Reply,
        backend: &mut B,
    ) -> Reply {
        let args = command.args();
        let has_word = |position: usize, word: &str| {
            let arg = args.get(position);
            arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
        };

        match command.name() {
            "PUBSUB" if !has_word(1, "HELP") => match backend.other_servers().await {
                Ok(others) => {
                    self.pubsub(args, others, &mut Records::local(backend))
                        .await
                }
                Err(refusal) => refusal,
            },
            "CLIENT" if B::LISTS_REMOTE_CLIENTS && has_word(1, "LIST") && !has_word(2, "ID") => {
                if let Reply::Verbatim { text, .. } = &mut reply {
                    let remote = self.list_remote_clients(args, backend).await;
                    *text = [&text[..], &remote].concat().into();
                }
                reply
            }
            _ => reply,
        }
    }

    /// Executes the command `args`, which is PUBSUB. `others` is the number of other servers that
    /// can answer.
    async fn pubsub(
        &self,
        args: &[Bytes],
        others: usize,
        records: &mut Records<'_, impl Backend>,
    ) -> Reply {
        let Some(query) = Query::parse(&args[1..]) else {
            return invalid_query();
        };
        let answers = match self.clients.ask_others(args, others, records).await {
            Ok(answers) => answers,
            Err(refusal) => return refusal,
        };

        let mut counts = query.count(&self.clients.subscribers.table.lock());
        for mut answer in answers {
            while let (Some(name), Ok(count)) = (take_field(&mut answer), answer.try_get_u64()) {
                *counts.entry(name).or_default() += count;
            }
        }
        query.reply(counts)
    }

    /// Returns the lines of the other servers for the command `args`, which is CLIENT LIST.
    /// Returns none if they cannot be asked: an operator needs the list then, too.
    async fn list_remote_clients(&self, args: &[Bytes], backend: &mut impl Backend) -> Vec<u8> {
        let others = backend.other_servers().await.unwrap_or(0);
        let records = &mut Records::local(backend);
        let answers = self.clients.ask_others(args, others, records).await;
        answers.unwrap_or_default().concat()
    }

    /// Announces a request that changes users. If it ends the client's own login, the client still
    /// gets the reply. Call [`Client::finish_user_change`] before that reply is sent.
    pub(crate) fn begin_user_change(&self) {
        self.is_changing_users.store(true, Relaxed);
    }

    /// Waits until all servers have closed the connections that the change forbids. `reply` is the
    /// reply to that change.
    pub(crate) async fn finish_user_change(&self, reply: &Reply, backend: &mut impl Backend) {
        let others = match reply {
            Reply::Error(_) => 0,
            _ => backend.other_servers().await.unwrap_or(0),
        };

        self.clients.deliver_posted();

        // An answer shows that a server has handled all earlier messages. The change is committed,
        // so the client gets its reply even if the question fails.
        let records = &mut Records::local(backend);
        let _ = self.clients.ask_others(&[], others, records).await;

        // The message about the change may reach this server late, so check the own login now.
        let own = self.last_activity.lock().session.user.clone();
        if let Some(own) = own {
            let is_own = |user: &User| user.name() == own.name();
            let records = &mut Records::latest(backend);
            self.clients.check_logins_of(is_own, records).await;
        }

        // The reply is not sent yet. If the change has ended this login, the flag stays set, so
        // that no later check aborts the connection before it has sent the reply and closed
        // itself.
        if !self.closes_after_reply.load(Relaxed) {
            self.is_changing_users.store(false, Relaxed);
        }
    }

    /// Finishes a command such as SUBSCRIBE, which starts or ends messages to the client.
    pub(crate) async fn confirm_messages(
        self: &Arc<Self>,
        session: &Session,
        backend: &mut impl Backend,
    ) {
        self.record_session(session);

        // The user may have changed between the check of the permission and the start of messages.
        let records = &mut Records::local(backend);
        if let Some(user) = session.user()
            && let Ok(current) = load_user(user.name().as_bytes(), records).await
            && current.as_ref() != Some(user)
        {
            self.clients.check_logins(records).await;
        }

        if !self.closes_after_reply.load(Relaxed) {
            self.clients.wait_for_census().await;
        }
    }
}
