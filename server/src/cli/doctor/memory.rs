//! Checks the memory limit, and how much of it the keys of a running node take.

use conclave_shared::NodeStatus;
use conclave_shared::memory_limit::MemoryLimit;

use super::Finding;
use crate::config::Config;

const MIB: u64 = 1 << 20;
/// The share of the capacity from which there is a warning, in percent.
const WARN_PERCENT: u64 = 80;

pub(super) fn examine(config: &Config, running: Option<&NodeStatus>) -> Finding {
    const WHAT: &str = "memory limit";
    // The node's own limit counts, because the default depends on the node's control group.
    let limit = match running.map(|node| &node.memory) {
        Some(memory) => memory
            .limit_bytes
            .map(|bytes| MemoryLimit::new(bytes, config.data_dir.is_some())),
        None => config.memory_limit,
    };
    let Some(limit) = limit else {
        return Finding::ok(WHAT, "none: no write is refused for lack of memory");
    };
    let (mib, capacity) = (limit.bytes / MIB, limit.capacity / MIB);
    let text = format!("{mib} MiB, of which keys may take {capacity} MiB");
    let available = conclave_base::platform::memory_bytes().unwrap_or(u64::MAX);
    if limit.bytes > available {
        let available = available / MIB;
        Finding::warn(
            WHAT,
            format!("{text}; only {available} MiB exist: lower -memory-limit"),
        )
    } else if limit.bytes < MemoryLimit::SAFE_BYTES {
        let safe = MemoryLimit::SAFE_BYTES / MIB;
        Finding::warn(
            WHAT,
            format!("{text}; under heavy load a node needs {safe} MiB"),
        )
    } else {
        Finding::ok(WHAT, text)
    }
}

/// Returns a finding if the keys of a running node fill most of the capacity.
pub(super) fn of_node(status: &NodeStatus) -> Option<Finding> {
    let memory = &status.memory;
    let (capacity, member) = (memory.capacity_bytes?, memory.limited_by.as_ref()?);
    let what = format!("memory of `{}`", status.node);
    let text = format!(
        "keys take {} of {} MiB: delete keys, or raise the memory limit of `{member}`",
        memory.used_bytes / MIB,
        capacity / MIB
    );
    match memory.full {
        true => Some(Finding::fail(
            what,
            format!("writes that add data are refused; {text}"),
        )),
        false => {
            (memory.used_bytes > capacity / 100 * WARN_PERCENT).then(|| Finding::warn(what, text))
        }
    }
}
