//! A client of S3-compatible storage, which knows nothing about backups.
//!
//! `object_store` signs the requests, `connector` passes them to `outbound`, and `client` repeats
//! them. The library's errors can quote tokens, so none leaves this module: `error` words each
//! failure anew, and `message` adds what the server has written.
//!
//! Every call blocks, and does its hashing and TLS on the caller's thread. So a transfer takes no
//! time from the threads that serve clients or run Raft.

mod client;
mod connector;
mod error;
mod message;
mod settings;
#[cfg(test)]
mod tests;
mod transfer;
mod url;
mod xml;

pub use self::client::Bucket;
pub use self::error::{BucketError, BucketErrorKind};
pub use self::transfer::{BucketDownload, BucketUpload};
pub use self::url::BucketUrl;
