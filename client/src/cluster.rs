//! The handle of a cluster, and its settings.

use std::env;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use http::header::USER_AGENT;
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, watch};

use crate::address::Address;
use crate::connection::Connections;
use crate::members::{Members, SearchProgress};
use crate::nested_locks::{parse_guard, surrounding_guards};
use crate::tls::Verifier;
use crate::token::TokenName;
use crate::{Error, ErrorKind, ReadLevel, Result};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer times are cut to this, so that deadlines can be computed.
pub(crate) const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

const BYTE_ORDER_MARK: &str = "\u{feff}";

type RetryHandler = Box<dyn Fn(&Error) + Send + Sync>;
type TokenSource = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// A handle of a cluster. Clones share their connections.
#[derive(Clone)]
pub struct Conclave {
    pub(crate) shared: Arc<SharedState>,
    /// The guards of all writes, the outermost first. The last one is the header `Conclave-Lock`.
    pub(crate) guards: Arc<[String]>,
}

pub(crate) struct SharedState {
    pub(crate) members: Mutex<Members>,
    pub(crate) search: watch::Sender<SearchProgress>,
    /// Held during a race for a node that answers.
    pub(crate) race: AsyncMutex<()>,
    pub(crate) connections: Connections,
    /// The headers of every request.
    pub(crate) headers: HeaderMap,
    pub(crate) authorization: Mutex<Option<HeaderValue>>,
    token_source: TokenSource,
    pub(crate) timeout: Duration,
    pub(crate) level: ReadLevel,
    pub(crate) is_direct: bool,
    pub(crate) on_retry: RetryHandler,
    /// The highest revision that this client has written.
    pub(crate) written: AtomicU64,
}

impl SharedState {
    pub(crate) fn token_name(&self) -> TokenName {
        TokenName::of(self.authorization.lock().as_ref())
    }

    /// Asks for the token again after a node has refused one. Returns true if there is another.
    pub(crate) fn renew_token(&self, refused: &HeaderValue) -> bool {
        // A file is empty for a moment while it is written.
        let renewed = (self.token_source)().filter(|token| !trimmed(token).is_empty());
        let renewed = renewed.and_then(|token| bearer(&token).ok());
        let is_new = renewed.as_ref().is_some_and(|it| it != refused);
        if is_new {
            *self.authorization.lock() = renewed;
        }
        is_new
    }
}

impl Conclave {
    /// Returns a handle with the default settings. `addresses` is a list such as
    /// `n0:11000,n1:11000`; the other members are learned. Nothing is sent yet.
    ///
    /// Under `conclave lock`, the handle is [guarded](Self::guarded) by that lock, unless it is built
    /// with [`Builder::unguarded`].
    ///
    /// # Errors
    ///
    /// An address is not valid.
    pub fn new(addresses: &str) -> Result<Self> {
        Self::builder(addresses).build()
    }

    /// As [`new`](Self::new), with settings.
    pub fn builder(addresses: &str) -> Builder {
        Builder {
            addresses: addresses.to_owned(),
            timeout: DEFAULT_TIMEOUT,
            level: ReadLevel::Consistent,
            label: None,
            token: None,
            token_source: Box::new(|| None),
            certificates: None,
            is_direct: false,
            is_guarded: true,
            on_retry: Box::new(|_| ()),
        }
    }

    /// Returns a handle whose writes are applied only while a lock is held. `guard` comes from
    /// [`Held::guard`](crate::Held::guard), possibly of another process.
    ///
    /// This handle's guards of other locks still apply. Puts, deletes and transactions check all
    /// locks atomically. Other writes, and transactions with a write in `else`, check the outer
    /// locks just before.
    #[must_use]
    pub fn guarded(&self, guard: &str) -> Self {
        let name = |guard: &str| parse_guard(guard).map(|(name, _token)| name);
        self.with_guard(guard, |other| name(other) == name(guard))
    }

    /// As [`guarded`](Self::guarded), but an earlier guard of the same lock still applies too. For a
    /// lock with several holders.
    #[must_use]
    pub fn also_guarded(&self, guard: &str) -> Self {
        self.with_guard(guard, |other| other == guard)
    }

    fn with_guard(&self, guard: &str, replaces: impl Fn(&str) -> bool) -> Self {
        let outer = self.guards.iter().filter(|it| !replaces(it));
        Self {
            shared: self.shared.clone(),
            guards: outer.cloned().chain([guard.to_owned()]).collect(),
        }
    }

    /// Returns the known addresses, in the order in which they are tried.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let all = self.shared.members.lock().in_order();
        let shown = all.iter().map(|it| format!("{it}{}", it.base));
        shown.collect()
    }
}

impl fmt::Debug for Conclave {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Conclave").field(&self.addresses()).finish()
    }
}

/// The settings of a [`Conclave`].
#[must_use]
pub struct Builder {
    addresses: String,
    timeout: Duration,
    level: ReadLevel,
    label: Option<String>,
    token: Option<String>,
    token_source: TokenSource,
    certificates: Option<Vec<u8>>,
    is_direct: bool,
    is_guarded: bool,
    on_retry: RetryHandler,
}

impl Builder {
    /// Sets the time for one call with all its attempts; 10 s by default.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(MAX_DURATION);
        self
    }

    /// Sets the read level; [`ReadLevel::Consistent`] by default.
    pub const fn level(mut self, level: ReadLevel) -> Self {
        self.level = level;
        self
    }

    /// Sets the name that events and history show for this client's writes.
    pub fn label(mut self, label: &str) -> Self {
        self.label = Some(label.to_owned());
        self
    }

    /// Uses HTTPS, and trusts these PEM certificates: the output of `conclave secret certificate`,
    /// or the authority of a proxy's certificate.
    pub fn certificates(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.certificates = Some(pem.into());
        self
    }

    /// Logs in with the output of `conclave token create`. Needs [`certificates`](Self::certificates).
    pub fn token(mut self, token: &str) -> Self {
        self.token = Some(token.to_owned());
        self
    }

    /// Calls `source` when a node refuses the [`token`](Self::token), for example to read its file
    /// again. If that returns another token, this and all later requests use it.
    ///
    /// Request ids belong to the token's name. So a write that may have been applied under another
    /// name is not repeated, and ends with [`ErrorKind::OutcomeUnknown`].
    pub fn token_source(
        mut self,
        source: impl Fn() -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.token_source = Box::new(source);
        self
    }

    /// Tries each given address once per call, and no other member. For probes, and for calls that
    /// mean one node.
    pub const fn direct(mut self) -> Self {
        self.is_direct = true;
        self
    }

    /// Ignores a surrounding `conclave lock`, whose loss otherwise fails every write. For a program
    /// that outlives the lock, and for a client of another cluster.
    pub const fn unguarded(mut self) -> Self {
        self.is_guarded = false;
        self
    }

    /// Calls `handler` with the error of each attempt that is followed by another.
    pub fn on_retry(mut self, handler: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.on_retry = Box::new(handler);
        self
    }

    /// Returns the handle.
    ///
    /// # Errors
    ///
    /// A setting or a surrounding lock's guard is not valid, or a token or an `https://` address lacks certificates.
    pub fn build(self) -> Result<Conclave> {
        let given = Address::list(&self.addresses)?;
        let verifiers = match &self.certificates {
            Some(pem) => {
                Verifier::all_of(pem.strip_prefix(BYTE_ORDER_MARK.as_bytes()).unwrap_or(pem))?
            }
            None if self.token.is_some() || given.iter().any(|it| it.needs_tls) => {
                let text = "a token or an https:// address needs the certificates to trust";
                return Err(Error::new(ErrorKind::Invalid, text));
            }
            None => Vec::new(),
        };
        let agent = concat!("conclave/", env!("CARGO_PKG_VERSION"));
        let mut headers = HeaderMap::from_iter([(USER_AGENT, HeaderValue::from_static(agent))]);
        if let Some(label) = &self.label {
            headers.insert("conclave-client", header_value("the label", label)?);
        }
        let guards = surrounding_guards(|name| env::var(name).ok().filter(|_| self.is_guarded))?;
        let shared = SharedState {
            members: Mutex::new(Members::new(given)),
            search: watch::Sender::default(),
            race: AsyncMutex::default(),
            connections: Connections::new(verifiers),
            headers,
            authorization: Mutex::new(self.token.as_deref().map(bearer).transpose()?),
            token_source: self.token_source,
            timeout: self.timeout,
            level: self.level,
            is_direct: self.is_direct,
            on_retry: self.on_retry,
            written: AtomicU64::new(0),
        };
        Ok(Conclave {
            shared: Arc::new(shared),
            guards: guards.into(),
        })
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // An invalid address may contain a token.
        let addresses = Address::list(&self.addresses).map_or("invalid", |_| &self.addresses);
        f.debug_tuple("Builder").field(&addresses).finish()
    }
}

/// Removes what a file adds to a token: white space, and a byte order mark.
fn trimmed(token: &str) -> &str {
    token.trim_start_matches(BYTE_ORDER_MARK).trim()
}

fn bearer(token: &str) -> Result<HeaderValue> {
    let mut value = header_value("the token", &format!("Bearer {}", trimmed(token)))?;
    value.set_sensitive(true);
    Ok(value)
}

pub(crate) fn header_value(what: &str, text: &str) -> Result<HeaderValue> {
    HeaderValue::from_bytes(text.as_bytes()).map_err(|_invalid| {
        Error::new(
            ErrorKind::Invalid,
            format!("{what} has a control character"),
        )
    })
}
