//! One key: `/api/keys/{key}`.

mod counter;
mod read;
mod write;

pub(crate) use read::read;
pub(crate) use write::{delete, put};
