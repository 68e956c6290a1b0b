//! What pages in a browser may do: which host names, origins and sites are accepted.

pub(crate) mod cross_site;
mod host_check;
pub(crate) mod origin;

use http::Request;

use super::{Edge, RequestRefusal};

pub use host_check::HostCheck;

/// Refuses what a browser sends on behalf of another site.
pub(crate) fn check<B>(edge: &Edge, request: &Request<B>) -> Result<(), RequestRefusal> {
    // Probes show no data, and some monitors pose as browsers.
    let is_probe = matches!(request.uri().path(), "/livez" | "/readyz");
    if let Some(hosts) = &edge.options().host_check
        && !is_probe
    {
        hosts.check(edge, request.headers())?;
    }
    cross_site::check(edge, request.method(), request.headers())
}
