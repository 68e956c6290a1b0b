//! Browser services other than elements and requests.

mod clicks;
mod crypto;
mod editing;
mod files;
mod page;
mod tasks;
mod time;

pub(crate) use clicks::{allow_second_click, ignore_second_clicks};
pub(crate) use crypto::{random_text, sha256};
pub(crate) use editing::{capture_tab, indent_by_key};
pub(crate) use files::{chosen_file, copy, download, from_base64};
pub(crate) use page::{base, focus, forget, is_hidden, listen, node_url, store, stored};
pub(crate) use tasks::{TaskScope, after, every, pause, spawn, spawn_apart, until_visible};
pub(crate) use time::{
    day_of, day_span, iso_time, monotonic_ms, now_ms, time_of, time_of_day, when, zone_of,
};
