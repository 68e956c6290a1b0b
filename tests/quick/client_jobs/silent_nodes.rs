//! Which node gets a request when one is silent, distant or slow. `tests/faults/alone` has the times.

use std::time::Duration;

use conclave_client::{Conclave, ErrorKind};
use conclave_tests::Cluster;
use futures::future::join_all;

use super::proxy::RefusingProxy;

const NEVER: Duration = Duration::from_secs(3_600);
/// Several head starts, but less than the time after which any request is sent again.
const SLOW: Duration = Duration::from_millis(500);
const STATUS: &str = "GET /api/status";

/// Returns two addresses of one node, and a new client of both.
async fn two_addresses(cluster: &Cluster) -> ([RefusingProxy; 2], Conclave) {
    let first = RefusingProxy::start(&cluster[0]).await;
    let second = RefusingProxy::start(&cluster[0]).await;
    let addresses = format!("{},{}", first.address, second.address);
    let client = Conclave::new(&addresses);
    ([first, second], client.expect("two addresses"))
}

#[tokio::test]
async fn a_client_stays_with_the_node_that_has_answered() {
    let cluster = Cluster::single().await;
    let ([silent, _working], client) = two_addresses(&cluster).await;
    silent.delay(|_| NEVER);
    client.put("a", "1").send().await.unwrap();
    assert_eq!(client.get("a").await.unwrap().unwrap().version, 1);
    assert!(silent.requests("GET /api/keys").is_empty());
    assert_ne!(client.addresses()[0], silent.address);
}

#[tokio::test]
async fn the_requests_of_a_busy_client_share_one_race() {
    let cluster = Cluster::single().await;
    let ([silent, working], client) = two_addresses(&cluster).await;
    silent.delay(|_| NEVER);
    let reads = join_all((0..20).map(|_| client.get("a").into_future())).await;
    assert!(reads.iter().all(Result::is_ok), "{reads:?}");
    assert_eq!(silent.requests(STATUS).len(), 1);
    // The search for members may begin again at the node that has won.
    assert!((1..=2).contains(&working.requests(STATUS).len()));
}

#[tokio::test]
async fn a_write_without_an_id_goes_once_to_a_node_that_has_answered() {
    let cluster = Cluster::single().await;
    let ([silent, slow], client) = two_addresses(&cluster).await;
    silent.delay(|_| NEVER);
    slow.delay(|line| SLOW * u32::from(line.starts_with("PUT")));
    let write = client.request("PUT", "/api/keys/a").body("1");
    write.send().await.unwrap();
    assert_eq!([silent, slow].map(|it| it.requests("PUT").len()), [0, 1]);
    assert_eq!(client.get("a").await.unwrap().unwrap().version, 1);
}

#[tokio::test]
async fn a_write_without_an_id_is_not_sent_while_no_node_answers() {
    let cluster = Cluster::single().await;
    let (proxies, client) = two_addresses(&cluster).await;
    proxies.iter().for_each(|it| it.delay(|_| NEVER));
    let write = client.request("PUT", "/api/keys/a").timeout(SLOW);
    let error = write.send().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert_eq!(proxies.map(|it| it.requests("PUT").len()), [0, 0]);
}

#[tokio::test]
async fn a_distant_or_slow_cluster_gets_each_request_once() {
    let cluster = Cluster::single().await;
    for status_time in [SLOW, Duration::ZERO] {
        let (proxies, client) = two_addresses(&cluster).await;
        // The write lasts longer than a race.
        let time_of = move |line: &str| status_time + SLOW * 2 * u32::from(line.starts_with("PUT"));
        proxies.iter().for_each(|it| it.delay(time_of));
        client.put("a", "1").send().await.unwrap();
        let writes = proxies.map(|it| it.requests("PUT").len());
        assert_eq!(writes, [1, 0], "a status takes {status_time:?}");
    }
}
