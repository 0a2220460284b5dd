//! Answers clients while the server opens its data.

use std::sync::Arc;

use bytes::Bytes;
use commands::Command;
use executor::Budget;
use resp::Reply;
use tokio::sync::SetOnce;

use crate::handler::{ClientHandler, Next};
use crate::listener::Stream;
use crate::output::Output;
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
    /// The session while the server is loading, once the client has sent a request.
    session: Option<Box<Session>>,
    make_backend: Arc<SetOnce<MakeBackend<B>>>,
    /// `None` until the server is ready.
    pub(crate) handler: Option<ClientHandler<B>>,
}

impl<B: Backend> LoadingHandler<B> {
    pub(crate) fn new(client: Arc<Client>, make_backend: Arc<SetOnce<MakeBackend<B>>>) -> Self {
        Self {
            session: None,
            client,
            make_backend,
            handler: None,
        }
    }

    /// Works like [`ClientHandler::handle`].
    pub(crate) async fn handle(
        &mut self,
        stream: &mut Box<dyn Stream>,
        requests: &mut Requests,
        output: &mut Output,
    ) -> Next {
        if self.handler.is_none()
            && let Some(make_backend) = self.make_backend.get()
        {
            let backend = make_backend(Arc::clone(&self.client));
            let session = *self.take_session();
            self.handler = Some(ClientHandler::new(
                Arc::clone(&self.client),
                session,
                backend,
            ));
        }
        if let Some(handler) = &mut self.handler {
            return handler.handle(stream, requests, output).await;
        }

        let Some(request) = requests.take() else {
            return Next::Read;
        };
        let mut session = self.take_session();
        let next = self.answer(&mut session, &request.args, &mut output.buffer);
        if session.is_authenticated() {
            requests.lift_restrictions();
        }
        self.session = Some(session);
        next
    }

    /// Returns the connection's pipeline; `None` until the server is ready.
    pub(crate) fn pipeline(&self) -> Option<&Pipeline<B>> {
        Some(&self.handler.as_ref()?.pipeline)
    }

    fn take_session(&mut self) -> Box<Session> {
        let new = || Box::new(Session::new(self.client.id()));
        self.session.take().unwrap_or_else(new)
    }

    /// Answers one request.
    fn answer(&self, session: &mut Session, args: &[Bytes], replies: &mut Vec<u8>) -> Next {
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

        // MULTI is not allowed while loading, so the budget has no effect.
        let (reply, next) = match session.admit(args, &host, &Budget::default()) {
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
