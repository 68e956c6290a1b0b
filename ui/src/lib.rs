//! The dashboard that every node serves under `/ui/`.
//!
//! [`model`] is pure logic, independent of browser and network, and is tested on the host. Only
//! `api` talks to a node. `parts` has the shared components, `pages` the screens and `shell` the
//! frame around them. `app` wires everything together.

#![recursion_limit = "256"]
#![cfg_attr(
    target_arch = "wasm32",
    expect(
        unreachable_pub,
        clippy::needless_pass_by_value,
        clippy::redundant_clone,
        reason = "`#[component]` makes public items and owns its properties; `view!` reorders uses"
    )
)]

pub mod model;

#[cfg(target_arch = "wasm32")]
mod api;
#[cfg(target_arch = "wasm32")]
mod app;
#[cfg(target_arch = "wasm32")]
mod browser;
#[cfg(target_arch = "wasm32")]
mod pages;
#[cfg(target_arch = "wasm32")]
mod parts;
#[cfg(target_arch = "wasm32")]
mod shell;

#[cfg(target_arch = "wasm32")]
pub use app::mount;
