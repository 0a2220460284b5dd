//! Answers clients while the server opens its data.

use std::sync::Arc;

use bytes::Bytes;
use commands::{Admitted, Command, Connections, REDIS_VERSION, ServerInfo, Session};
use resp::Reply;
use tokio::sync::SetOnce;

use crate::{Client, Clients, Event, Handler, Next, Requests};

/// Client libraries recognise this error by its whole text.
const LOADING: &str = "LOADING Redis is loading the dataset in memory";

/// A handler that passes its session to the real handler as soon as the server is ready.
pub(crate) struct Loading<F, H> {
    client: Arc<Client>,
    session: Session,
    make_handler: Arc<SetOnce<F>>,
    handler: Option<H>,
}

impl<F, H> Loading<F, H> {
    pub(crate) fn new(client: Arc<Client>, make_handler: Arc<SetOnce<F>>) -> Self {
        Self {
            session: Session::new(client.id()),
            client,
            make_handler,
            handler: None,
        }
    }

    /// Answers one request.
    fn answer(&mut self, args: &[Bytes], replies: &mut Vec<u8>) -> Next {
        let (session, host) = (&mut self.session, Host(&self.client.clients));
        let is_possible =
            Command::parse(args).is_ok_and(|command| command.is_allowed_while_loading());
        if !is_possible || session.needs_records(args) {
            session.refuse_next(Reply::error(LOADING));
        }
        let (reply, next) = match session.admit(args, &host, 0) {
            Admitted::Connection(command) => (session.execute(&command, &host), Next::Again),
            Admitted::Reply(reply) | Admitted::Unwatch(reply) => (reply, Next::Again),
            Admitted::Close(reply) => (reply, Next::Close),
            _ => (Reply::error(LOADING), Next::Again),
        };
        if let Some(protocol) = session.reply_protocol() {
            reply.encode(protocol, replies);
        }
        next
    }
}

impl<F, H> Handler for Loading<F, H>
where
    F: Fn(Arc<Client>, Session) -> H + Send + Sync + 'static,
    H: Handler,
{
    async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        if self.handler.is_none()
            && let Some(make_handler) = self.make_handler.get()
        {
            let session = std::mem::replace(&mut self.session, Session::new(0));
            self.handler = Some(make_handler(Arc::clone(&self.client), session));
        }
        if let Some(handler) = &mut self.handler {
            return handler.handle(requests, replies).await;
        }
        let next = requests
            .take()
            .map_or(Next::Read, |request| self.answer(&request.args, replies));
        if self.session.is_authenticated() {
            requests.lift_restrictions();
        }
        next
    }

    fn next_message(&self) -> Option<Event> {
        self.handler.as_ref()?.next_message()
    }
}

struct Host<'a>(&'a Clients);

impl ServerInfo for Host<'_> {
    fn connections(&self) -> &dyn Connections {
        self.0
    }

    fn info(&self, sections: &[String]) -> String {
        let mut info = self.0.info(sections);
        info.set("Persistence", "loading", 1);
        info.into_text()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        self.0.parameters()
    }

    fn version(&self) -> &'static str {
        REDIS_VERSION
    }
}
