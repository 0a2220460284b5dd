//! Checks of ACL and CONFIG SET, which all servers must pass.

use std::collections::HashMap;

use resp::Protocol;

use crate::client_commands::exchange;
use crate::{ask, call, connect};

/// Runs lines such as `2 GET key => text`: sends the request on connection 2, and checks that the
/// reply contains the text. Connection 0 goes to the first port, all others to the second one.
pub fn play(ports: [u16; 2], script: &str) {
    let mut clients = HashMap::new();
    for line in script.lines().filter(|line| !line.trim().is_empty()) {
        let (request, expected) = line.split_once(" => ").unwrap_or((line, "+OK"));
        let words: Vec<_> = request.split_whitespace().collect();
        let client = clients
            .entry(words[0])
            .or_insert_with(|| connect(ports[usize::from(words[0] != "0")]));
        let mut reply = Vec::new();
        call(client, &words[1..]).encode(Protocol::Resp2, &mut reply);
        let reply = String::from_utf8_lossy(&reply);
        assert!(reply.contains(expected), "{line}: got {reply}");
    }
}

/// Checks that a change of a user on the first port applies at once on the second one. Leaves the
/// user `app` with the password `new`, and no user `gone`.
pub fn check_users(ports: [u16; 2]) {
    for port in ports {
        ask(port, &["SET", "secret", "1"]);
    }
    play(
        ports,
        "
        0 ACL SETUSER app on >old >new ~app:* %R~r:* %W~w:* +@all -@dangerous -append
        0 ACL SETUSER app allkeys +nonsense => Unknown command
        0 ACL SETUSER app -config|rewrit => Unknown command
        0 ACL SETUSER app -MIGRATE -config|rewrite -module|load
        0 ACL SETUSER default off => --password-file
        1 AUTH app wrong => WRONGPASS
        1 AUTH app old
        2 HELLO 2 AUTH app new => proto
        0 ACL SETUSER app <old
        3 AUTH app old => WRONGPASS
        1 ACL WHOAMI => app
        1 MSET app:1 1 w:1 1
        1 MGET app:1 secret => NOPERM
        1 APPEND app:1 1 => NOPERM
        1 SET r:1 1 => NOPERM
        1 SET w:1 2 GET => NOPERM
        1 RENAME w:1 app:2 => NOPERM
        1 MEMORY USAGE secret => NOPERM
        1 WATCH secret => NOPERM
        1 MULTI
        1 EXEC => *-1
        1 SUBSCRIBE +slave => NOPERM
        1 CONFIG SET maxmemory 1 => NOPERM
        1 ACL SETUSER app allkeys => NOPERM
        1 ACL RECORD app => unknown subcommand
        1 EVAL return(redis.call('incr','app:1')) 0 => :2
        1 EVAL return(redis.call('get','secret')) 0 => NOPERM
        1 EVAL return(redis.call('acl','record','app')) 0 => Unknown Redis command
        1 EVAL return(redis.call('acl','whoami')) 0 => not allowed
        1 EVAL return(redis.call('info')) 0 => NOPERM
        1 EVAL return(redis.acl_check_cmd('get','app:1')) 0 => :1
        1 EVAL return(redis.acl_check_cmd('get','secret')) 0 => $-1
        1 FCALL_RO unknown 1 r:1 => not found
        1 FCALL unknown 1 r:1 => NOPERM
        1 MULTI
        1 GET secret => NOPERM
        1 EXEC => EXECABORT

        1 MULTI
        1 INCR app:1 => QUEUED
        1 DECR app:2 => QUEUED
        0 ACL SETUSER app -decr -client +append
        1 EXEC => EXECABORT
        2 DECR app:1 => NOPERM
        2 INCR app:1 => :3
        2 CLIENT ID => NOPERM
        1 APPEND app:1 1 => :2

        0 ACL SETUSER app -select
        1 EVAL redis.pcall('select',1)return(redis.call('get','app:1')) 0 => 31
        0 ACL SETUSER app +select
        1 EVAL redis.pcall('select',1)return(redis.call('get','app:1')) 0 => $-1
        0 FLUSHALL
    ",
    );
    check_revoked_login(ports);
}

/// Checks that the connections of a deleted or disabled user end, even if the user returns at once.
fn check_revoked_login(ports: [u16; 2]) {
    for revocation in ["ACL DELUSER gone", "ACL SETUSER gone off"] {
        let create = "ACL SETUSER gone on >password ~* +@all";
        exchange(ports[0], &format!("{create}\nQUIT\n"));
        let mut client = connect(ports[1]);
        assert_eq!(
            call(&mut client, &["AUTH", "gone", "password"]),
            resp::Reply::OK
        );
        exchange(ports[0], &format!("{revocation}\n{create}\nQUIT\n"));
        let reply = client.call(&[b"GET", b"secret"]);
        assert!(
            matches!(reply, Ok(resp::Reply::Error(_)) | Err(_)),
            "{reply:?}"
        );
        assert!(!matches!(
            client.receive(),
            Ok(_) | Err(resp::ClientError::TimedOut)
        ));
    }
    play(ports, "0 ACL DELUSER gone => :1");
}

/// Checks what a script learns about the server on `port`, which must be the one that executes it.
pub fn check_scripts_see_server(port: u16) {
    play(
        [port; 2],
        "
        1 SUBSCRIBE news => subscribe
        0 EVAL return(redis.call('publish','news','x')) 0 => :1
        0 EVAL return(redis.call('pubsub','numsub','news')) 0 => :1
        0 EVAL return(redis.call('info','server')) 0 => redis_version:7
        0 EVAL return(redis.call('lastsave')) 0 => :0
        0 EVAL return(redis.call('command','getkeys','get','name')) 0 => name
        0 EVAL redis.setresp(3)return(redis.call('lolwut').verbatim_string.format) 0 => txt
        0 SELECT 9
        0 EVAL redis.call('set','k',1)return(redis.call('info','keyspace')) 0 => db9:keys=1,
        0 DEL k => :1
    ",
    );
}

/// Checks that a memory limit from the first port applies on the second one. Leaves a limit of one
/// byte.
pub fn check_memory_limit(ports: [u16; 2]) {
    play(
        ports,
        "
        0 CONFIG SET maxmemory 1 notify-keyspace-events ? => ERR
        0 CONFIG SET appendonly no => ERR
        0 CONFIG SET appendonly yes
        1 SET a 1
        1 SET b 1
        0 CONFIG SET maxmemory 200mb
        1 CONFIG GET maxmemory => 209715200
        0 CONFIG SET maxmemory 300mb
        1 CONFIG GET * => 314572800
        0 CONFIG SET maxmemory 1
        1 SET c 1 => OOM
        0 CONFIG SET maxmemory 0
        1 SET c 1
        0 CONFIG SET maxmemory 1
    ",
    );
}
