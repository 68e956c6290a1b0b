//! Prepares a node's secret and certificate before any port is bound, and checks that a node
//! without a secret can have clients.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Context as _;
use conclave_security::security::{NodeSecurity, SECRET_FILE, Secret, certificate_names};

use super::listen::Listeners;
use crate::config::{Config, SecretError, SecretPlan};

/// Loads or creates the secret and the certificate. Returns `None` for a node without a secret.
/// `is_new` is true if the data directory has no identity yet.
pub(super) fn prepare(config: &Config, is_new: bool) -> anyhow::Result<Option<Arc<NodeSecurity>>> {
    let authority = config.clients.authority().map_err(anyhow::Error::msg)?;
    let mut warnings = Vec::new();
    let plan = config.secret_plan(is_new, &mut warnings);
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let secret = match plan? {
        SecretPlan::Open => return Ok(None),
        SecretPlan::Create => Secret::generate().context("cannot create a secret")?,
        SecretPlan::Use(secret) => *secret,
    };
    let directory = config.data_dir.as_deref();
    let stored = directory.map(|directory| directory.join(SECRET_FILE));
    let file = stored
        .or_else(|| config.secret_file.clone())
        .unwrap_or_default();
    let file = file.display();
    if let Some(directory) = directory {
        secret
            .store_in(directory)
            .with_context(|| format!("cannot write the secret `{file}`"))?;
    }
    let hosts = [&config.http.host, &config.http_listen.host]
        .into_iter()
        .chain(config.etcd_addresses().map(|address| &address.host))
        .chain(&config.hosts);
    let names = certificate_names(hosts.map(String::as_str));
    let mut security = NodeSecurity::new(&secret, &names, directory, config.mode_with_secret())
        .context("cannot create this node's certificate")?;
    if let Some(authority) = authority {
        let names = config.clients.etcd_client_allow.clone();
        security
            .admit_etcd_clients(&secret, authority, names)
            .context("cannot use -etcd-client-ca")?;
    }
    let state = if security.is_securing {
        "being secured"
    } else {
        "secured"
    };
    tracing::info!(
        secret_id = %secret.id(),
        "{state} by {file}: nodes join with -secret, clients get in with \
         conclave token create NAME PERMISSION… -secret {file}"
    );
    if let [first, others @ ..] = &security.secret_ids[..]
        && !others.is_empty()
    {
        tracing::info!(
            "this node signs with the secret {first}, and also trusts {}",
            others.join(" and ")
        );
    }
    Ok(Some(Arc::new(security)))
}

/// Refuses a new open node that listens only on public addresses.
pub(super) fn check_listeners(
    config: &Config,
    listeners: &Listeners,
    is_new: bool,
) -> anyhow::Result<()> {
    let mut bound = Vec::new();
    for listener in listeners.http.iter().chain(&listeners.etcd) {
        bound.push(listener.local_addr()?);
    }
    for listener in &listeners.raft {
        // Loopback is the default of `-raddr`, and so no sign of a private network.
        bound.extend(Some(listener.local_addr()?).filter(|it| !it.ip().is_loopback()));
    }
    let admits = |ip: IpAddr| ip.is_unspecified() || config.open_to().admits(ip);
    if config.security.is_some() || bound.iter().any(|it| admits(it.ip())) {
        return Ok(());
    }
    let Some(refusal) = bound.first().copied().map(SecretError::OnlyPublic) else {
        return Ok(());
    };
    // A node that has run before may have private clients. With `-inmem`, every start looks new.
    if is_new && config.data_dir.is_some() {
        return Err(refusal.into());
    }
    tracing::warn!("{refusal}");
    Ok(())
}
