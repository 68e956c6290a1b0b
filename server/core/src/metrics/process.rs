//! Process statistics; `None` where they are unavailable.

pub(super) use conclave_base::platform::open_files as open_fds;

/// Returns the resident memory, bytes.
pub(super) fn resident_bytes() -> Option<u64> {
    memory_stats::memory_stats().map(|stats| stats.physical_mem as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_says_something_likely() {
        let resident = resident_bytes().unwrap();
        assert!((100_000..100_000_000_000).contains(&resident), "{resident}");
    }

    /// Windows has no such count, and macOS allows only 256 open files by default.
    #[cfg(target_os = "linux")]
    #[test]
    fn open_files_are_counted() {
        // Open many files, because concurrent tests also change the count.
        let files: Vec<_> = (0..500)
            .map(|_| std::fs::File::open("/dev/null").unwrap())
            .collect();
        assert!(open_fds().unwrap() > 500);
        drop(files);
    }
}
