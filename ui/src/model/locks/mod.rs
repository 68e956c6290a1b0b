//! The lock list and this tab's own claims.

pub mod clock;
pub mod etcd;
pub mod hold;
pub mod list;
pub mod words;
