//! Pure logic of the pages.

pub mod access;
pub mod address;
pub mod connection;
pub mod events;
pub mod failure;
pub mod folder;
pub mod invisible;
pub mod key_id;
pub mod keys;
pub mod lab;
pub mod leases;
pub mod live;
pub mod locks;
pub mod member;
pub mod metrics;
pub mod news;
pub mod nodes;
pub mod order;
pub mod overview;
pub mod plan;
pub mod schedule;
pub mod search;
pub mod seats;
pub mod text;
pub mod topology;
pub mod value;
