//! The screens. Overview is in the main wasm file; the others are loaded lazily.

mod access;
mod events;
mod keys;
mod lab;
mod later;
mod locks;
mod metrics;
mod nodes;
mod overview;

use crate::{dom::View, model::address::Screen};

pub(crate) use later::fetch_ahead;

/// Shows a screen.
pub(crate) fn show(screen: Screen) -> View {
    access::guard(screen, |screen| match screen {
        Screen::Overview => overview::page(),
        other => later::show(other),
    })
}
