//! The dashboard that every node serves under `/ui/`.
//!
//! [`model`] is pure logic, independent of browser and network, and is tested on the host. Only
//! `api` talks to a node, and only `dom` creates elements. `parts` has the widgets, `pages` the
//! screens and `shell` the frame around them. `app` wires everything together.

pub mod model;

#[cfg(target_arch = "wasm32")]
mod api;
#[cfg(target_arch = "wasm32")]
mod app;
#[cfg(target_arch = "wasm32")]
mod dom;
#[cfg(target_arch = "wasm32")]
mod pages;
#[cfg(target_arch = "wasm32")]
mod parts;
#[cfg(target_arch = "wasm32")]
mod route;
#[cfg(target_arch = "wasm32")]
mod shell;
#[cfg(target_arch = "wasm32")]
mod stopped;

#[cfg(target_arch = "wasm32")]
pub use app::mount;
