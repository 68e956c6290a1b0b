//! Leases: one TTL for any number of keys. `held_lease` renews one in the background.

use std::time::Duration;

use bytes::Bytes;
use conclave_shared::api::lease::{LeaseGrant, LeaseInfo};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::binary_key::decode_key;
use crate::error::parse;
use crate::{Conclave, Error, ErrorKind, Request, Result, WriteRequest};

/// A lease, as it was when it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lease {
    /// The id, with which keys are attached and the lease is renewed.
    pub id: u64,
    /// Time until the lease ends, unless it is renewed.
    pub ttl: Duration,
    /// The TTL that each renewal starts again.
    pub granted_ttl: Duration,
    /// The name of the token that the lease was granted to; `None` on an open cluster.
    pub owner: Option<String>,
    /// Number of keys that end with the lease.
    pub key_count: u64,
    /// The keys; in a listing only the first three. `None` unless the client is the owner or has `admin`.
    pub keys: Option<Vec<String>>,
    /// The exact bytes of all of `keys`, if one is not UTF-8. `keys` is then only for display.
    pub binary_keys: Option<Vec<Bytes>>,
    /// The lease as the node has sent it.
    pub json: String,
}

impl Lease {
    fn parse(json: &str) -> Result<Self> {
        let info: LeaseInfo = parse(json.as_bytes())?;
        let decode_all = |keys: Vec<String>| -> Result<Vec<Bytes>> {
            keys.iter().map(|key| decode_key(key)).collect()
        };
        Ok(Self {
            id: parse_id(&info.id)?,
            ttl: Duration::from_millis(info.ttl_ms),
            granted_ttl: Duration::from_millis(info.granted_ttl_ms),
            owner: info.owner,
            key_count: info.key_count,
            keys: info.keys,
            binary_keys: info.keys_base64.map(decode_all).transpose()?,
            json: json.trim_end().to_owned(),
        })
    }
}

/// The API has ids as strings, because JavaScript would round them.
pub(crate) fn parse_id(text: &str) -> Result<u64> {
    parse(text.as_bytes())
}

/// A request for a lease that has not been sent yet.
#[derive(Debug)]
#[must_use]
pub struct Grant {
    cluster: Conclave,
    ttl: Duration,
    id: Option<u64>,
}

/// All leases, in the order of their ids. Each page shows the moment at which it is read.
#[derive(Debug)]
#[must_use]
pub struct LeaseListing {
    first: Request,
    next: Option<Request>,
}

#[derive(Deserialize)]
struct LeasePageBody<'a> {
    #[serde(borrow)]
    leases: Vec<&'a RawValue>,
    next_start: Option<String>,
}

impl Conclave {
    /// Begins a request for a lease that the caller renews; [`hold_lease`](Self::hold_lease) renews
    /// by itself. `ttl` is 500 ms to 365 days.
    pub fn grant_lease(&self, ttl: Duration) -> Grant {
        Grant {
            cluster: self.clone(),
            ttl,
            id: None,
        }
    }

    /// Starts a lease's TTL again, and returns that TTL. Count it from before this call.
    ///
    /// # Errors
    ///
    /// The lease has ended (`lease_gone`), or the request fails.
    pub async fn renew_lease(&self, id: u64) -> Result<Duration> {
        let grant: LeaseGrant = self.lease_renewal(id).send().await?.json()?;
        Ok(Duration::from_millis(grant.ttl_ms))
    }

    /// Ends a lease, and deletes its keys at one revision. An ended lease is the error `lease_gone`.
    pub fn revoke_lease(&self, id: u64) -> WriteRequest {
        WriteRequest::of(self.lease_request("DELETE", id))
    }

    /// Reads a lease. Returns `None` if it has ended, or has never existed.
    ///
    /// # Errors
    ///
    /// The request fails.
    pub async fn lease(&self, id: u64) -> Result<Option<Lease>> {
        let request = self.lease_request("GET", id);
        match request.query("level", self.shared.level).send().await {
            Ok(response) => Lease::parse(&String::from_utf8_lossy(&response.body)).map(Some),
            Err(error) if error.code() == Some("lease_gone") => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Lists the leases.
    pub fn leases(&self) -> LeaseListing {
        let first = self
            .request("GET", "/api/leases")
            .query("limit", conclave_shared::limits::PAGE_ENTRIES)
            .query("level", self.shared.level);
        LeaseListing {
            next: Some(first.clone()),
            first,
        }
    }

    pub(crate) fn lease_request(&self, method: &str, id: u64) -> Request {
        self.request(method, &format!("/api/leases/{id}"))
    }

    pub(crate) fn lease_renewal(&self, id: u64) -> Request {
        let mut request = self.request("POST", &format!("/api/leases/{id}/renew"));
        request.is_repeatable = true;
        request
    }
}

impl Grant {
    /// Chooses the lease's id, which is not 0. An id that is in use is the error `lease_exists`.
    pub const fn with_id(mut self, id: u64) -> Self {
        self.id = Some(id);
        self
    }

    /// Sends the request, and returns the lease's id. Count the TTL from before this call.
    ///
    /// # Errors
    ///
    /// No lease was granted, unless the kind is [`ErrorKind::OutcomeUnknown`].
    pub async fn send(self) -> Result<u64> {
        let ttl_ms = u64::try_from(self.ttl.as_millis()).unwrap_or(u64::MAX);
        let body = json!({"ttl_ms": ttl_ms, "id": self.id.map(|id| id.to_string())});
        let request = self.cluster.request("POST", "/api/leases");
        let request = request.header("content-type", "application/json");
        let response = request.body(body.to_string()).send_once(None).await?;
        let id = response.json().and_then(|it: LeaseGrant| parse_id(&it.id));
        id.map_err(|error| Error::new(ErrorKind::OutcomeUnknown, error.message))
    }
}

impl LeaseListing {
    /// Returns the next page; `None` after the last one. There is at least one page.
    ///
    /// # Errors
    ///
    /// The request fails. The call may be repeated.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Lease>>> {
        let Some(request) = &self.next else {
            return Ok(None);
        };
        let response = request.send().await?;
        let body: LeasePageBody<'_> = response.json()?;
        let leases = body.leases.iter().map(|json| Lease::parse(json.get()));
        let leases = leases.collect::<Result<_>>()?;
        self.next = (body.next_start).map(|start| self.first.clone().query("start", start));
        Ok(Some(leases))
    }
}
