//! Host names, advertised addresses, and the separate port for TiKV clients.

use kvstore_raft::messages::command_request::AdminCommand;
use kvstore_raft::{Operator, Token};
use proto::tikv::pdpb::{GetMembersRequest, pd_client::PdClient};
use resp::Reply;
use test_support::{Process, http_get, leader, until};
use tokio::runtime::Runtime;

use crate::support::certificates::Authority;
use crate::support::place;
use crate::tls::credentials;

#[test]
fn members_with_one_peer_list_know_each_other_by_name() {
    let place = place(3, 2);
    let files =
        Authority::new("this cluster").issue_with(place.path(), "all", &["localhost"], 4096);
    let name = |id| place.peer_addr(id).replace("127.0.0.1", "localhost");
    let start = |id, more: &[String]| {
        place.start_with(
            id,
            &[&files.options(), more, &[place.token_option()]].concat(),
        )
    };
    let peers = [format!("--peer=1={},2={}", name(1), name(2))];
    let _nodes = [1, 2].map(|id| start(id, &peers));
    place.ask(1, &["SET", "key", "value"]);
    let follower = 3 - leader(place.port(1));
    let advertise = format!("--advertise-peer-addr={}", name(3));
    let _joined = start(3, &[format!("--join={}", name(follower)), advertise]);
    assert_eq!(place.ask(3, &["GET", "key"]), Reply::bulk("value"));

    let token = Token::read(&place.token_file(1)).ok();
    let mut operator = Operator::new(name(follower), token, credentials(&files));
    let runtime = Runtime::new().unwrap();
    until("the cluster has stored all names", || {
        let members = runtime.block_on(operator.status()).unwrap().members;
        let stored = members.into_iter().map(|member| member.peer_addr);
        stored.eq([1, 2, 3].map(name)).then_some(())
    });
    runtime
        .block_on(operator.execute(AdminCommand::Transfer(0)))
        .unwrap();
}

#[test]
fn node_waits_until_dns_knows_its_name() {
    let place = place(1, 1);
    // The resolver of glibc asks no name server if it has no attempts.
    let mut command = place.command(1, ["127.0.0.1:0", "node.invalid:2379"]);
    command.env("RES_OPTIONS", "attempts:0");
    command.arg(format!("--metrics-addr={}", place.peer_addr(1)));
    let mut node = Process::start(command).unwrap();
    place.logs(1, "waiting until DNS knows this node");
    assert_eq!(http_get(place.peer_addr(1), "/livez").unwrap().0, 200);
    assert!(node.terminate().unwrap().success());
}

#[tokio::test]
async fn tikv_clients_get_a_port_of_their_own() {
    let place = place(2, 1);
    let tikv_addr = format!("--tikv-addr={}", place.peer_addr(2));
    let _node = place.found_with(1, &[tikv_addr, "--advertise-tikv-addr=kv.example:1".into()]);
    place.ask(1, &["SET", "key", "value"]);
    let members = async |addr| {
        let mut client = PdClient::connect(format!("http://{addr}")).await.unwrap();
        client.get_members(GetMembersRequest::default()).await
    };
    let found = members(place.peer_addr(2)).await.unwrap().into_inner();
    assert_eq!(found.members[0].client_urls, ["http://kv.example:1"]);
    let refused = members(place.peer_addr(1)).await.unwrap_err();
    assert!(refused.message().contains("--tikv-addr"), "{refused}");
    let token = Token::read(&place.token_file(1)).ok();
    let operator = Operator::new(place.peer_addr(2), token, Default::default());
    let refused = operator.status().await.unwrap_err();
    assert!(refused.to_string().contains("--peer-addr"), "{refused}");
}
