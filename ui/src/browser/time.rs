//! Clocks, and dates in the user's time zone.

use js_sys::Date;
use leptos::prelude::window;

use crate::model::text::{DAY_MS, ago, zone};

/// From this age on, a moment is shown as a date with its year.
const RECENT_DAYS: u64 = 30;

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

/// Formats the time of day in the user's time zone: `09:15`.
pub(crate) fn time_of_day(moment_ms: u64) -> String {
    let date = date(moment_ms);
    format!("{:02}:{:02}", date.get_hours(), date.get_minutes())
}

/// Names a moment's day in the user's time zone: `Today`, `Yesterday`, `30 Dec` or `2 Nov 2026`.
pub(crate) fn day_of(moment_ms: u64, now_ms: u64) -> String {
    const MONTHS: &str = "JanFebMarAprMayJunJulAugSepOctNovDec";
    let (then, now) = (date(moment_ms), date(now_ms));
    let day_number = |date: &Date| {
        let local_ms = date.get_time() - date.get_timezone_offset() * 60_000.0;
        local_ms as u64 / DAY_MS
    };
    let month = then.get_month() as usize * 3;
    let day = format!("{} {}", then.get_date(), &MONTHS[month..month + 3]);
    match day_number(&now).saturating_sub(day_number(&then)) {
        0 => "Today".to_owned(),
        1 => "Yesterday".to_owned(),
        days if days < RECENT_DAYS => day,
        _ => format!("{day} {}", then.get_full_year()),
    }
}

/// Says when something happened: `just now`, `4 min ago`, or the date if that was long ago.
pub(crate) fn when(moment_ms: u64, now_ms: u64) -> String {
    match now_ms.saturating_sub(moment_ms) {
        passed_ms if passed_ms < RECENT_DAYS * DAY_MS => ago(passed_ms),
        _ => day_of(moment_ms, now_ms),
    }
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
