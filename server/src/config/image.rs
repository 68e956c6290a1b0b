//! What differs in the container image, where a published port never leads to loopback.

use super::{CompatEnvironment, Config};

/// Returns true in the container image, which sets `CONCLAVE_IN_IMAGE`.
#[expect(
    clippy::disallowed_methods,
    reason = "part of reading the configuration"
)]
pub(crate) fn is_in_image() -> bool {
    std::env::var_os("CONCLAVE_IN_IMAGE").is_some_and(|value| value == "true")
}

/// Returns a warning if `PORT` or `CLUSTER` asks for another port than the one that the image listens on.
pub(crate) fn port_warning(config: &Config, compat_env: &CompatEnvironment) -> Option<String> {
    let wanted = compat_env.port()?.parse::<u16>().ok()?;
    let listening = config.http_listen.port;
    let variable = if compat_env.port.as_ref().is_some_and(|it| !it.is_empty()) {
        "PORT"
    } else {
        (config.http.port == wanted).then_some("CLUSTER")?
    };
    (is_in_image() && wanted != listening).then(|| {
        format!(
            "{variable} asks for port {wanted}, but this container listens on {listening}. To change \
             that, add -hlisten [::]:{wanted}, or set CONCLAVE_HLISTEN"
        )
    })
}
