//! Renders large responses off the connection's thread, within the memory budget.

use axum::response::Response;
use bytes::Bytes;
use conclave_base::runtime;
use http::response::Parts;

use super::error::Failure;
use crate::serving::{BudgetShare, PageTurn};

impl BudgetShare {
    /// Renders a response for which this share was reserved.
    pub(crate) async fn render(self, render: impl Render) -> Result<Response, Failure> {
        let (parts, body, share) = rendered(render, self).await?;
        Ok(Response::from_parts(parts, share.hold(body).into()))
    }
}

impl PageTurn {
    /// Renders a page. A large one then waits for its share of the budget.
    pub(crate) async fn render(self, render: impl Render) -> Result<Response, Failure> {
        let (parts, body, turn) = rendered(render, self).await?;
        Ok(Response::from_parts(parts, turn.hold(body).await?.into()))
    }
}

/// A function that renders a whole response.
pub(crate) trait Render: FnOnce() -> Result<Response, Failure> + Send + 'static {}

impl<F: FnOnce() -> Result<Response, Failure> + Send + 'static> Render for F {}

/// Renders off the connection thread. `held` moves along, because rendering goes on if the client
/// disconnects.
async fn rendered<T: Send + 'static>(
    render: impl Render,
    held: T,
) -> Result<(Parts, Bytes, T), Failure> {
    let rendered = runtime::blocking(move || (render(), held)).await;
    let (response, held) = rendered.map_err(|error| Failure::internal(&error))?;
    let (parts, body) = response?.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await;
    Ok((
        parts,
        body.map_err(|error| Failure::internal(&error))?,
        held,
    ))
}
