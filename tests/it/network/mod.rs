//! Slow, broken and abandoned connections, and proxies.

mod bulk_writes;
mod busy_follower;
mod distance;
mod etcd_connections;
mod fleets;
mod forgotten_connections;
mod half_open;
mod idle_streams;
mod lagging_nodes;
mod large_events;
mod large_folders;
mod large_messages;
mod large_transactions;
mod many_writers;
mod one_link;
mod proxies;
mod round_trips;
mod slow_clients;
mod slow_leader;
mod slow_links;
mod stalled_requests;
mod stalled_watchers;
mod unreachable_leader;
mod vanish;
mod waiting_streams;
