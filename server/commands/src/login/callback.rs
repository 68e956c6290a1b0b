//! Receives a person's code: from the browser on loopback, or as a pasted address.
//!
//! Any page in the browser can call the listener. So an address without this log-in's `state` is
//! refused, and never ends the wait.

use std::io::{self, BufRead as _, Read as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::thread;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::get;
use http::{StatusCode, Uri};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use url::{Url, form_urlencoded};

use crate::say;
use crate::tool::{Status, ToolError};

const LOGIN_TIMEOUT: Duration = Duration::from_secs(600);
/// Most bytes that are read from standard input.
const MAX_INPUT_BYTES: u64 = 1 << 20;
/// A browser may resolve `localhost` to either address.
const LOOPBACK: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::LOCALHOST),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
];

/// The code, or the provider's reason for giving none.
type ProviderResponse = Result<String, String>;

/// Listens until it is dropped.
pub(super) struct CodeReceiver {
    responses: mpsc::Receiver<ProviderResponse>,
    _listeners: JoinSet<io::Result<()>>,
}

impl CodeReceiver {
    pub(super) async fn start(redirect: &str, state: &str) -> Self {
        let (sender, responses) = mpsc::channel(1);
        let redirect = Url::parse(redirect).expect("a redirect address is a URL");
        let port = redirect.port().expect("a redirect address has a port");
        let inbox = RedirectInbox {
            redirect,
            state: state.to_owned(),
            sender,
        };
        let router = Router::new().fallback(get(on_redirect));
        let router: Router = router.with_state(inbox.clone());
        let mut listeners = JoinSet::new();
        for address in LOOPBACK {
            match TcpListener::bind((address, port)).await {
                Ok(listener) => {
                    listeners.spawn(axum::serve(listener, router.clone()).into_future());
                }
                // Many machines have no IPv6.
                Err(error) if address.is_ipv6() && error.kind() != io::ErrorKind::AddrInUse => {}
                // Another listener cannot use the code, because it lacks the verifier.
                Err(error) => say(&format!(
                    "warning: cannot listen on port {port} of {address}: {error}"
                )),
            }
        }
        // A read of standard input cannot be cancelled. The thread ends with the process.
        thread::spawn(move || read_pasted(&inbox));
        Self {
            responses,
            _listeners: listeners,
        }
    }

    pub(super) async fn code(mut self) -> Result<String, ToolError> {
        let (status, text) = match timeout(LOGIN_TIMEOUT, self.responses.recv()).await {
            Ok(Some(Ok(code))) => return Ok(code),
            Ok(Some(Err(reason))) => (
                Status::Denied,
                format!("the identity provider has refused the log-in: {reason}"),
            ),
            Ok(None) => (
                Status::NoInput,
                "standard input has ended, and no address was pasted".to_owned(),
            ),
            Err(_elapsed) => (
                Status::Busy,
                format!(
                    "nobody has logged in within {} minutes",
                    LOGIN_TIMEOUT.as_secs() / 60
                ),
            ),
        };
        Err(ToolError::new(status, text))
    }
}

#[derive(Clone)]
struct RedirectInbox {
    redirect: Url,
    state: String,
    sender: mpsc::Sender<ProviderResponse>,
}

impl RedirectInbox {
    /// Passes on the response in a redirect's address, or says why there is none.
    fn accept(&self, address: &str) -> Result<(), &'static str> {
        let (path, query) = path_and_query(address);
        let value = |name: &str| {
            let mut pairs = form_urlencoded::parse(query.as_bytes());
            pairs
                .find(|(key, _)| key == name)
                .map(|(_, it)| it.into_owned())
        };
        let response = match (value("error"), value("error_description"), value("code")) {
            (Some(error), Some(description), _) => Err(format!("{error}: {description}")),
            (Some(error), None, _) => Err(error),
            (None, _, Some(code)) => Ok(code),
            (None, _, None) => return Err("this address has no code"),
        };
        if value("state").as_ref() != Some(&self.state) {
            return Err("this address is incomplete, or belongs to another log-in");
        }
        if path != self.redirect.path() {
            return Err("this code is for another cluster than --addr, and was not sent");
        }
        // The first response counts.
        drop(self.sender.try_send(response));
        Ok(())
    }
}

async fn on_redirect(State(inbox): State<RedirectInbox>, uri: Uri) -> (StatusCode, String) {
    match inbox.accept(&uri.to_string()) {
        Ok(()) => (
            StatusCode::OK,
            "Close this tab. The terminal shows the result of conclave login.\n".to_owned(),
        ),
        Err(reason) => (
            StatusCode::BAD_REQUEST,
            format!("conclave login: {reason}\n"),
        ),
    }
}

fn read_pasted(inbox: &RedirectInbox) {
    let lines = io::stdin().lock().take(MAX_INPUT_BYTES).split(b'\n');
    for line in lines.map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        if line.trim().is_empty() {
            continue;
        }
        match inbox.accept(&line) {
            Ok(()) => return,
            Err(reason) => say(&format!(
                "{reason}; paste the whole address that begins with {}",
                inbox.redirect
            )),
        }
    }
}

/// Browsers may copy an address without its scheme, and people may put it in quotes.
fn path_and_query(address: &str) -> (&str, &str) {
    let (front, rest) = address.split_once('?').unwrap_or_default();
    let front = front.split_once("://").map_or(front, |(_, rest)| rest);
    let path = front.find('/').map_or("", |start| &front[start..]);
    let query = rest.split('#').next().unwrap_or_default();
    (path, query.trim_end().trim_end_matches(['"', '\'']))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response_to(pasted: &str) -> Option<ProviderResponse> {
        let (sender, mut responses) = mpsc::channel(1);
        let inbox = RedirectInbox {
            redirect: Url::parse("http://localhost:11900/callback").unwrap(),
            state: "own".to_owned(),
            sender,
        };
        inbox.accept(pasted).ok()?;
        responses.try_recv().ok()
    }

    #[test]
    fn an_address_is_read_as_people_paste_it() {
        for pasted in [
            "http://localhost:11900/callback?code=4%2Fa&state=own",
            "localhost:11900/callback?state=own&iss=x&code=4%2Fa#_\r",
            " 'http://localhost:11900/callback?code=4/a&state=own' \r",
        ] {
            assert_eq!(response_to(pasted), Some(Ok("4/a".to_owned())), "{pasted}");
        }
    }

    #[test]
    fn only_the_own_state_and_path_end_the_wait() {
        for pasted in [
            "/callback?code=a",
            "/callback?code=a&state=other",
            "/callback?error=no&state=",
            "/callback?state=own",
            "/callback/prod.example?code=a&state=own",
            "localhost:11900/callback/callback?code=a&state=own",
            "a",
        ] {
            assert_eq!(response_to(pasted), None, "{pasted}");
        }
        let refusal =
            response_to("/callback?error=access_denied&error_description=not+you&state=own");
        assert_eq!(refusal, Some(Err("access_denied: not you".to_owned())));
    }
}
