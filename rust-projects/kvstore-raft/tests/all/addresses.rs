//! Host names, advertised addresses, and the separate port for TiKV clients.

use kvstore_raft::messages::command_request::AdminCommand;
use kvstore_raft::{Operator, Token};
use proto::tikv::pdpb::{GetMembersRequest, pd_client::PdClient};
use resp::Reply;
use test_support::certificates::Authority;
use test_support::until;
use tokio::runtime::Runtime;

use crate::support::{operator, prepare_cluster};
use crate::tls::credentials;

#[test]
fn members_with_one_peer_list_know_each_other_by_name() {
    let mut cluster = prepare_cluster(3, 2);
    let files =
        Authority::new("this cluster").issue_with(cluster.path(), "all", &["localhost"], 4096);
    let names = [1, 2, 3].map(|id| cluster.peer_addr(id).replace("127.0.0.1", "localhost"));
    let name = |id: usize| names[id - 1].clone();
    let access = files.options() + " --token-file=initial-token";
    for id in [1, 2] {
        let options = format!("{access} --peer=1={},2={}", name(1), name(2));
        cluster.run(id, cluster.command(id, &options));
    }
    cluster.ask(1, &["SET", "key", "value"]);
    let follower = 3 - cluster.leader();
    let advertise = format!("--advertise-peer-addr={}", name(3));
    let options = format!("{access} {advertise} --join={}", name(follower));
    cluster.run(3, cluster.command(3, &options));
    assert_eq!(cluster.ask(3, &["GET", "key"]), Reply::bulk("value"));

    let token = Token::read(&cluster.token_file(1)).ok();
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
    let mut cluster = prepare_cluster(1, 1);
    // The resolver of glibc asks no name server if it has no attempts.
    let metrics = format!("--metrics-addr={}", cluster.metrics_addr(1));
    let mut command = cluster.command_on(1, ["127.0.0.1:0", "node.invalid:2379"], &metrics);
    command.env("RES_OPTIONS", "attempts:0");
    cluster.run(1, command);

    cluster.wait_for_log(1, "waiting until DNS knows this node");
    assert_eq!(cluster.page(1, "/livez").0, 200);
    cluster.stop(1);
}

#[tokio::test]
async fn tikv_clients_get_a_port_of_their_own() {
    let mut cluster = prepare_cluster(2, 1);
    let tikv_addr = format!("--tikv-addr={}", cluster.peer_addr(2));
    cluster.start(1, &(tikv_addr + " --advertise-tikv-addr=kv.example:1"));
    cluster.ask(1, &["SET", "key", "value"]);
    let members = async |addr| {
        let mut client = PdClient::connect(format!("http://{addr}")).await.unwrap();
        client.get_members(GetMembersRequest::default()).await
    };
    let found = members(cluster.peer_addr(2)).await.unwrap().into_inner();
    assert_eq!(found.members[0].client_urls, ["http://kv.example:1"]);
    let refused = members(cluster.peer_addr(1)).await.unwrap_err();
    assert!(refused.message().contains("--tikv-addr"), "{refused}");
    let refused = operator(&cluster, 2).status().await.unwrap_err();
    assert!(refused.to_string().contains("--peer-addr"), "{refused}");
}
