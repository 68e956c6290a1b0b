//! State shared by the charts: samples, crosshair, and polling once a second.

use conclave_shared::api::metrics::{MAX_RANGE_S, MetricsSeries};
use leptos::prelude::*;

use crate::{
    api::{Live, LiveResource, POLL_INTERVAL_MS, metrics::series},
    browser::monotonic_ms,
    model::{
        failure::ApiError,
        metrics::{
            chart::{GRID_WIDTH, share},
            window::{append, index_of, start_at_first_sample},
        },
    },
    parts::ViewState,
};

/// The default time range, seconds. The other range covers all samples that a node keeps.
const SHORT_RANGE_S: u64 = 5 * 60;
/// Seconds refetched in each poll, because the newest sample was incomplete.
const OVERLAP_S: u64 = 2;

/// The screen's state. Cheap to copy.
#[derive(Clone, Copy)]
pub(super) struct MetricsScreen {
    data: StoredValue<Option<MetricsSeries>, LocalStorage>,
    /// When the newest samples arrived, on the monotonic clock, milliseconds.
    received_ms: StoredValue<f64, LocalStorage>,
    /// Incremented whenever the samples change.
    pub(super) tick: RwSignal<u64>,
    /// The value of `tick` at the last redraw.
    pub(super) drawn: RwSignal<u64>,
    /// The point under the crosshair.
    pub(super) cursor: RwSignal<Option<u64>>,
    /// The time at which the charts are paused, milliseconds since 1970.
    pub(super) held: Memo<Option<String>>,
    /// The line that the user chose to show alone, as `chart:line`, such as `commit:p99`.
    pub(super) only: Memo<Option<String>>,
    /// The charts that are shown as tables.
    pub(super) tables: Memo<Option<String>>,
    range: Memo<Option<String>>,
    live: Live,
    pub(super) route: ViewState,
}

impl MetricsScreen {
    pub(super) fn new() -> Self {
        let route = ViewState::from_context();
        Self {
            data: StoredValue::new_local(None),
            received_ms: StoredValue::new_local(0.0),
            tick: RwSignal::new(0),
            drawn: RwSignal::new(0),
            cursor: RwSignal::new(None),
            held: route.param("at"),
            only: route.param("only"),
            tables: route.param("table"),
            range: route.param("range"),
            live: Live::from_context(),
            route,
        }
    }

    /// Returns the time range selected in the URL, seconds.
    pub(super) fn range_s(self) -> u64 {
        let is_long = self.range.with(|range| range.as_deref() == Some("15m"));
        if is_long { MAX_RANGE_S } else { SHORT_RANGE_S }
    }

    /// Calls `read` with the samples; `None` until the first samples arrive.
    pub(super) fn read<R>(self, read: impl FnOnce(&MetricsSeries) -> R) -> Option<R> {
        let both = |data: &Option<MetricsSeries>| data.as_ref().map(read);
        self.data.try_with_value(both).flatten()
    }

    /// Polls while the charts are not paused. A new range discards all samples.
    pub(super) fn follow(self) -> LiveResource<()> {
        let loaded_s = StoredValue::new(0);
        LiveResource::new(
            Signal::derive(move || self.range_s().to_string()),
            async move |_, _| {
                let range_s = self.range_s();
                if loaded_s.get_value() != range_s {
                    loaded_s.set_value(range_s);
                    self.data.set_value(None);
                    self.drawn.set(0);
                    self.cursor.set(None);
                }
                if self.held.get().is_none() || self.read(|_| ()).is_none() {
                    self.load(range_s).await?;
                }
                Ok(())
            },
        )
        .every(|_| POLL_INTERVAL_MS)
    }

    async fn load(self, range_s: u64) -> Result<(), ApiError> {
        if let Some(newest) = self.missing_s().filter(|newest| *newest < range_s)
            && self.append(series(self.live, newest, 1).await?, range_s)
        {
            return Ok(());
        }
        // The whole range is also needed if new samples do not line up, as after a node restart.
        self.take(series(self.live, range_s, 1).await?);
        Ok(())
    }

    /// Returns how many recent seconds to fetch; `None` means the whole range.
    fn missing_s(self) -> Option<u64> {
        self.read(|_| ())?;
        let since_ms = monotonic_ms() - self.received_ms.try_get_value()?;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "float-to-integer casts saturate"
        )]
        let since_s = (since_ms / 1_000.0).ceil() as u64;
        Some(since_s.saturating_add(OVERLAP_S))
    }

    /// Appends new samples. Returns false if they do not line up with the existing ones.
    fn append(self, newer: MetricsSeries, range_s: u64) -> bool {
        let keep = usize::try_from(range_s).unwrap_or(usize::MAX);
        let appended = self.data.try_update_value(|held| match held {
            Some(held) => append(held, newer, keep),
            None => false,
        });
        let is_appended = appended == Some(true);
        if is_appended {
            self.changed();
        }
        is_appended
    }

    fn take(self, mut all: MetricsSeries) {
        start_at_first_sample(&mut all);
        let held = self.held.get_untracked().and_then(|at| at.parse().ok());
        let at = held.and_then(|held| index_of(&all, held));
        self.data.try_set_value(Some(all));
        self.drawn.set(0);
        if held.is_some() && at.is_none() {
            // The paused time is outside the retained range.
            self.route.set("at", "");
        }
        if let Some(at) = at {
            self.cursor.set(Some(at as u64));
        }
        self.changed();
    }

    fn changed(self) {
        self.received_ms.try_set_value(monotonic_ms());
        self.tick.update(|tick| *tick += 1);
        let (tick, drawn) = (self.tick.get_untracked(), self.drawn.get_untracked());
        // Until the line has moved by a pixel there is nothing to draw.
        let seconds = self.read(|data| data.times.len()).unwrap_or_default();
        if drawn == 0 || tick >= drawn + (seconds / GRID_WIDTH).max(1) as u64 {
            self.drawn.set(tick);
        }
    }

    /// The index of the crosshair's point, or of the newest one.
    pub(super) fn index(self) -> usize {
        let cursor = self.cursor.get().and_then(|at| usize::try_from(at).ok());
        let last = self.read(|data| data.times.len().saturating_sub(1));
        let last = last.unwrap_or_default();
        cursor.unwrap_or(last).min(last)
    }

    /// Returns the crosshair's position as a CSS percentage of the chart's width.
    pub(super) fn cursor_share(self) -> String {
        let at = self.index();
        let share = self.read(|data| share(at, data.times.len()));
        format!("{}%", share.unwrap_or_default() * 100.0)
    }

    /// Pauses the charts at the crosshair's time.
    pub(super) fn hold(self) {
        let at = untrack(|| self.index());
        let Some(time) = self.read(|data| data.times.get(at).copied()).flatten() else {
            return;
        };
        self.cursor.set(Some(at as u64));
        self.route.set("at", &time.to_string());
    }

    /// Resumes the charts.
    pub(super) fn let_go(self) {
        self.cursor.set(None);
        self.route.set("at", "");
    }
}
