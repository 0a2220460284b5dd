//! Checks of CLIENT TRACKING. Each check takes the ports of two servers with the same data, or the
//! same port twice. A change that must cause no invalidation is followed by one that does.

use resp::Reply;

use crate::waiting::Players;
use crate::{call, connect, size};

fn check_options(ports: [u16; 2]) {
    Players::new(ports).play(
        "
        a1 CLIENT TRACKINGINFO => *6 flags *1 off redirect :-1 prefixes *0
        a1 CLIENT CACHING YES => -ERR
        a1 CLIENT TRACKING ON PREFIX a => -ERR
        a1 CLIENT TRACKING ON BCAST OPTIN => -ERR
        a1 CLIENT TRACKING ON REDIRECT 0 => -ERR
        a1 CLIENT TRACKING ON BCAST PREFIX b
        a1 CLIENT TRACKING ON BCAST PREFIX ab PREFIX a => -ERR
        a1 CLIENT TRACKING ON BCAST PREFIX bc => -ERR
        a1 CLIENT TRACKING ON BCAST PREFIX a NOLOOP
        a1 CLIENT TRACKINGINFO => *6 flags *3 on bcast noloop redirect :0 prefixes *2 a b
        a1 CLIENT TRACKING ON => -ERR
        a1 CLIENT TRACKING OFF
        a1 CLIENT GETREDIR => :-1
        a1 MULTI
        a1 CLIENT TRACKING ON => -ERR
        ",
    );
}

fn check_default_mode(ports: [u16; 2]) {
    Players::new(ports).play(
        "
        a1 HELLO 3 => ...
        a1 CLIENT TRACKING ON
        a1 MGET price stock => *2 $-1 $-1
        b1 SET unread 1
        b1 SET price 1
        b1 SET price 2
        b1 HSET stock apples 1 => :1
        a1 => *2 invalidate *1 price
        a1 => *2 invalidate *1 stock

        a1 MULTI; GET price; SET price 3; EXEC
        a1 => +QUEUED
        a1 => +QUEUED
        a1 => *2 2 +OK
        a1 => *2 invalidate *1 price

        a1 EVAL return(redis.call('get',KEYS[1])) 1 price => 3
        b1 PEXPIRE price 1000000 => :1
        a1 => *2 invalidate *1 price

        a1 GET price => 3
        b1 FLUSHDB
        a1 => *2 invalidate $-1

        a1 GET price => $-1
        a1 RESET => +RESET
        b1 SET price 4
        a1 GET price => 4
        a1 PING => +PONG
        ",
    );
}

fn check_exceptions(ports: [u16; 2]) {
    Players::new(ports).play(
        "
        a1 HELLO 3 => ...
        a1 CLIENT TRACKING ON OPTIN
        a1 CLIENT CACHING YES; MULTI; GET x; EXEC; GET y
        a1 => +OK
        a1 => +QUEUED
        a1 => *1 $-1
        a1 => $-1
        b1 SET y 1
        b1 SET x 1
        a1 => *2 invalidate *1 x

        a2 HELLO 3 => ...
        a2 CLIENT TRACKING ON OPTOUT NOLOOP
        a2 CLIENT CACHING NO; GET x; MGET y z
        a2 => 1
        a2 => *2 1 $-1
        b1 SET x 2
        a2 SET y 2
        b1 SET z 2
        a2 => *2 invalidate *1 z
        b1 SET y 3
        a2 => *2 invalidate *1 y

        a2 GET z => 2
        a2 PEXPIRE z 1 => :1
        a2 => *2 invalidate *1 z
        ",
    );
}

fn check_broadcast(ports: [u16; 2]) {
    Players::new(ports).play(
        "
        a1 SUBSCRIBE __redis__:invalidate => *3 subscribe ...
        a2 CLIENT TRACKING ON BCAST PREFIX job: PREFIX user: REDIRECT #a1
        b1 MSET unrelated 1 job:2 1 job:1 1
        a1 => *3 message __redis__:invalidate *2 job:1 job:2

        b1 ACL SETUSER cache on nopass %R~public:* %W~private:* +@all
        a3 HELLO 3 AUTH cache any => ...
        a3 CLIENT TRACKING ON BCAST
        b1 MSET private:1 1 public:1 1
        a3 => *2 invalidate *1 public:1
        b1 ACL SETUSER cache >password
        b1 DEL public:1 => :1
        a3 => *2 invalidate *1 public:1
        b1 ACL SETUSER cache resetkeys
        a3 => was closed

        a4 HELLO 3 => ...
        a5 HELLO 3 => ...
        a5 CLIENT TRACKING ON BCAST PREFIX job: REDIRECT #a4
        b1 DEL job:1 => :1
        a4 => *2 invalidate *1 job:1
        a4 => leaves
        b1 DEL job:2 => :1
        a5 => *2 tracking-redir-broken ...
        ",
    );
}

/// Checks that each reply to a read is followed by its invalidation while another client writes.
fn check_races(ports: [u16; 2]) {
    let writes = size(20, 200);
    let mut reader = connect(ports[0]);
    call(&mut reader, &["HELLO", "3"]);
    call(&mut reader, &["CLIENT", "TRACKING", "ON"]);

    let mut writer = connect(ports[1]);
    call(&mut writer, &["SETRANGE", "large", "1100000", "x"]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..writes {
                call(&mut writer, &["INCR", "counter"]);
            }
        });

        let requests: [&[&[u8]]; 2] = [&[b"GETEX", b"large"], &[b"GET", b"counter"]];
        loop {
            // The large reply makes the server pause before it reads the counter.
            for request in requests {
                reader.send(request).expect("the server receives");
            }
            reader.flush().expect("the server receives");

            let replies = requests.map(|_| reader.receive().expect("the server replies"));
            assert!(!replies.iter().any(|it| matches!(it, Reply::Push(_))));
            if replies[1] == Reply::bulk(writes.to_string()) {
                break;
            }

            let next = reader.receive();
            assert!(matches!(next, Ok(Reply::Push(_))), "{next:?}");
        }
    });
}

/// Runs all checks of this module.
pub fn check_tracking(ports: [u16; 2]) {
    check_options(ports);
    check_default_mode(ports);
    check_exceptions(ports);
    check_broadcast(ports);
    check_races(ports);
}
