//! Checks arbitrary input of the etcd API: as HTTP/2, gRPC and JSON, as messages, and as batches.

use bytes::Bytes;
use conclave_state::{Batch, Command, Op, Outcome, RequestId, Requests, State};
use futures::{FutureExt as _, StreamExt as _, stream};

use super::call::{MessageEncoding, RequestStream};
use super::messages::keys::TxnRequest;
use super::messages::leases::LeaseGrantRequest;
use super::messages::locks::ProclaimRequest;
use super::messages::watch::WatchStreamRequest;
use super::{grpc, http2, json, steps};

/// The first byte is the size of the chunks in which the rest arrives.
///
/// # Panics
///
/// If the input shows a defect.
pub fn etcd(bytes: &[u8]) {
    let Some((size, body)) = bytes.split_first() else {
        return;
    };
    let chunks = |size: usize| -> RequestStream {
        let chunks: Vec<_> = body
            .chunks(size)
            .map(|it| Ok(Bytes::copy_from_slice(it)))
            .collect();
        stream::iter(chunks).boxed()
    };
    let size = usize::from(*size) + 1;
    http2::authority::check_arbitrary(body, size);
    let frames = |size| collected(grpc::messages(chunks(size), true));
    assert_eq!(
        frames(size),
        frames(usize::MAX),
        "the chunks must not matter"
    );
    let mut state = (State::default(), Requests::default());
    let framed = frames(size)
        .into_iter()
        .map(|it| (MessageEncoding::Protobuf, it));
    let objects = collected(json::objects(chunks(size))).into_iter();
    for (index, (encoding, message)) in
        (2..).zip(framed.chain(objects.map(|it| (MessageEncoding::Json, it))))
    {
        drop(encoding.decode::<WatchStreamRequest>(&message));
        drop(encoding.decode::<LeaseGrantRequest>(&message));
        drop(encoding.decode::<ProclaimRequest>(&message));
        let mut list = Vec::new();
        if let Ok(request) = encoding.decode::<TxnRequest>(&message)
            && steps::transaction(&request, &mut list).is_ok()
            && let Ok(batch) = Batch::new(list)
            && batch.may_write()
        {
            apply(&mut state, index, batch);
        }
    }
}

/// Returns the messages before the first error.
fn collected(messages: RequestStream) -> Vec<Bytes> {
    let valid = messages.scan((), |(), message| std::future::ready(message.ok()));
    valid
        .collect()
        .now_or_never()
        .expect("all chunks are ready")
}

fn apply((state, requests): &mut (State, Requests), index: u64, batch: Batch) {
    let command = Command {
        log_time_ms: 0,
        wall_time_ms: 0,
        request_id: RequestId::of(0, index),
        taken_at: 0,
        origin: "n".into(),
        client: None,
        guard: None,
        op: Op::Batch(batch),
    };
    let logged = postcard::to_stdvec(&command).expect("a command can be encoded");
    assert_eq!(postcard::from_bytes(&logged).as_ref(), Ok(&command));
    let before = state.hash();
    let applied = conclave_state::apply(state, requests, index, &command);
    if matches!(applied.outcome, Outcome::Rejected(_)) {
        assert_eq!((state.hash(), applied.changes.len()), (before, 0));
    }
    let mut keys: Vec<_> = applied
        .changes
        .iter()
        .filter_map(|it| Some(it.of_key()?.key))
        .collect();
    keys.sort();
    assert!(
        keys.windows(2).all(|pair| pair[0] != pair[1]),
        "a key changed twice"
    );
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_etcd_input_causes_a_panic() {
        conclave_test_support::fuzzing::assert_survives("etcd", super::etcd);
    }
}
