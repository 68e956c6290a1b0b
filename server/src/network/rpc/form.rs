//! Transport for cluster formation: one request and one reply, both defined in `formation`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use conclave_core::formation::{FormRequest, Reply};
use conclave_security::security::NodeSecurity;
use futures::future::BoxFuture;

use crate::network::dial::connect::dial;
use crate::network::wire::{
    Connection, FormFrame, FormReply, HANDSHAKE_TIMEOUT, Handshake, HelloAck, LocalNode, Purpose,
    receive, send, within,
};

/// Handles formation requests in every phase of the node.
pub(crate) type FormHandler = Arc<dyn Fn(FormRequest) -> BoxFuture<'static, Reply> + Send + Sync>;

/// Queries the identity and formation state of the node at an address.
///
/// # Errors
///
/// The node is unreachable, takes no part in formation, or uses another protocol version.
pub(crate) async fn ask_forming(
    address: &str,
    question: &FormRequest,
    limit: Duration,
    security: Option<&Arc<NodeSecurity>>,
) -> io::Result<Reply> {
    let local = LocalNode {
        name: question.member.name.clone(),
        security: security.cloned(),
        ..LocalNode::default()
    };
    let ask = async {
        let hello = Handshake::new(Purpose::Form, &local, 0);
        let (mut connection, answer) = dial(address, &hello, &local).await?;
        let refusal = match answer.message {
            HelloAck::Welcome => None,
            HelloAck::Refused(reason) | HelloAck::NotYet(reason) => Some(reason.text),
            HelloAck::Waiting(other) | HelloAck::Invited(other, _) => Some(format!(
                "`{}` at that address is waiting to join a cluster",
                other.name
            )),
        };
        if let Some(reason) = refusal {
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
        }
        send(&mut connection, question).await?;
        receive::<FormReply>(&mut connection).await
    };
    // TLS adds one round trip to the three of this exchange, and dialling again without TLS another.
    let added = security.map_or(0, |it| 1 + u32::from(it.is_securing));
    within(limit * (3 + added) / 3, ask).await
}

/// Answers one request.
pub(in crate::network) async fn answer(
    mut connection: Connection,
    answer: &FormHandler,
) -> io::Result<()> {
    send(&mut connection, &HelloAck::Welcome).await?;
    let question: FormFrame = within(HANDSHAKE_TIMEOUT, receive(&mut connection)).await?;
    let reply: FormReply = answer(question).await;
    send(&mut connection, &reply).await
}
