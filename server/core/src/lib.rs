//! The Raft node: it replicates commands, stores them, and answers reads and watches at the promised level.
//!
//! Read `node/mod.rs` first, and then:
//!
//! - `node/read/mod.rs`, whose `read_here` enforces the three read levels;
//! - `node/write/mod.rs`, which proposes a write and answers it;
//! - `storage/state_machine.rs`, which applies committed entries.
//!
//! | module | owns |
//! |---|---|
//! | `node` | a folder for each job, with its own state. Of these, only `consensus/` holds the Raft handle |
//! | `raft` | openraft's types, their encoded forms, and the timeouts |
//! | `storage` | the log, snapshots, `node.json`, and the small `markers/` of resets, healing and moves |
//! | `events` | the newest changes and the index of watches, in memory |
//! | `history` | older changes and their index by name, on disk and off the write path |
//! | `formation` | the pure rules by which empty nodes form one cluster |
//! | `metrics` | all measurements of the process, also those of its ports |
//!
//! It must not open a socket, parse a request or a flag, or verify an access token, and it depends on no
//! library for these. It reaches other members through the traits in `node/peer/`. What the simulation
//! runs must take the clock, tasks and random numbers from `conclave_base::runtime`; only the files and
//! the formation of a cluster are exempt. The rules of keys and locks belong in `conclave_state`.
//!
//! # Invariants
//!
//! Comments cite these by number. The missing numbers are in the other crates.
//!
//! - **3.** Nothing is acknowledged before it is durable: an entry after its group's `fdatasync`, a vote
//!   before the reply. After a failed sync the process exits.
//! - **4.** Changes become visible after the batch is applied, once, in revision order. A write is answered
//!   only after readers can see it.
//! - **5.** Applying waits for no reader longer than a look-up takes. A reader that needs a revision for
//!   longer freezes it.
//! - **6.** Only the leader proposes by itself; every node applies. No node reads a clock to decide
//!   something replicated.
//! - **9.** A write whose outcome is unknown is reported as unknown. Only what was certainly not appended
//!   is tried again.
//! - **10.** A Raft id belongs to one data directory and is never given twice. `node.json` is durable
//!   before Raft starts.
//! - **11.** Names and addresses of members live in the membership, not in the user's key space.
//! - **14.** A restarted follower elects no other leader for one leader lease, because it may have granted one.
//! - **15.** A reported age is an upper bound: a state counts as current at a moment only if everything
//!   that a client could see before that moment is certainly in it.
//! - **17.** Publishing a change never waits for a watcher. A watcher receives every matching change after
//!   its resume point once, in order and in whole revisions, or is notified of a gap.
//! - **19.** A membership change is decided on the membership that it replaces: it names that membership's
//!   log id, and fails if another change came in between.
//! - **20.** A node considers itself removed only if it left by itself, or a leader confirmed the removal.
//!   That leader must have its quorum and must not be adding a member. With invariant 10 that stays true
//!   for ever.
//! - **24.** A node proposes or forwards a write only after it or its leader has applied format 6. A leader
//!   switches older data to that format by a log entry, and asks no member. `node.json` has a format
//!   before the log or a snapshot does.
//! - **25.** Followers can apply an entry before the leader does. So the leader records each commit index
//!   before it sends it, and its state counts as current only once it has applied that index.
//! - **26.** Members compare their state hashes (`node/health/replicas.rs`), so the hash may change only
//!   with the data format.
//!
//! Debug builds assert parts of invariants 4, 10, 17, 19 and 25. They also assert that the applied index,
//! log time and fencing tokens never fall (`storage/high_water.rs`).

pub mod events;
pub mod formation;
pub mod history;
pub mod metrics;
pub mod node;
pub mod raft;
pub mod storage;
