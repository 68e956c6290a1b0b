//! The transfer of a request and its response: its deadline, its body and its cost.

use std::{cell::Cell, future::poll_fn};

use futures::FutureExt;
use gloo_net::http::Response;
use gloo_timers::callback::Timeout;
use js_sys::{JsString, Reflect, Uint8Array};
use wasm_bindgen::{JsCast, JsValue};
use web_sys::{AbortController, AbortSignal, ReadableStreamDefaultReader};

use crate::model::schedule::ReadCost;

/// The slowest upload that ends in time: 128 kbit/s. Browsers report no progress of an upload.
const UPLOAD_BYTES_PER_MS: u32 = 16;
/// A response up to this size is read in one piece.
const SMALL_RESPONSE_BYTES: usize = 16 << 10;

thread_local! {
    /// The cost of the responses that have arrived during the current poll of a task.
    static COST: Cell<ReadCost> = Cell::default();
}

/// Returns the time that sending `body` may take, milliseconds.
pub(super) fn upload_ms(body: Option<&JsValue>) -> u32 {
    let bytes = |body: &JsValue| match body.dyn_ref::<JsString>() {
        Some(text) => text.length(),
        None => body.unchecked_ref::<Uint8Array>().length(),
    };
    // Whole seconds, so that a small body leaves the limit as it is.
    body.map_or(0, bytes) / UPLOAD_BYTES_PER_MS / 1_000 * 1_000
}

/// Aborts a request that makes no progress, and a read whose result is no longer wanted.
pub(super) struct Deadline {
    controller: AbortController,
    timer: Option<Timeout>,
    is_unfinished_read: bool,
}

impl Deadline {
    pub(super) fn new(ms: u32, is_read: bool) -> Option<Self> {
        let mut deadline = Self {
            controller: AbortController::new().ok()?,
            timer: None,
            is_unfinished_read: is_read,
        };
        deadline.renew(ms);
        Some(deadline)
    }

    fn renew(&mut self, ms: u32) {
        let controller = self.controller.clone();
        self.timer = Some(Timeout::new(ms, move || controller.abort()));
    }

    pub(super) fn signal(&self) -> AbortSignal {
        self.controller.signal()
    }

    /// Reads a response's body. A large one may take any time, with at most `silence_ms` between pieces.
    pub(super) async fn body(&mut self, response: &Response, silence_ms: u32) -> Option<Vec<u8>> {
        let length = response.headers().get("content-length");
        let is_small =
            length.is_some_and(|it| it.parse().is_ok_and(|it: usize| it <= SMALL_RESPONSE_BYTES));
        let mut body = Vec::new();
        self.renew(silence_ms);
        if is_small || !self.is_unfinished_read {
            body = response.binary().await.ok()?;
        } else {
            let mut take = |piece: &[u8]| {
                body.extend_from_slice(piece);
                self.renew(silence_ms);
                true
            };
            read_pieces(response, &mut take).await?;
        }
        self.is_unfinished_read = false;
        let ReadCost { requests, bytes } = COST.get();
        COST.set(ReadCost {
            requests: requests.saturating_add(1),
            bytes: bytes + body.len() as u64,
        });
        Some(body)
    }
}

impl Drop for Deadline {
    fn drop(&mut self) {
        if self.is_unfinished_read {
            self.controller.abort();
        }
    }
}

/// Passes the pieces of a body to `take`. Returns `None` if the body breaks off, or `take` returns false.
pub(super) async fn read_pieces(
    response: &Response,
    take: &mut dyn FnMut(&[u8]) -> bool,
) -> Option<()> {
    let Some(body) = response.body() else {
        return Some(());
    };
    let reader: ReadableStreamDefaultReader = body.get_reader().unchecked_into();
    loop {
        let value = Reflect::get(&reader.read().await.ok()?, &"value".into()).ok()?;
        let Some(piece) = value.dyn_ref::<Uint8Array>() else {
            return Some(());
        };
        take(&piece.to_vec()).then_some(())?;
    }
}

/// Runs `task`, and returns its result with the cost of the responses that it has received.
pub(super) async fn with_cost<T>(mut task: impl Future<Output = T> + Unpin) -> (T, ReadCost) {
    let mut cost = ReadCost::default();
    let result = poll_fn(|context| {
        COST.set(cost);
        let polled = task.poll_unpin(context);
        cost = COST.take();
        polled
    })
    .await;
    (result, cost)
}
