//! The handshake of the peer protocol, written by hand. A member whose handshake lacks the JSON
//! introduction is too old to be mixed in.

use std::io;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::secured::{NodeStream, connect_as_peer};
use conclave_tests::{Cluster, TestNode, run_node, wait_for};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpListener;

/// The first byte of the answer to a handshake.
pub(super) const WELCOME: u8 = 0;
const REFUSED: u8 = 1;
const TOO_OLD: &str = "too old to be mixed with";

#[derive(Clone, Copy)]
pub(super) enum LinkPurpose {
    Append = 0,
    Control = 1,
}

/// Returns the Raft address of the node with this status.
pub(super) fn raft_address(status: &Value) -> &str {
    let members = status["members"].as_array().expect("members");
    let own = members.iter().find(|it| it["node"] == status["node"]);
    own.and_then(|it| it["raft"].as_str()).expect("an address")
}

fn push_text(frame: &mut Vec<u8>, text: &str) {
    frame.push(u8::try_from(text.len()).expect("a short text"));
    frame.extend(text.bytes());
}

/// Returns what ends the first frame of the member with this status.
pub(super) fn introduction(status: &Value) -> Vec<u8> {
    let fields = json!({"release": [0, 9, 0], "raft": raft_address(status), "round_trip_ms": 50});
    let json = fields.to_string();
    let length = u16::try_from(json.len()).expect("a short text");
    [json.as_bytes(), &length.to_be_bytes(), b"conclave"].concat()
}

/// Returns what 0.8.0 sends in place of [`introduction`].
fn old_introduction(status: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    push_text(&mut bytes, raft_address(status));
    // A round trip of 50 ms, no memory limit, a mark, format 5, "may vote", a process and its uptime.
    bytes.extend([50, 0, 0x01, 0xff, 5, 0, 7, 9]);
    bytes
}

/// Builds a handshake between the members with these statuses, without the introduction.
pub(super) fn hello(purpose: LinkPurpose, from: &Value, to: &Value) -> Vec<u8> {
    let id = |status: &Value| {
        let id = status["id"].as_u64().and_then(|id| u8::try_from(id).ok());
        id.filter(|id| *id < 128).expect("an id of one byte")
    };
    let text = |field: &str| from[field].as_str().expect("a text");
    let cluster = u128::from_str_radix(text("cluster_id"), 16).expect("hex");
    let mut frame = b"CNCL\x03".to_vec();
    frame.push(purpose as u8);
    frame.extend(cluster.to_be_bytes());
    frame.push(id(from));
    push_text(&mut frame, text("node"));
    frame.push(id(to));
    frame
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).expect("a short frame");
    let framed = [&length.to_be_bytes()[..], frame].concat();
    stream.write_all(&framed).await?;
    stream.flush().await
}

async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    // Frames of a handshake are short. Anything longer is another protocol, such as TLS.
    let mut frame = vec![0; u16::try_from(length).map_err(io::Error::other)?.into()];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}

/// Opens a connection as the node `from`, and returns it with the answer to `hello`.
pub(super) async fn greet(
    from: &TestNode,
    address: &str,
    hello: &[u8],
) -> anyhow::Result<(NodeStream, Vec<u8>)> {
    let mut stream = connect_as_peer(from, address).await?;
    send(&mut stream, hello).await?;
    let answer = receive(&mut stream).await?;
    Ok((stream, answer))
}

#[tokio::test]
async fn a_member_that_is_too_old_is_refused_by_name() {
    let cluster = Cluster::builder().nodes(2).start().await;
    let (from, to) = (cluster[1].status().await, cluster[0].status().await);
    let hello = [
        hello(LinkPurpose::Control, &from, &to),
        old_introduction(&from),
    ]
    .concat();
    let greeted = greet(&cluster[1], raft_address(&to), &hello).await;
    let (_, answer) = greeted.expect("an answer");
    let reason = String::from_utf8_lossy(&answer);
    assert_eq!(answer[0], REFUSED, "{reason}");
    assert!(
        reason.contains(TOO_OLD) && reason.contains("`node1`"),
        "{reason}"
    );
}

/// Gives this answer to every handshake.
async fn answer_as_old_member(listener: TcpListener, answer: Vec<u8>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let answer = answer.clone();
        tokio::spawn(async move {
            receive(&mut stream).await?;
            send(&mut stream, &answer).await
        });
    }
}

#[tokio::test]
async fn the_status_names_an_old_member_that_accepts_the_handshake() {
    assert_named_as_too_old(|status| [vec![WELCOME], old_introduction(status)].concat()).await;
}

/// 0.8.0 cannot read the introduction, and takes its sender for the older one.
#[tokio::test]
async fn the_status_names_an_old_member_that_refuses_the_handshake() {
    let mut refusal = vec![REFUSED];
    push_text(
        &mut refusal,
        "`node0` runs a version that reads only format 3",
    );
    assert_named_as_too_old(|_| refusal).await;
}

async fn assert_named_as_too_old(answer: impl FnOnce(&Value) -> Vec<u8>) {
    let mut cluster = Cluster::start().await;
    let old = cluster.followers().await[0];
    let status = cluster[old].status().await;
    cluster[old].kill();
    let listener = TcpListener::bind(raft_address(&status)).await;
    let listener = listener.expect("the member's port");
    let old_member = tokio::spawn(answer_as_old_member(listener, answer(&status)));

    let name = cluster[old].name();
    for address in cluster.addresses() {
        wait_for("the diagnosis", RECOVERED_WITHIN, async || {
            let exit = run_node(&["status", "--addr", &address], &[], RECOVERED_WITHIN).await;
            let mut lines = exit.stdout.lines();
            let is_named = lines.any(|line| line.contains(name) && line.contains(TOO_OLD));
            is_named.then_some(()).ok_or_else(|| format!("{exit:?}"))
        })
        .await;
    }
    let written = cluster[(old + 1) % 3].put("/api/keys/a", "1").await;
    written.expect_status(201);
    old_member.abort();
}
