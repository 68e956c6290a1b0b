//! Tests of the long tier with tight time limits. They run last, one at a time.

mod unreachable_leader;
