//! One Conclave node.
//!
//! ```text
//! client ─ HTTP ─► http/                listener, limits, extractors, request id
//!                   └► http/api, compat wire shape ⇄ domain request; translates, never decides
//!                          ▼
//!                  gateway/             permissions · read-only · shutdown
//!                          ▼
//!                  node/                validate · read level · local or forward
//!                   ├ read  ──────────► wait until the level's promise holds ──► frozen state
//!                   ├ write ─► Command ─► raft ─┐ replicated, durable on a quorum
//!                   └ forward ─► network/ ─► the leader's node/
//!                          ▼
//!                  storage/state_machine        apply a batch, publish the view, answer
//!                          │ calls       └ changes ─► events/ ─► watchers, history/
//!                          ▼
//!                  crate conclave-state         PURE: apply(index, &Command) -> Applied
//! ```
//!
//! `docs/architecture.md` has the code map and the numbered invariants.

#[cfg(not(feature = "simulation"))]
pub mod app;
#[cfg(not(feature = "simulation"))]
mod backup;
#[cfg(not(feature = "simulation"))]
mod backup_file;
#[cfg(not(feature = "simulation"))]
pub mod bucket;
#[cfg(not(feature = "simulation"))]
pub mod cli;
#[cfg(not(feature = "simulation"))]
pub mod config;
#[cfg(not(feature = "simulation"))]
pub mod discovery;
#[cfg(not(feature = "simulation"))]
pub mod etcd;
pub mod events;
pub mod formation;
#[cfg(not(feature = "simulation"))]
pub mod gateway;
#[cfg(not(feature = "simulation"))]
pub mod history;
#[cfg(not(feature = "simulation"))]
pub mod http;
#[cfg(not(feature = "simulation"))]
mod identity;
#[cfg(not(feature = "simulation"))]
mod login;
pub mod metrics;
#[cfg(not(feature = "simulation"))]
pub mod multi;
#[cfg(not(feature = "simulation"))]
pub mod network;
pub mod node;
#[cfg(not(feature = "simulation"))]
mod outbound;
pub mod platform;
#[cfg(not(feature = "simulation"))]
mod quota_plan;
pub mod raft;
#[cfg(not(feature = "simulation"))]
mod running;
pub mod runtime;
#[cfg(not(feature = "simulation"))]
pub mod security;
#[cfg(not(feature = "simulation"))]
pub mod serving;
pub mod storage;
pub mod util;

pub use conclave_state as state;
