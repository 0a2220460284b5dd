//! Answers clients while the server opens its data.

use std::sync::Arc;

use bytes::Bytes;
use commands::Command;
use resp::Reply;
use tokio::sync::SetOnce;

use crate::handler::{ClientHandler, Next};
use crate::pipeline::Pipeline;
use crate::requests::Requests;
use crate::session::{Admitted, ServerInfo};
use crate::{Backend, Client, Clients, Session};

/// Client libraries recognise this error by its whole text.
const LOADING: &str = "LOADING Redis is loading the dataset in memory";

/// A function that creates the backend of a connection.
pub(crate) type MakeBackend<B> = Box<dyn Fn(Arc<Client>) -> B + Send + Sync>;

/// A handler that passes its session to the real handler as soon as the server is ready.
pub(crate) struct LoadingHandler<B: Backend> {
    client: Arc<Client>,
    session: Session,
    make_backend: Arc<SetOnce<MakeBackend<B>>>,
    handler: Option<ClientHandler<B>>,
}

impl<B: Backend> LoadingHandler<B> {
    pub(crate) fn new(client: Arc<Client>, make_backend: Arc<SetOnce<MakeBackend<B>>>) -> Self {
        Self {
            session: Session::new(client.id()),
            client,
            make_backend,
            handler: None,
        }
    }

    /// Works like [`ClientHandler::handle`].
    pub(crate) async fn handle(&mut self, requests: &mut Requests, replies: &mut Vec<u8>) -> Next {
        if self.handler.is_none()
            && let Some(make_backend) = self.make_backend.get()
        {
            let session = std::mem::replace(&mut self.session, Session::new(0));
            let backend = make_backend(Arc::clone(&self.client));
            self.handler = Some(ClientHandler::new(
                Arc::clone(&self.client),
                session,
                backend,
            ));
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

    /// Returns the connection's pipeline; `None` until the server is ready.
    pub(crate) fn pipeline(&self) -> Option<&Pipeline<B>> {
        Some(&self.handler.as_ref()?.pipeline)
    }

    /// Answers one request.
    fn answer(&mut self, args: &[Bytes], replies: &mut Vec<u8>) -> Next {
        let session = &mut self.session;
        let host = LoadingServer {
            clients: &self.client.clients,
        };

        // After an error reply, some libraries do not ask the next sentinel.
        let command = Command::parse(args);
        if host.clients.options.is_sentinel
            && command.as_ref().is_ok_and(|it| it.name() == "SENTINEL")
        {
            return Next::Close;
        }

        let is_possible = command.is_ok_and(|command| command.is_allowed_while_loading());
        if !is_possible || session.needs_records(args) {
            session.refuse_next(Reply::error(LOADING));
        }

        let max_transaction_bytes = 0;
        let (reply, next) = match session.admit(args, &host, max_transaction_bytes) {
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

/// The server as a session sees it before the data is open.
struct LoadingServer<'a> {
    clients: &'a Clients,
}

impl ServerInfo for LoadingServer<'_> {
    fn clients(&self) -> &Clients {
        self.clients
    }

    fn info(&self, sections: &[String]) -> String {
        let mut info = self.clients.info(sections);
        info.set("Persistence", "loading", 1);
        info.into_text()
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        self.clients.parameters()
    }
}
