//! One table for all clients. A row is a situation and a test. A column is one client's way to do a job.
//!
//! A cell with `x` runs, on the cluster of its row. Any other cell names the reason why the situation
//! cannot arise there. A row evaluates all its cells, and then fails with each one that has failed.

pub(crate) mod adapter;
mod balancer;
pub(crate) mod cell;
mod follow;
mod lead;
mod outages;
mod proxied;
mod register;
mod reports;
mod row;
mod stops;
mod tokens;

use cell::ClientJob::{Follow, Lead, Register};
use cell::ClientKind::{Commands, JavaScript, Python, PythonMapping, Rust};
use cell::{ClientJob, ClientKind};

/// JavaScript has no recipe that registers. Nor has the crate: `hold_lease` ends with its lease.
const COLUMNS: [(ClientKind, ClientJob); 11] = [
    (Python, Follow),
    (PythonMapping, Follow),
    (JavaScript, Follow),
    (Commands, Follow),
    (Rust, Follow),
    (Python, Lead),
    (JavaScript, Lead),
    (Commands, Lead),
    (Rust, Lead),
    (Python, Register),
    (Commands, Register),
];

/// Returns why a cell cannot arise, or `None` if it runs.
macro_rules! reason {
    (x) => {
        None
    };
    (key) => {
        Some("the job registers no key")
    };
    (lock) => {
        Some("the job holds no lock")
    };
    (file) => {
        Some("the crate reads no files: it gets the token and the certificates as text")
    };
}

macro_rules! table {
    ($($module:ident::$row:ident $(| $($cell:ident)+)+;)+) => {$(
        #[tokio::test]
        async fn $row() {
            let plan = row::RowPlan::new(stringify!($row), [$($(reason!($cell)),+),+]);
            if let Some(plan) = plan {
                Box::pin($module::$row(plan)).await;
            }
        }
    )+};
}

table! {
    //                                 follow                     lead                  register
    //                                 Py   map  JS   cmd  Rust   Py   JS   cmd  Rust   Py   cmd
    outages::killed_leader           | x    x    x    x    x    | x    x    x    x    | x    x   ;
    outages::frozen_node             | x    x    x    x    x    | x    x    x    x    | x    x   ;
    outages::cut_off_node            | x    x    x    x    x    | x    x    x    x    | x    x   ;
    outages::rolling_restart         | x    x    x    x    x    | x    x    x    x    | x    x   ;
    outages::no_quorum_at_the_start  | x    x    x    x    x    | x    x    x    x    | x    x   ;
    outages::no_quorum_later         | x    x    x    x    x    | x    x    x    x    | x    x   ;
    outages::full_disks              | x    x    x    x    x    | x    x    x    x    | x    x   ;
    proxied::empty_restart           | x    x    x    x    x    | x    x    x    x    | x    x   ;
    proxied::busy_behind_a_balancer  | x    x    x    x    x    | x    x    x    x    | x    x   ;
    tokens::renamed_token            | x    x    x    x    x    | x    x    x    x    | x    x   ;
    tokens::revoked_token            | x    x    x    x    x    | x    x    x    x    | x    x   ;
    tokens::missing_permission       | x    x    x    x    x    | x    x    x    x    | x    x   ;
    tokens::empty_token_file         | x    x    x    x    x    | x    x    x    x    | x    x   ;
    tokens::secret_as_token_file     | x    x    x    x    x    | x    x    x    x    | x    x   ;
    tokens::byte_order_marks         | x    x    x    x    file | x    x    x    file | x    x   ;
    stops::deleted_registration      | key  key  key  key  key  | key  key  key  key  | x    x   ;
    stops::broken_lock               | lock lock lock lock lock | x    x    x    x    | lock lock;
    stops::frozen_holder             | lock lock lock lock lock | x    x    x    x    | lock lock;
    stops::stop_by_the_program       | x    x    x    x    x    | x    x    x    x    | x    x   ;
}
