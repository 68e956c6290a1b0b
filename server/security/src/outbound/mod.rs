//! The server's HTTP/1 client. It uses no proxy, and follows no redirect.
//!
//! Each request has its own connection, which its caller drives. So no task, socket or buffer stays
//! between two requests.
//!
//! [`WebClient`] calls a server by its URL, and trusts public authorities. A node that calls another
//! dials with the cluster's own TLS, and gives that connection to [`exchange`].

mod request;
mod socket;
mod web;

pub use self::request::{ExchangeError, exchange, read_at_most};
pub(crate) use self::request::{ResponseChunks, causes};
pub use self::socket::ProgressWatch;
pub(crate) use self::socket::ServerUrl;
pub use self::web::{WebClient, WebFault};
