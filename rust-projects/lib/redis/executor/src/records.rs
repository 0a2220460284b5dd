//! Lets `resp-server` read and write users and settings through a backend.

use std::sync::Arc;

use bytes::Bytes;
use commands::Database;
use resp::Reply;
use resp_server::{Client, Clients, Records};

use crate::{Access, Backend, Request};

pub(crate) struct BackendRecords<'a, B> {
    pub(crate) backend: &'a mut B,
    /// The access for commands that only read.
    pub(crate) reads: Access,
}

impl<B: Backend> Records for BackendRecords<'_, B> {
    async fn run(&mut self, args: Vec<Bytes>) -> Reply {
        let mut request =
            Request::command(Database::default(), args).expect("internal commands are valid");
        if !request.writes() {
            request.access = self.reads;
        }
        crate::backend::submit_one(self.backend, request).await
    }
}

/// Runs [`Clients::follow_records`] on a backend of its own. Each server must spawn this future.
pub async fn follow_records<B: Backend>(
    clients: Arc<Clients>,
    backend: impl FnOnce(Arc<Client>) -> B,
) {
    let mut records = BackendRecords {
        backend: &mut backend(clients.internal_client()),
        reads: Access::StaleRead,
    };
    clients.follow_records(&mut records).await;
}
