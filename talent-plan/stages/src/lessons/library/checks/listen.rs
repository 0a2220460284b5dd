use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::Duration;

use kvs::{Job, Reply};

const LIMIT: Duration = Duration::from_secs(10);

fn check() {
    let occupied = TcpListener::bind("127.0.0.1:0").unwrap();
    let used = occupied.local_addr().unwrap();
    expect(
        "listen(an address in use).is_err()",
        kvs::listen(used).is_err(),
        true,
    );

    // `occupied` keeps other programs away from this port on the second loopback address too.
    let address = SocketAddr::from(([127, 0, 0, 2], used.port()));
    let jobs: Receiver<Job> = kvs::listen(address).unwrap();

    let mut waiting = Vec::new();
    for (reply, bytes) in [
        (Reply::Status("leader".into()), "+leader\r\n"),
        (
            Reply::Error("UNKNOWN no majority".into()),
            "-UNKNOWN no majority\r\n",
        ),
        (Reply::Integer(i64::MIN), ":-9223372036854775808\r\n"),
        (Reply::Bulk("é\r\n".into()), "$4\r\né\r\n\r\n"),
        (Reply::Null, "$-1\r\n"),
    ] {
        waiting.push((send(address, &jobs), reply, bytes));
    }

    // A reply to a client that has left does no harm.
    let (client, job) = send(address, &jobs);
    drop(client);
    job.reply(Reply::Null);

    for ((client, job), reply, bytes) in waiting.into_iter().rev() {
        let subject = format!("the text that a client gets for {reply:?}");
        thread::spawn(move || job.reply(reply));

        let mut text = String::new();
        let _ = client.take(bytes.len() as u64).read_to_string(&mut text);
        expect(&subject, text.as_str(), bytes);
    }
}

/// Sends a request on a new connection, and waits for its job.
fn send(address: SocketAddr, jobs: &Receiver<Job>) -> (TcpStream, Job) {
    let mut client = TcpStream::connect(address).expect("the server listens");
    client.set_read_timeout(Some(LIMIT)).unwrap();
    client
        .write_all(b"*2\r\n$3\r\nFLY\r\n$3\r\na b\r\n")
        .unwrap();

    let job = jobs
        .recv_timeout(LIMIT)
        .expect("each request becomes a job");
    expect(
        "job.request",
        &job.request,
        &vec!["FLY".into(), "a b".into()],
    );
    (client, job)
}
