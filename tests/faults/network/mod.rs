//! Slow, broken and abandoned connections, and proxies.

mod bulk_writes;
mod busy_follower;
mod cut_off_tokens;
pub(crate) mod distance;
mod etcd_connections;
mod fleets;
mod half_open;
mod handshakes;
mod idle_streams;
mod lagging_nodes;
mod lagging_waiters;
mod lagging_writes;
mod large_events;
pub(crate) mod large_folders;
mod large_messages;
mod large_transactions;
mod many_writers;
pub(crate) mod one_link;
mod proxies;
mod slow_clients;
mod slow_leader;
mod slow_links;
mod stalled_watchers;
mod vanish;
mod waiting_streams;
