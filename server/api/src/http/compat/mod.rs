//! The compatibility APIs of raftdb and keyval, consens, Tansu and `YzmaDB`.
//!
//! These handlers only translate requests and responses. They must contain no logic about
//! leadership, read levels, time or storage (invariant 8).

pub(super) mod consens;
pub(super) mod raftdb;
pub(super) mod routes;
pub(super) mod tansu;
pub(super) mod yzma;
