//! One write that serves many blocked clients.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use resp::Reply;

use super::support::{Client, RUNTIME, Store, words};

/// Returns `count` clients that wait in `command`, the oldest first.
fn blocked(store: &Arc<Mutex<Store>>, count: usize, command: &str) -> Vec<Client> {
    let block = |id| {
        let mut client = Client::new(store, id);
        client.pipeline.push(words(command));
        assert_eq!(advance(&mut client), None);
        client
    };
    (1..=count as u64).map(block).collect()
}

fn advance(client: &mut Client) -> Option<Reply> {
    let mut sent = None;
    RUNTIME.block_on(
        client
            .pipeline
            .advance(|reply, _| sent = Some(reply.clone())),
    );
    sent
}

/// Runs the client's task until it has to wait, and cancels it there. Returns false if it ends.
fn has_to_wait(client: &mut Client) -> bool {
    let mut task = pin!(client.pipeline.advance(|_, _| ()));
    RUNTIME.block_on(poll_fn(|context| {
        Poll::Ready(task.as_mut().poll(context).is_pending())
    }))
}

fn take_batches(store: &Mutex<Store>) -> Vec<usize> {
    std::mem::take(&mut store.lock().unwrap().batches)
}

#[test]
fn push_serves_the_oldest_workers_in_one_batch() {
    // The last attempt is that of the first worker for which no job is left.
    for (jobs, batches) in [
        (1, &[1, 1][..]),
        (2, &[2, 1]),
        (256, &[256, 1]),
        (258, &[256, 2, 1]),
    ] {
        let store = Store::new();
        let mut workers = blocked(&store, 300, "BLPOP urgent jobs other 0");
        let names = Vec::from_iter((0..jobs).map(|job| job.to_string()));
        Client::new(&store, 0).send(&format!("RPUSH jobs {}", names.join(" ")));
        take_batches(&store);

        for (index, worker) in workers.iter_mut().enumerate() {
            let popped = |name| Reply::Array(vec![Reply::bulk("jobs"), Reply::bulk(name)]);
            assert_eq!(advance(worker), names.get(index).cloned().map(popped));
        }
        assert_eq!(take_batches(&store), batches);
    }
}

#[test]
fn batches_of_a_consumer_group_double_while_they_succeed() {
    let store = Store::new();
    let mut producer = Client::new(&store, 0);
    producer.send("XGROUP CREATE s g $ MKSTREAM");
    let mut workers = blocked(
        &store,
        50,
        "XREADGROUP GROUP g w COUNT 1 BLOCK 0 STREAMS s >",
    );
    producer.send(&["XADD s * f v"; 10].join("; "));
    take_batches(&store);

    for (index, worker) in workers.iter_mut().enumerate() {
        assert_eq!(advance(worker).is_some(), index < 10);
    }
    assert_eq!(take_batches(&store), [1, 1, 2, 4, 8, 1]);
}

#[test]
fn follower_gets_its_job_despite_a_kill_and_a_timeout() {
    let store = Store::new();
    let mut workers = blocked(&store, 2, "BLMOVE jobs active LEFT LEFT 0");
    Client::new(&store, 0).send("RPUSH jobs first second");
    let commit = Arc::clone(&store.lock().unwrap().commit);
    let slow_commit = commit.blocking_lock();

    // The oldest client is killed during its batch, and the follower's wait ends.
    assert!(has_to_wait(&mut workers.remove(0)));
    let follower = &mut workers[0];
    follower.connection.unblock(Reply::NullArray);
    assert!(has_to_wait(follower));

    drop(slow_commit);
    assert_eq!(advance(follower), Some(Reply::bulk("second")));
}

#[test]
fn announced_element_wakes_a_worker_before_its_commit() {
    let store = Store::new();
    let mut workers = blocked(&store, 1, "BLPOP jobs 0");
    let clients = Arc::clone(&store.lock().unwrap().clients);

    // The store executes the push, but reports it only as an entry of a log.
    let push = executor::Request::command(Default::default(), words("RPUSH jobs a")).unwrap();
    let mut effects = executor::Effects::default();
    {
        let store = &mut *store.lock().unwrap();
        let budget = executor::Budget::default();
        let executed = store
            .executor
            .execute(&push, &store.data, store.now, &budget, &mut effects);
        executed.unwrap();
        storage::Engine::write(&store.data, &effects.batch).unwrap();
    }
    assert_eq!(advance(&mut workers[0]), None);

    clients.waiters().announce(effects.batch.ops());
    let job = Reply::Array(vec![Reply::bulk("jobs"), Reply::bulk("a")]);
    assert_eq!(advance(&mut workers[0]), Some(job));
}
