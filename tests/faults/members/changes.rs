//! Members that join, are replaced, leave, are removed, and die.

use std::fs;
use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::{Client, Cluster, Ports, Request, TestNode, Writers, wait_for};
use serde_json::Value;

/// Timeout for a node to detect its own removal.
const LEARNT_WITHIN: Duration = Duration::from_secs(15);
/// Milliseconds without contact after which a leader has closed its connections to a member.
const SILENT_MS: u64 = 4_000;
const SILENT_WITHIN: Duration = Duration::from_secs(20);
/// A start that is expected to fail ends within this time.
const REFUSED_WITHIN: Duration = Duration::from_secs(20);

/// Returns the request path for a member.
pub(crate) fn member(node: &TestNode, query: &str) -> String {
    format!("/api/cluster/members/{}{query}", node.name())
}

/// Waits until a node reports that it was removed.
pub(crate) async fn wait_removed(node: &TestNode) {
    let what = format!("{} knows that it was removed", node.name());
    wait_for(&what, LEARNT_WITHIN, async || {
        let status = node.try_status().await?;
        match status["role"] == "removed" && status["leader"].is_null() {
            true => Ok(()),
            false => Err(status.to_string()),
        }
    })
    .await;
}

/// Checks that a removed node serves stale reads and refuses other requests with a reason.
async fn assert_serves_as_removed(node: &TestNode) {
    let target = "/api/keys/a";
    let stale = node.get(&format!("{target}?level=stale")).await;
    // A killed node may not have learned that its last entries were committed.
    assert!(matches!(stale.status, 200 | 404), "{stale:?}");
    assert_eq!(stale.expect_header("conclave-consistency"), "stale");
    assert_eq!(stale.expect_header("conclave-known-leader"), "false");
    for level in ["default", "consistent"] {
        let read = node.get(&format!("{target}?level={level}")).await;
        assert_problem(&read, 503, "node_removed");
    }
    let written = node.put(target, "never").await;
    assert_problem(&written, 503, "node_removed");
    assert_eq!(written.json()["applied"], "no");
    // The node may have been replaced by one of its name.
    assert!(written.text().contains("a new --id"), "{written:?}");
    // A stream on a removed node would never deliver an event.
    assert_problem(&node.get("/api/events").await, 503, "node_removed");
    let ready = node.get("/readyz?verbose").await.expect_status(503);
    assert!(ready.text().contains("no longer a member"), "{ready:?}");
}

/// Restarts a removed node and checks that it exits with an explanation.
async fn assert_refused_as_removed(node: &mut TestNode) {
    node.spawn();
    let status = node.wait_exit(REFUSED_WITHIN).await;
    assert_eq!(status.code(), Some(1), "{}", node.log_tail());
    let log = node.stderr();
    let last = log.lines().last().unwrap_or_default();
    for word in ["removed", "-join", "conclave reset", "--id NEW-NAME"] {
        assert!(last.contains(word), "`{word}` in {last}");
    }
}

fn voters(status: &Value) -> Vec<(String, u64)> {
    let members = status["members"].as_array().cloned().unwrap_or_default();
    let voters = members.iter().filter(|member| member["voter"] == true);
    let shown = voters.map(|member| {
        let name = member["node"].as_str().unwrap_or_default().to_owned();
        (name, member["id"].as_u64().unwrap_or(0))
    });
    shown.collect()
}

/// Returns the state of a member as a node shows it.
async fn shown_state(asked: &TestNode, name: &str) -> String {
    let view = asked.get("/api/cluster").await.json();
    let members = view["members"].as_array().cloned().unwrap_or_default();
    let found = members.iter().find(|member| member["node"] == name);
    let state = found.and_then(|member| member["state"].as_str());
    state.unwrap_or_default().to_owned()
}

#[tokio::test]
async fn a_removed_follower_learns_it_and_comes_back_only_as_a_new_member() {
    let mut cluster = Cluster::start().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster.assert_converged().await;
    let leader = cluster.leader().await;
    let [gone, asked] = cluster.followers().await[..] else {
        panic!("two followers")
    };
    let (term, old) = (
        cluster[leader].status_number("term").await,
        cluster[gone].status_number("id").await,
    );
    let removed = cluster[asked].delete(&member(&cluster[gone], "")).await;
    let plan = removed.expect_status(200).json();
    assert_eq!(
        (&plan["done"], &plan["id"]),
        (&true.into(), &old.into()),
        "{plan}"
    );
    assert_eq!(plan["before"]["can_lose"], 1, "{plan}");
    assert_eq!(plan["after"]["voters"], 2, "{plan}");
    assert_eq!(plan["after"]["can_lose"], 0, "{plan}");

    wait_removed(&cluster[gone]).await;
    assert_serves_as_removed(&cluster[gone]).await;
    let stale = cluster[gone].get("/api/keys/a?level=stale").await;
    assert_eq!(stale.text(), "1");
    let again = cluster[asked].delete(&member(&cluster[gone], "")).await;
    assert_problem(&again, 404, "member_not_found");
    // The removed node must not have triggered an election.
    cluster[leader]
        .put("/api/keys/a", "2")
        .await
        .expect_status(200);
    assert_eq!(cluster[leader].status_number("term").await, term);

    cluster[gone].stop().await;
    assert_refused_as_removed(&mut cluster[gone]).await;
    super::reset_nodes::reset(&cluster[gone]).await;
    let address = cluster[asked].http_address();
    cluster[gone].add_args(["-join", &address]);
    cluster[gone].start().await;
    cluster.wait_voters(3).await;
    assert!(cluster[gone].status_number("id").await > old);
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_node_that_was_removed_while_it_was_down_learns_it_at_its_start() {
    let mut cluster = Cluster::start().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster.assert_converged().await;
    let leader = cluster.leader().await;
    let gone = cluster.followers().await[0];
    cluster[gone].kill();
    let removed = cluster[leader].delete(&member(&cluster[gone], "")).await;
    removed.expect_status(200);
    let term = cluster[leader].status_number("term").await;
    cluster[gone].spawn();
    wait_removed(&cluster[gone]).await;
    assert_serves_as_removed(&cluster[gone]).await;
    assert_eq!(cluster[leader].status_number("term").await, term);
    let log = cluster[gone].stderr();
    assert!(log.contains("was removed from cluster"), "{log}");
    // `node.json` may be updated a moment after the status.
    wait_for("the removal in node.json", LEARNT_WITHIN, async || {
        let identity = fs::read_to_string(cluster[gone].data_dir().join("node.json"));
        let identity = identity.map_err(|error| error.to_string())?;
        match identity.contains("\"removed\"") {
            true => Ok(()),
            false => Err(identity),
        }
    })
    .await;
    cluster[gone].kill();
    assert_refused_as_removed(&mut cluster[gone]).await;
}

#[tokio::test]
async fn a_node_that_leaves_on_stop_is_no_member_afterwards() {
    let mut cluster = Cluster::builder().args(&["-leave-on-stop"]).start().await;
    let leaving = cluster.leader().await;
    let others = cluster.followers().await;
    let writers = Writers::start(&cluster.addresses_of(&others), 2);
    writers.wait_acknowledged(50, RECOVERED_WITHIN).await;
    let status = cluster[leaving].stop().await;
    let log = cluster[leaving].stderr();
    assert!(status.success() && !log.contains("ERROR"), "{log}");
    cluster.wait_voters(2).await;
    writers.wait_acknowledged(50, RECOVERED_WITHIN).await;
    let log = writers.stop().await;
    log.assert_kept(&cluster[others[0]], "consistent").await;
    assert_refused_as_removed(&mut cluster[leaving]).await;

    cluster[others[0]].stop().await;
    cluster.wait_voters(1).await;
    // The last member cannot leave, and keeps its data across a restart.
    let last = others[1];
    assert_eq!(cluster[last].stop().await.code(), Some(0));
    cluster[last].start().await;
    log.assert_kept(&cluster[last], "consistent").await;
}

#[tokio::test]
async fn a_live_member_is_replaced_only_when_that_is_asked_for() {
    let mut cluster = Cluster::start().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    let leader = cluster.leader().await;
    let old = cluster.followers().await[0];
    let (name, id) = (
        cluster[old].name().to_owned(),
        cluster[old].status_number("id").await,
    );
    // A second node with the same name. Its `-join` target is down, so it waits to be added.
    let mut new = TestNode::new(&name, &cluster.folder().join("second"), Ports::reserve());
    let nobody = format!("localhost:{}", Ports::reserve().http);
    new.add_args(["-join", &nobody]);
    new.spawn();
    let body = format!(
        r#"{{"name":"{name}","http":"{}","raft":"{}"}}"#,
        new.http_address(),
        new.raft_address()
    );
    let refused = cluster[leader].post("/api/cluster/members", &body).await;
    assert_problem(&refused, 409, "name_in_use");
    let ask = Request::post("/api/cluster/members?replace=true", body.as_str());
    wait_for(
        "the new node waits and is added",
        RECOVERED_WITHIN,
        async || {
            let answer = cluster[leader].send(&ask).await;
            match answer.status {
                201 => Ok(()),
                _ => Err(format!("{answer:?}")),
            }
        },
    )
    .await;
    new.wait_ready().await;
    wait_removed(&cluster[old]).await;
    let status = cluster[leader].status().await;
    let named: Vec<_> = voters(&status)
        .into_iter()
        .filter(|(n, _)| *n == name)
        .collect();
    assert_eq!(voters(&status).len(), 3, "{status}");
    assert!(
        matches!(named[..], [(_, new_id)] if new_id > id),
        "{status}"
    );
    cluster[old] = new;
    cluster.wait_voters(3).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_member_is_removed_by_its_name_through_a_node_that_missed_its_replacement() {
    let mut cluster = Cluster::builder().nodes(4).start().await;
    let leader = cluster.leader().await;
    let [asked, old, _] = cluster.followers().await[..] else {
        panic!("three followers")
    };
    let first = cluster[old].status_number("id").await;
    cluster[asked].pause();
    let name = member(&cluster[old], "");
    cluster[leader].delete(&name).await.expect_status(200);
    let through = cluster.addresses_of(&[leader]);
    cluster.wipe(old, &through);
    cluster[old].start().await;
    let second = cluster[old].status_number("id").await;
    assert!(second > first, "{first} and {second}");
    // Wait until the leader has closed its connections to the paused node and is backing off.
    wait_for("the paused node times out", SILENT_WITHIN, async || {
        let status = cluster[leader].status().await;
        let silent = status["followers"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|one| one["node"] == cluster[asked].name());
        let silent: Vec<_> = silent.filter_map(|one| one["silent_ms"].as_u64()).collect();
        match silent[..] {
            [ms] if ms > SILENT_MS => Ok(()),
            _ => Err(status.to_string()),
        }
    })
    .await;

    cluster[asked].resume();
    let removed = cluster[asked].delete(&name).await.expect_status(200);
    assert_eq!(removed.json()["id"], second);
    wait_removed(&cluster[old]).await;
}

#[tokio::test]
async fn a_dead_voter_is_reported_and_replaced_under_its_name() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let [dead, other] = cluster.followers().await[..] else {
        panic!("two followers")
    };
    let (name, id) = (
        cluster[dead].name().to_owned(),
        cluster[dead].status_number("id").await,
    );
    assert_eq!(shown_state(&cluster[other], &name).await, "ok");
    cluster[dead].kill();
    for asked in [leader, other] {
        wait_for(
            "the dead voter is shown",
            Duration::from_secs(20),
            async || {
                let state = shown_state(&cluster[asked], &name).await;
                if state == "dead" { Ok(()) } else { Err(state) }
            },
        )
        .await;
    }
    let reported = format!("the voter `{name}`");
    wait_for("a line in the log", RECOVERED_WITHIN, async || {
        let log = cluster[leader].stderr();
        let line = log.lines().find(|line| line.contains(&reported));
        line.map(drop).ok_or(log)
    })
    .await;
    fs::remove_dir_all(cluster[dead].data_dir()).expect("wipe");
    let address = cluster[other].http_address();
    cluster[dead].add_args(["-join", &address]);
    cluster[dead].start().await;
    cluster.wait_voters(3).await;
    assert!(cluster[dead].status_number("id").await > id);
    cluster.assert_converged().await;
}

#[tokio::test]
async fn an_eighth_node_learns_until_a_dead_voter_makes_room() {
    let flags = ["-remove-dead-after", "5s"];
    let mut cluster = Cluster::builder().nodes(7).args(&flags).start().await;
    let eighth = cluster.add_node();
    let address = cluster[0].http_address();
    cluster[eighth].add_args(["-join", &address]);
    cluster[eighth].start().await;
    let leader = cluster.leader().await;
    let promote = member(&cluster[eighth], "/promote");
    let refused = cluster[leader].post(&promote, "").await;
    assert_problem(&refused, 409, "too_many_voters");
    cluster.wait_voters(7).await;

    let dead = cluster.followers().await[0];
    let (name, heir) = (
        cluster[dead].name().to_owned(),
        cluster[eighth].name().to_owned(),
    );
    cluster[dead].kill();
    cluster[leader]
        .put("/api/keys/a", "1")
        .await
        .expect_status(201);
    wait_for(
        "the learner replaces the dead voter",
        Duration::from_secs(25),
        async || {
            let status = cluster[leader].try_status().await?;
            let names: Vec<_> = voters(&status).into_iter().map(|(name, _)| name).collect();
            match names.len() == 7 && names.contains(&heir) && !names.contains(&name) {
                true => Ok(()),
                false => Err(format!("{names:?}")),
            }
        },
    )
    .await;
    cluster.wait_voters(7).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_leader_that_moves_to_another_address_is_found_there() {
    let mut cluster = Cluster::start().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    let moved = cluster.leader().await;
    let name = cluster[moved].name().to_owned();
    cluster[moved].stop().await;
    let mut node = TestNode::new(&name, cluster.folder(), Ports::reserve());
    node.start().await;
    cluster[moved] = node;
    let expected = cluster[moved].raft_address();
    wait_for("all know the new address", RECOVERED_WITHIN, async || {
        for node in cluster.nodes() {
            let status = node.try_status().await?;
            if !status["members"].to_string().contains(&expected) {
                return Err(status.to_string());
            }
        }
        Ok(())
    })
    .await;
    // Check that the other nodes can also reach this node when it leads.
    let body = format!(r#"{{"to":"{name}"}}"#);
    let leader = cluster.leader().await;
    cluster[leader]
        .post("/api/cluster/transfer", &body)
        .await
        .expect_status(200);
    assert_eq!(cluster.leader().await, moved);
    for node in cluster.nodes() {
        node.put("/api/keys/a", "2").await.expect_status(200);
    }
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_change_that_a_crashed_leader_left_is_finished_by_the_next() {
    let Some((mut cluster, disks)) = crate::disk::slow_disks::start(Cluster::builder()).await
    else {
        return;
    };
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster.assert_converged().await;
    let leader = cluster.leader().await;
    let [removed, down] = cluster.followers().await[..] else {
        panic!("two followers")
    };
    disks[down].stop();
    let target = member(&cluster[removed], "?force=true");
    let mut client = Client::new(cluster[leader].http_address());
    // Without the third voter's disk the change cannot be committed.
    let asking = tokio::spawn(async move { client.send(&Request::delete(&target)).await });
    wait_for(
        "the change has reached the third voter",
        RECOVERED_WITHIN,
        async || {
            let last = cluster[leader].status_number("last_log_index").await;
            let status = cluster[down].try_status().await?;
            let waits = cluster[leader].status_number("commit_index").await < last;
            match waits && status["last_log_index"] == last {
                true => Ok(()),
                false => Err(status.to_string()),
            }
        },
    )
    .await;
    cluster[leader].kill();
    assert!(asking.await.expect("the client").is_err());
    cluster[leader].spawn();
    disks[down].go_on();
    wait_for("two voters", Duration::from_secs(30), async || {
        for index in [leader, down] {
            let status = cluster[index].try_status().await?;
            let members = status["members"].as_array().cloned().unwrap_or_default();
            if members.len() != 2 || voters(&status).len() != 2 {
                return Err(status.to_string());
            }
        }
        Ok(())
    })
    .await;
    wait_removed(&cluster[removed]).await;
    cluster[removed].kill();
    cluster[leader]
        .put("/api/keys/a", "2")
        .await
        .expect_status(200);
    cluster.assert_converged().await;
}
