//! Settles the node's advertised addresses at a start, and waits for the network if necessary.

use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_core::storage::DataDirectory;

use super::listen::{NETWORK_WAIT, RETRY_INTERVAL};
use crate::config::{AddressOrigin, Config};

/// The wait of a node that can also run on `localhost`. A new interface needs up to 1 s to count as connected.
const SHORT_WAIT: Duration = Duration::from_secs(3);

/// Chooses the addresses to advertise, for a node that looks for peers and listens on all interfaces
/// without `-haddr` or `-raddr`. Waits for the network if the machine has no address yet.
///
/// # Errors
///
/// The node last ran with a network address, and none can be chosen now.
pub(super) async fn settle(
    config: &mut Config,
    directory: Option<&DataDirectory>,
) -> anyhow::Result<()> {
    let last_address = directory.and_then(DataDirectory::last_address);
    let began = clock::now();
    let mut has_warned = false;
    loop {
        config.derive_addresses(last_address.as_deref()).await;
        let undecided = match &config.address_origin {
            AddressOrigin::Given | AddressOrigin::Default => return Ok(()),
            AddressOrigin::Derived => {
                tracing::info!(
                    "this node advertises {} and {}; -haddr and -raddr choose other addresses",
                    config.http,
                    config.raft
                );
                return Ok(());
            }
            AddressOrigin::Undecided(undecided) => undecided,
        };
        let limit = if undecided.is_required {
            NETWORK_WAIT
        } else {
            SHORT_WAIT
        };
        if !undecided.candidates.is_empty() || clock::since(began) >= limit {
            anyhow::ensure!(!undecided.is_required, "{undecided}");
            tracing::warn!("{undecided}. This node advertises localhost until it is restarted");
            return Ok(());
        }
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!("this machine has no network address; waiting up to {limit:?} for one");
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
