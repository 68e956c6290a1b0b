//! Listings whose stream breaks, whose cursor expires, or whose revision is gone, while the keys change.

use conclave_client::{Conclave, StreamExt as _, Update};
use conclave_tests::Cluster;
use conclave_tests::tools::run;
use serde_json::json;

use super::proxy::{Refusal, RefusingProxy, StreamCut};

/// More keys than fit on one page.
const KEYS: usize = 1_100;
const CURSOR_EXPIRED: Refusal = (410, "cursor_expired");
const REVISION_GONE: Refusal = (410, "revision_gone");

/// Gives all keys this value, and returns the revision.
async fn write_all(client: &Conclave, value: u32) -> u64 {
    let put = |key: String| json!({"op": "put", "key": key, "value": value.to_string()});
    let keys = (0..KEYS)
        .map(|n| format!("a/k{n:04}"))
        .chain(["b/last".to_owned()]);
    let transaction = json!({"then": keys.map(put).collect::<Vec<_>>()});
    let written = client.transaction(transaction.to_string()).send().await;
    written.expect("a write").revision
}

async fn start() -> (Cluster, RefusingProxy, Conclave) {
    let cluster = Cluster::single().await;
    let proxy = RefusingProxy::start_hiding(&cluster[0]).await;
    let client = Conclave::new(&proxy.address).expect("an address");
    write_all(&client, 0).await;
    (cluster, proxy, client)
}

fn lose_revision_once(proxy: &RefusingProxy) {
    let (mut expired, mut gone) = (Some(CURSOR_EXPIRED), Some(REVISION_GONE));
    proxy.refuse(move |line| {
        let expired = expired.take_if(|_| line.contains("cursor=") && gone.is_some());
        expired.or_else(|| gone.take_if(|_| line.contains("&revision=")))
    });
    proxy.cut_stream(StreamCut::Broken);
}

/// Runs a reader, whose first listing loses its revision after one page.
async fn interrupted<T>(
    proxy: &RefusingProxy,
    client: &Conclave,
    read: impl Future<Output = T>,
) -> T {
    lose_revision_once(proxy);
    let gate = proxy.refusal_gate.lock().await;
    let change = async {
        proxy.wait_requests("GET /api/keys", 2).await;
        write_all(client, 1).await;
        drop(gate);
    };
    tokio::join!(read, change).0
}

#[tokio::test]
async fn a_listing_pins_its_revision_only_after_its_cursor_has_expired() {
    let (_cluster, proxy, client) = start().await;
    for expires in [false, true] {
        proxy.refuse(move |line| {
            let is_unpinned = line.contains("cursor=") && !line.contains("revision=");
            (expires && is_unpinned).then_some(CURSOR_EXPIRED)
        });
        let mut listing = client.list("a/").folders();
        let first = listing.next_page().await.unwrap().unwrap();
        write_all(&client, 1).await;
        let second = listing.next_page().await.unwrap().unwrap();
        assert_eq!(second.revision, first.revision);
        assert_eq!(first.records.len() + second.records.len(), KEYS);
        let requests = proxy.requests("GET /api/keys");
        let pinned = requests.iter().filter(|it| it.contains("revision="));
        assert_eq!(pinned.count(), usize::from(expires), "{requests:#?}");
    }
}

#[tokio::test]
async fn a_stream_is_of_one_revision_and_needs_the_history_only_after_a_break() {
    let (_cluster, proxy, client) = start().await;
    for cut in [None, Some(StreamCut::Broken), Some(StreamCut::Hidden)] {
        let revision = write_all(&client, 1).await;
        proxy.pass_all();
        cut.into_iter().for_each(|cut| proxy.cut_stream(cut));
        let (mut listing, mut sizes) = (client.list("a/"), Vec::new());
        while let Some(page) = listing.next_page().await.unwrap() {
            assert_eq!(page.revision, revision, "{cut:?}");
            assert!(page.records.iter().all(|it| it.value == "1"), "{cut:?}");
            sizes.push(page.records.len());
            client.put("a/k1099", "2").send().await.unwrap();
        }
        assert_eq!(sizes, [1_000, KEYS - 1_000], "{cut:?}");
        let requests = proxy.requests("GET /api/keys");
        let pinned = Vec::from_iter(requests.iter().map(|it| it.contains("&revision=")));
        assert_eq!(pinned, [false, true][..=usize::from(cut.is_some())]);
    }
}

#[tokio::test]
async fn a_stream_that_breaks_within_its_first_page_begins_again() {
    let (_cluster, proxy, client) = start().await;
    proxy.cut_stream(StreamCut::Broken);
    let page = client.list("a/k000").next_page().await.unwrap().unwrap();
    assert_eq!(page.records.len(), 10);
    let requests = proxy.requests("GET /api/keys");
    let pinned = Vec::from_iter(requests.iter().map(|it| it.contains("revision=")));
    assert_eq!(pinned, [false, false]);
}

#[tokio::test]
async fn a_page_of_a_stream_is_bounded_in_bytes() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    for n in 0..10 {
        let large = client.put(&n.to_string(), vec![b'x'; 1 << 20]);
        large.send().await.unwrap();
    }
    let (mut listing, mut sizes) = (client.list(""), Vec::new());
    while let Some(page) = listing.next_page().await.unwrap() {
        sizes.push(page.records.len());
    }
    assert!(matches!(sizes[..], [7, 3] | [8, 2]), "{sizes:?}");
}

#[tokio::test]
async fn pages_that_were_returned_are_not_repeated_when_the_revision_is_gone() {
    let (_cluster, proxy, client) = start().await;
    lose_revision_once(&proxy);
    let mut listing = client.list("a/");
    let first = listing.next_page().await.unwrap().unwrap();
    let revision = write_all(&client, 1).await;
    let second = listing.next_page().await.unwrap().unwrap();
    assert_eq!(second.revision, revision);
    assert_eq!(first.records.len() + second.records.len(), KEYS);
}

#[tokio::test]
async fn a_command_lists_at_an_age_and_refuses_the_future() {
    let cluster = Cluster::single().await;
    for (point, status, cause) in [
        ("--at 0s", 0, ""),
        ("--at soon", 64, "`at` is `soon`"),
        ("--at 2999-01-01T00:00:00Z", 64, "expected a past time"),
        ("--revision 99999", 1, "is ahead of"),
    ] {
        let address = cluster[0].http_address();
        run(cluster.folder(), &["put", "a", "1", "-a", &address], 0).await;
        let line = format!("ls {point} -a {address}");
        let exit = run(cluster.folder(), &Vec::from_iter(line.split(' ')), status).await;
        assert!(exit.stderr.contains(cause), "{line}: {exit:?}");
    }
}

#[tokio::test]
async fn commands_start_over_and_print_one_revision() {
    for (line, old, new) in [
        ("export a/", r#""value":"0""#, r#""value":"1""#),
        ("ls --json a/", r#""value":"0""#, r#""value":"1""#),
        ("env a", "='0'", "='1'"),
    ] {
        let (cluster, proxy, client) = start().await;
        let line = format!("{line} -a {}", proxy.address);
        let words = Vec::from_iter(line.split(' '));
        let exit = interrupted(&proxy, &client, run(cluster.folder(), &words, 0)).await;
        let counts = [old, new].map(|it| exit.stdout.matches(it).count());
        assert_eq!((counts, &*exit.stderr), ([0, KEYS], ""), "{line}");
    }
}

#[tokio::test]
async fn the_state_of_a_watch_is_of_one_revision() {
    let (_cluster, proxy, client) = start().await;
    let mut watch = client.watch("a/").and("b/").with_state();
    let Some(Ok(Update::Reset(state))) = interrupted(&proxy, &client, watch.next()).await else {
        panic!("no state");
    };
    assert_eq!(state.records.len(), KEYS + 1);
    assert!(
        state
            .records
            .iter()
            .all(|it| it.mod_revision == state.revision)
    );
}
