//! Clocks, and dates in the user's time zone.

use js_sys::Date;
use leptos::prelude::window;

use crate::model::text::zone;

/// Monotonic milliseconds since the page was opened; 0 without the Performance API.
pub(crate) fn monotonic_ms() -> f64 {
    window().performance().map_or(0.0, |clock| clock.now())
}

/// This browser's wall clock, milliseconds since 1970.
pub(crate) fn now_ms() -> f64 {
    Date::now()
}

fn date(moment_ms: u64) -> Date {
    Date::new(&(moment_ms as f64).into())
}

/// Names the user's time zone at a moment: `UTC+1`.
pub(crate) fn zone_of(moment_ms: u64) -> String {
    zone(-(date(moment_ms).get_timezone_offset() as i32))
}

/// Formats a moment in the user's time zone: `2026-01-31 12:00:00.000 UTC+1`.
pub(crate) fn time_of(moment_ms: u64) -> String {
    let date = date(moment_ms);
    format!(
        "{}-{:02}-{:02} {:02}:{:02}:{:02}.{:03} {}",
        date.get_full_year(),
        date.get_month() + 1,
        date.get_date(),
        date.get_hours(),
        date.get_minutes(),
        date.get_seconds(),
        date.get_milliseconds(),
        zone_of(moment_ms)
    )
}

/// Formats a moment for the API.
pub(crate) fn iso_time(moment_ms: u64) -> String {
    date(moment_ms).to_iso_string().into()
}

/// Returns the first and the last millisecond of a day such as `2026-01-31` in the user's time zone.
pub(crate) fn day_span(day: &str) -> Option<(u64, u64)> {
    let [first, last] = ["00:00", "23:59:59.999"].map(|time| Date::parse(&format!("{day}T{time}")));
    (first >= 0.0 && day.len() == 10).then_some((first as u64, last as u64))
}
