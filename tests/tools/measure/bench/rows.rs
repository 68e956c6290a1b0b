//! The benchmark cases, called rows: each has an operation, a client count and target nodes.

use crate::load::BenchOp;

/// Where the clients of a row connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientRouting {
    Leader,
    Followers,
    AllNodes,
}

impl ClientRouting {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Followers => "followers",
            Self::AllNodes => "all nodes",
        }
    }

    /// Selects addresses from `all`, which lists the leader first.
    pub(crate) fn addresses(self, all: &[String]) -> Vec<String> {
        match self {
            Self::Followers if all.len() > 1 => all[1..].to_vec(),
            Self::Leader | Self::Followers => all[..1].to_vec(),
            Self::AllNodes => all.to_vec(),
        }
    }
}

/// One benchmark case, printed as one row of the result table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BenchRow {
    pub(crate) operation: BenchOp,
    pub(crate) through: ClientRouting,
    pub(crate) clients: usize,
}

/// The initial data load, which is measured like any other row.
pub(crate) const LOAD: BenchRow = BenchRow {
    operation: BenchOp::Load,
    through: ClientRouting::Leader,
    clients: 64,
};

/// Puts of multi-master keys. Not compared with etcd, which has no such keys.
pub(crate) const MULTI_MASTER: BenchRow = BenchRow {
    operation: BenchOp::MultiPut,
    through: ClientRouting::AllNodes,
    clients: 64,
};

/// Gets, puts and watches together. Measured only on the etcd API.
pub(crate) const MIX: BenchRow = BenchRow {
    operation: BenchOp::Mix,
    through: ClientRouting::AllNodes,
    clients: 64,
};

impl BenchRow {
    /// Returns the row's name, with the peer's equivalent where it differs.
    pub(crate) fn name_beside(self, peer: &str) -> String {
        let note = match self.operation {
            // Consul has the same three read levels.
            _ if peer != "etcd" => "",
            BenchOp::Put | BenchOp::MultiPut | BenchOp::Load | BenchOp::Mix => "",
            BenchOp::Get("stale") => " (etcd: serializable)",
            BenchOp::Get("default") => " (etcd has no lease reads: linearizable)",
            BenchOp::Get(_) => " (etcd: linearizable)",
        };
        self.name() + note
    }

    /// Returns the row's name in the table.
    pub(crate) fn name(self) -> String {
        let what = match self.operation {
            BenchOp::Put => "put",
            BenchOp::MultiPut => "multi-master put",
            BenchOp::Load => "load",
            BenchOp::Mix => "mix",
            BenchOp::Get("stale") => "get stale",
            BenchOp::Get("default") => "get default",
            BenchOp::Get("") => "get without a level",
            BenchOp::Get(_) => "get consistent",
        };
        let plural = if self.clients == 1 { "" } else { "s" };
        format!(
            "{what}, {} client{plural}, {}",
            self.clients,
            self.through.as_str()
        )
    }
}

/// Returns the put and get rows, which run after the initial data load.
pub(crate) fn rows() -> Vec<BenchRow> {
    let mut rows = Vec::new();
    for through in [
        ClientRouting::Leader,
        ClientRouting::Followers,
        ClientRouting::AllNodes,
    ] {
        // `AllNodes` has no single-client row, because one client would connect only to the leader.
        let few = if through == ClientRouting::AllNodes {
            &[][..]
        } else {
            &[1][..]
        };
        for &clients in few.iter().chain(&[16, 64, 256]) {
            rows.push(BenchRow {
                operation: BenchOp::Put,
                through,
                clients,
            });
        }
    }
    for level in ["stale", "default", "consistent"] {
        for through in [ClientRouting::AllNodes, ClientRouting::Leader] {
            rows.push(BenchRow {
                operation: BenchOp::Get(level),
                through,
                clients: 64,
            });
        }
    }
    rows
}
