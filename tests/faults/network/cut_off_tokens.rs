//! Recorded tokens on a member that is behind, or hears no leader.

use std::time::Duration;

use conclave_tests::api::tokens::TokenShell;
use conclave_tests::api::tokens::WriteVerdict::{Allowed, Forbidden, Unauthenticated, Unavailable};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, Request, wait_for};

#[tokio::test]
async fn the_commands_name_a_cut_off_member_which_never_calls_a_new_token_invalid() {
    let mut shell = TokenShell::start(Cluster::builder().links()).await;
    shell.called = shell.served.cluster.leader().await;
    let cut = shell.served.cluster.followers().await[0];
    let narrowed = shell.record("narrowed write:").await;
    let old = shell.record("replaced write:").await;
    shell.record("deleted write:").await;
    let links = shell.served.cluster.links();
    links.isolate(cut);

    let behind = format!("until they catch up: {}\n", shell.node(cut).name());
    let (replacement, creation, (), ()) = tokio::join!(
        shell.run("token create replaced --replace", 0),
        shell.run("token create new write:", 0),
        shell.says("token set narrowed status", 0, &behind),
        shell.says("token delete deleted", 0, &behind),
    );
    assert!(replacement.stderr.contains(&behind), "{replacement:?}");
    let new_tokens = [replacement.stdout.trim(), creation.stdout.trim()];
    for token in new_tokens {
        // This request needs no leader, so only the token can be the cause.
        let request = Request::get("/api/whoami").token(token);
        shell.node(cut).send(&request).await.expect_status(503);
        assert_eq!(shell.write(cut, token, "a").await, Unavailable);
    }
    let unreachable = format!("unreachable members: {}\n", shell.node(cut).name());
    shell.says("token list", 0, &unreachable).await;

    links.heal();
    wait_for("the member catches up", RECOVERED_WITHIN, async || {
        for token in new_tokens {
            let request = Request::get("/api/keys?limit=1&level=consistent").token(token);
            let response = shell.node(cut).send(&request).await;
            if response.status != 200 {
                assert_eq!(response.status, 503, "{response:?}");
                return Err(response.text());
            }
        }
        Ok(())
    })
    .await;
    assert_eq!(shell.write(cut, &narrowed, "a").await, Forbidden);
    assert_eq!(shell.write(cut, &old, "a").await, Unauthenticated);
}

#[tokio::test]
async fn a_new_token_works_at_once_on_a_member_that_is_behind() {
    let mut shell = TokenShell::start(Cluster::builder().links()).await;
    shell.record("first status").await;
    let cluster = &shell.served.cluster;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let (slow, fast) = (followers[0], followers[1]);
    cluster
        .links()
        .delay(leader, slow, Duration::from_millis(200));
    shell.called = fast;

    // `create` waits for the slow member. `reissue` gets the same token earlier.
    let early_write = async {
        wait_for("the leader has the record", RECOVERED_WITHIN, async || {
            let record = shell
                .node(leader)
                .get("/api/keys/conclave/tokens/new")
                .await;
            (record.status == 200)
                .then_some(())
                .ok_or_else(|| record.text())
        })
        .await;
        let token = shell
            .save("early", "token reissue new -secret secret")
            .await;
        shell.write(slow, &token, "a").await
    };
    let (_, verdict) = tokio::join!(shell.record("new write:"), early_write);
    assert_eq!(verdict, Allowed);
}
