//! What the HTTP port and the etcd port share: the accept loop, the threads, the limits, the checks
//! of browsers and public callers, and the audit log. Nothing here knows the messages of either API.

mod account;
mod audit;
pub(crate) mod browser;
mod budget;
mod default_label;
mod edge;
mod listener;
mod open_clients;
mod options;
mod public_callers;
mod refusal;
mod slow_clients;
mod stream;
mod threads;

pub(crate) use account::with_account;
pub(crate) use audit::AuditEntry;
pub use browser::HostCheck;
pub(crate) use budget::{BudgetShare, PageTurn, RequestBudget, SMALL_BYTES};
pub(crate) use default_label::DefaultLabel;
pub use edge::Edge;
pub(crate) use listener::{accept_clients, is_due};
pub(crate) use open_clients::OpenClient;
pub use options::HttpOptions;
pub(crate) use refusal::RequestRefusal;
pub(crate) use slow_clients::TransferPace;
pub(crate) use stream::{ClientStream, ConnectionFlags};
pub use threads::Threads;
