//! Transport for cluster formation: one request and one reply, both defined in `formation`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::formation::{FormRequest, FormationState, Founding, Reply};
use crate::network::dial::connect::dial;
use crate::network::wire::{
    Connection, FirstFrame, FormFrame, FormReply, HANDSHAKE, Handshake, HelloAck, LocalNode,
    Purpose, receive_with_format, send, within,
};
use crate::node::VotingMode;
use crate::security::NodeSecurity;
use crate::state::FIRST_FORMAT;

/// Handles formation requests in every phase of the node.
pub type FormHandler = Arc<dyn Fn(FormRequest) -> BoxFuture<'static, Reply> + Send + Sync>;

/// Queries the identity and formation state of the node at an address.
///
/// # Errors
///
/// The node is unreachable, takes no part in formation, or uses another protocol version.
pub async fn ask_forming(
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
            HelloAck::Refused(reason) | HelloAck::NotYet(reason) => Some(reason),
            HelloAck::Waiting(other) | HelloAck::Invited(other, _) => Some(format!(
                "`{}` at that address is waiting to join a cluster",
                other.name
            )),
        };
        if let Some(reason) = refusal {
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
        }
        send(&mut connection, &(question, question.format)).await?;
        let (mut reply, format) = receive_with_format::<FormReply>(&mut connection).await?;
        if let Some(founding) = founding_in(&mut reply) {
            founding.format = format;
        }
        Ok(reply)
    };
    // TLS adds one round trip to the three of this exchange, and dialling again without TLS another.
    let added = security.map_or(0, |it| 1 + u32::from(it.is_securing));
    within(limit * (3 + added) / 3, ask).await
}

/// Answers one request. A sender that names no data format accepts the highest format of its
/// handshake.
pub(in crate::network) async fn answer(
    mut connection: Connection,
    first: &FirstFrame<Handshake>,
    answer: &FormHandler,
) -> io::Result<()> {
    send(&mut connection, &HelloAck::Welcome).await?;
    let received = receive_with_format::<FormFrame>(&mut connection);
    let (mut question, format) = within(HANDSHAKE, received).await?;
    question.format = format.unwrap_or(first.highest_format).max(FIRST_FORMAT);
    let mut reply: FormReply = answer(question).await;
    if reply.state == FormationState::NonVoter && first.voting == VotingMode::EarlierVersion {
        let reason = "it runs with -non-voter, which needs version 0.6.0 on all nodes";
        reply.state = FormationState::Elsewhere(reason.to_owned());
    }
    match founding_in(&mut reply).and_then(|founding| founding.format) {
        Some(format) => send(&mut connection, &(reply, format)).await,
        None => send(&mut connection, &reply).await,
    }
}

fn founding_in(reply: &mut Reply) -> Option<&mut Founding> {
    match &mut reply.state {
        FormationState::Member { founding, .. } => founding.as_mut(),
        FormationState::Seeking { .. }
        | FormationState::Elsewhere(_)
        | FormationState::NonVoter => None,
    }
}
