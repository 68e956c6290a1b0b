//! Browser services other than elements and requests.

mod files;
mod loaded;
mod page;
mod tasks;
mod time;

pub(crate) use files::{chosen_file, copy, download, from_base64};
pub(crate) use loaded::Loaded;
pub(crate) use page::{base, focus, forget, is_hidden, listen, node_url, store, stored};
pub(crate) use tasks::{LocalTask, TaskScope, after, all, every, pause, spawn, spawn_apart};
pub(crate) use time::{day_span, iso_time, monotonic_ms, now_ms, time_of};
