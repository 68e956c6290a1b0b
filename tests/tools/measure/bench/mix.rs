//! The watches of the row `mix`. Each has a connection and an equal share of the keys, so every put
//! is delivered once.

use std::io;
use std::time::Duration;

use conclave_tests::etcd::GrpcClient;
use conclave_tests::etcd::messages::{WatchCreateRequest, WatchRequest, WatchResponse, frame};
use tokio::sync::watch;

use crate::load::BenchLoad;

const WATCHES: usize = 1_000;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// Counts the events of all watches. They end with their runtime.
#[derive(Debug)]
pub(crate) struct MixWatches(watch::Receiver<u64>);

impl MixWatches {
    pub(crate) async fn open(load: &BenchLoad) -> Self {
        let (events, counted) = watch::channel(0);
        let first_key = |watch: usize| format!("bench/{:08}", watch * load.keys.div_ceil(WATCHES));
        for (number, address) in (0..WATCHES).zip(load.addresses.iter().cycle()) {
            let mut stream = GrpcClient::connect(address).await.open("Watch/Watch");
            let create = Some(WatchCreateRequest {
                key: first_key(number).into(),
                range_end: first_key(number + 1).into(),
                ..WatchCreateRequest::default()
            });
            stream.send(frame(&WatchRequest {
                create,
                ..WatchRequest::default()
            }));
            assert!(stream.next::<WatchResponse>().await.created);
            let events = events.clone();
            tokio::spawn(async move {
                loop {
                    let response: WatchResponse = stream.next().await;
                    events.send_modify(|count| *count += response.events.len() as u64);
                }
            });
        }
        Self(counted)
    }

    /// Waits until the watches have received an event for each of `puts`.
    ///
    /// # Errors
    ///
    /// An event is still missing after 30 s.
    pub(crate) async fn receive(mut self, puts: u64) -> io::Result<()> {
        let all = tokio::time::timeout(CATCH_UP_TIMEOUT, self.0.wait_for(|count| *count >= puts));
        if matches!(all.await, Ok(Ok(_))) {
            return Ok(());
        }
        let events = *self.0.borrow();
        Err(io::Error::other(format!(
            "the watches received {events} of {puts} puts"
        )))
    }
}
