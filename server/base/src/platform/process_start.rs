//! Finds the Conclave process that holds a port or a file.
//!
//! Linux shows that in `/proc`, to the user of the process and to root. Elsewhere nothing is found.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// How a running Conclave process was started.
#[derive(Debug)]
pub struct ProcessStart {
    /// The arguments, without the program.
    pub arguments: Vec<Vec<u8>>,
    pub working_directory: PathBuf,
}

impl ProcessStart {
    /// Finds the process that listens at a TCP address for which `is_wanted` is true.
    #[must_use]
    pub fn of_listener(is_wanted: impl Fn(SocketAddr) -> bool) -> Option<Self> {
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
        let lines = tables.iter().flatten().flat_map(|table| table.lines());
        let sockets: Vec<_> = lines
            .filter_map(listener)
            .filter(|(bound, _)| is_wanted(*bound))
            .map(|(_, inode)| PathBuf::from(format!("socket:[{inode}]")))
            .collect();
        Self::of_holder(&sockets)
    }

    /// Finds the process that has one of `files` open. The paths must be canonical.
    #[must_use]
    pub fn of_holder(files: &[PathBuf]) -> Option<Self> {
        let holds = |process: &PathBuf| {
            let open = fs::read_dir(process.join("fd")).into_iter().flatten();
            let mut open = open.flatten().filter_map(|it| it.path().read_link().ok());
            open.any(|file| files.contains(&file))
        };
        let processes = fs::read_dir("/proc").ok()?.flatten().map(|it| it.path());
        let process = processes.filter(|it| is_conclave(it)).find(holds)?;
        let line = fs::read(process.join("cmdline")).ok()?;
        let words = line.strip_suffix(&[0])?.split(|byte| *byte == 0);
        Some(Self {
            arguments: words.skip(1).map(<[u8]>::to_vec).collect(),
            working_directory: process.join("cwd").read_link().ok()?,
        })
    }
}

/// Parses a line of `/proc/net/tcp`. Returns the address and the inode of a listening socket.
fn listener(line: &str) -> Option<(SocketAddr, &str)> {
    const LISTENING: &str = "0A";
    let fields: Vec<_> = line.split_whitespace().collect();
    let [_, local, _, LISTENING, _, _, _, _, _, inode, ..] = fields[..] else {
        return None;
    };
    let (host, port) = local.split_once(':')?;
    // The kernel prints an address as 32-bit words in the machine's byte order.
    let mut bytes = Vec::new();
    for start in (0..host.len()).step_by(8) {
        let word = u32::from_str_radix(host.get(start..start + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }
    let ip: IpAddr = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => Ipv4Addr::from(bytes).into(),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into(),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some((SocketAddr::new(ip, port), inode))
}

fn is_conclave(process: &Path) -> bool {
    fs::read_to_string(process.join("comm")).is_ok_and(|name| name.starts_with("conclave"))
}
