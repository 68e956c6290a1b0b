//! The value pane's logic: format detection, diff, merge and editing state.

pub mod binary;
pub mod comparison;
pub mod diff;
pub mod draft;
pub mod editing;
pub mod hex;
pub mod highlight;
pub mod indentation;
pub mod json;
pub mod kubernetes;
pub mod line_ends;
pub mod marked_line;
pub mod masked_edit;
pub mod merge;
pub mod mode;
mod protobuf;
pub mod record;
pub mod secret;
pub mod syntax;
pub mod versions;
