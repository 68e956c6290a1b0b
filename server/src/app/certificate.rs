//! Keeps the certificate of `-tls-cert` current, without a restart.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::{self, Task, clock};
use conclave_core::metrics::Metrics;
use conclave_security::security::{CustomCertificate, NodeSecurity};

use crate::config::Config;

/// Interval between reads of the files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

struct CertificateWatch {
    files: (PathBuf, PathBuf),
    security: Arc<NodeSecurity>,
    metrics: Metrics,
    shown: Option<CustomCertificate>,
    /// The last error and the last warning, so that each is logged once.
    error: Option<String>,
    warning: Option<String>,
}

/// Loads the certificate, and returns the task that reloads it. Unusable files never stop the node:
/// the cluster would lose a member over them.
pub(super) async fn watch(config: &Config, metrics: &Metrics) -> Option<Task> {
    let mut watch = CertificateWatch {
        files: config.tls_files.clone()?,
        security: config.security.clone()?,
        metrics: metrics.clone(),
        shown: None,
        error: None,
        warning: None,
    };
    watch.reload().await;
    Some(runtime::spawn(async move {
        loop {
            runtime::sleep(RELOAD_INTERVAL).await;
            watch.reload().await;
        }
    }))
}

impl CertificateWatch {
    async fn reload(&mut self) {
        let (certificate, key) = self.files.clone();
        let read = runtime::blocking(move || CustomCertificate::read(&certificate, &key)).await;
        let read = read.unwrap_or_else(|error| Err(error.to_string()));
        let now_s = clock::wall_ms() / 1_000;
        let shows_valid = self
            .shown
            .as_ref()
            .is_some_and(|it| it.invalidity(now_s).is_none());
        let read = read.and_then(|new| match new.invalidity(now_s) {
            Some(reason) if shows_valid => Err(reason.to_owned()),
            _ => Ok(new),
        });
        match &read {
            Ok(new) if self.shown.as_ref() != Some(new) => {
                self.security.show(new);
                self.shown = Some(new.clone());
                tracing::info!("clients see the certificate `{}`", self.files.0.display());
            }
            Err(error) if self.error.as_ref() != Some(error) => {
                let shown = self
                    .shown
                    .as_ref()
                    .map_or("this node's own", |_| "the previous");
                tracing::error!("-tls-cert: {error}; clients see {shown} certificate");
            }
            Ok(_) | Err(_) => {}
        }
        self.error = read.err();
        let expires = self.shown.as_ref().map_or(0, |shown| shown.expires);
        let validity = self.shown.as_ref().map(CustomCertificate::validity);
        self.metrics
            .certificate(expires, validity, self.error.clone());
        let warning = self.shown.as_ref().and_then(|shown| {
            shown
                .invalidity(now_s)
                .map(str::to_owned)
                .or_else(|| shown.expiry_warning(now_s))
        });
        if let Some(text) = warning.as_ref().filter(|_| warning != self.warning) {
            tracing::warn!("{text}");
        }
        self.warning = warning;
    }
}
