//! The compatibility APIs of raftdb and keyval, consens, Tansu and `YzmaDB`.
//!
//! A handler here only translates. It holds no rule about leadership, read levels, time or storage (invariant 8).

pub(super) mod consens;
pub(super) mod raftdb;
pub(super) mod tansu;
pub(super) mod yzma;
