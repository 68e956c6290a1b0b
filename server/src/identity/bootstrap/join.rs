//! Sends join requests to a cluster, through any member's HTTP or Raft address.

use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_core::node::{JoinRequest, Node, Reason};
use conclave_security::security::NodeSecurity;
use conclave_shared::api::cause::Cause;
use conclave_shared::{ErrorCode, Problem};

use super::advice;
use super::replacement::{NameCheck, Successor};
use crate::config::{Config, HostPort};
use crate::identity::http_client::{self, HttpFailure};
use crate::network::{AskError, ask_to_join};

/// Delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long a restarted member waits for the leader to contact it.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of one join request, including the membership change.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Why this node was not added.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotAdded {
    #[error("{by} refused the join: {reason}")]
    Refused {
        by: HostPort,
        code: Option<ErrorCode>,
        reason: String,
    },
    #[error("could not join within {limit:?} through {through}: {last}")]
    Late {
        limit: Duration,
        through: String,
        last: String,
    },
}

impl NotAdded {
    /// Returns the member that has refused this node's name, if that is the reason.
    pub(super) const fn name_refused_by(&self) -> Option<&HostPort> {
        match self {
            Self::Refused {
                by,
                code: Some(ErrorCode::NameInUse),
                ..
            } => Some(by),
            _ => None,
        }
    }

    /// Returns whether a node that already has its invitation should retry. `NameInUse` may mean
    /// that this node was already added; `NotWaiting` may mean that a new leader could not reach it
    /// yet.
    const fn may_be_temporary(&self) -> bool {
        matches!(
            self,
            Self::Refused {
                code: Some(ErrorCode::NameInUse | ErrorCode::NotWaiting),
                ..
            }
        )
    }
}

/// How long leaders may keep failing to reach this node before its address counts as wrong. Allows
/// for brief outages.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);

/// One member's response to a join request.
enum JoinAnswer {
    Added,
    /// A temporary failure: retry.
    Later(String),
    No(Option<ErrorCode>, Reason),
}

impl JoinAnswer {
    fn of(code: ErrorCode, reason: Reason) -> Self {
        match is_retryable(code) {
            true => Self::Later(reason.text),
            false => Self::No(Some(code), reason),
        }
    }
}

/// Returns whether a retry may succeed. `OutcomeUnknown` is included because the join may have
/// failed.
const fn is_retryable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NoLeader
            | ErrorCode::MembershipConflict
            | ErrorCode::ChangeUnfinished
            | ErrorCode::OutcomeUnknown
            | ErrorCode::Starting
            | ErrorCode::Draining
            | ErrorCode::Overloaded
    )
}

pub(super) fn list(targets: &[HostPort]) -> String {
    targets
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

/// The targets and options of a join.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JoinOptions<'a> {
    pub(crate) targets: &'a [HostPort],
    pub(crate) limit: Duration,
    /// The join waits for a name whose holder has just stopped.
    pub(super) awaits_predecessor: bool,
}

impl<'a> JoinOptions<'a> {
    pub(crate) const fn new(targets: &'a [HostPort], limit: Duration) -> Self {
        Self {
            targets,
            limit,
            awaits_predecessor: false,
        }
    }

    pub(super) const fn awaiting_predecessor(self) -> Self {
        Self {
            awaits_predecessor: true,
            ..self
        }
    }
}

/// Tries the members in turn until this node is added.
///
/// # Errors
///
/// The cluster refuses this node, or the join times out.
pub(super) async fn ask(config: &Config, through: JoinOptions<'_>) -> Result<(), NotAdded> {
    let request = JoinRequest {
        name: config.name.clone(),
        http: config.http.to_string(),
        raft: config.raft.to_string(),
        replace: false,
    };
    let successor = Successor::of(config);
    let ask = |target, deadline| ask_as(&successor, config, target, &request, deadline);
    let mut answer = ask_until(&request.raft, through, UNREACHABLE_TIMEOUT, ask).await;
    if let Err(NotAdded::Refused {
        code: Some(ErrorCode::NameInUse),
        reason,
        ..
    }) = &mut answer
    {
        *reason = advice::for_used_name(&config.name, config.data_dir.as_deref(), reason);
    }
    answer
}

/// Retries the join of an invited node until `added` completes or a member confirms the join.
///
/// The leader may die before it responds. If it had already added the node, the next leader reports
/// the name as in use. Otherwise the next leader adds the node once the node is reachable.
///
/// # Errors
///
/// As [`ask`], but `NameInUse` and `NotWaiting` are retried up to the deadline `until`.
pub(super) async fn ask_on<A: Future<Output = Result<(), NotAdded>>>(
    first: impl Future<Output = Result<(), NotAdded>>,
    added: impl Future<Output = ()>,
    mut again: impl FnMut(Duration) -> A,
    until: Instant,
) -> Result<(), NotAdded> {
    let asking = async {
        let mut answer = first.await;
        loop {
            let left = until.saturating_duration_since(clock::now());
            match answer {
                Err(error) if error.may_be_temporary() && !left.is_zero() => {
                    tokio::time::sleep(RETRY_DELAY.min(left)).await;
                    answer = again(left).await;
                }
                answer => return answer,
            }
        }
    };
    tokio::select! {
        () = added => Ok(()),
        answer = asking => answer,
    }
}

/// Finishes a join that began before a restart. Repeats the join request while there is no contact
/// with a leader, until the node is added or refused.
///
/// Waiting is not enough: the cluster may have removed this node before the node received its first
/// membership. The node then gets no entries and has no peer addresses.
pub(crate) async fn finish(config: Config, through: Vec<HostPort>, node: Node) {
    loop {
        let added = tokio::time::timeout(CONTACT_TIMEOUT, node.added()).await;
        if added.is_ok() || node.is_removed() {
            return;
        }
        let since_contact = node.contact().since_last_contact();
        if since_contact.is_some_and(|since| since < CONTACT_TIMEOUT) {
            continue;
        }
        match ask(&config, JoinOptions::new(&through, config.join_timeout)).await {
            Ok(()) | Err(NotAdded::Late { .. }) => {}
            Err(error) if error.may_be_temporary() => {}
            Err(error) => {
                tracing::warn!(%error, "cannot finish the join begun before the restart: {error}");
                return;
            }
        }
    }
}

/// Asks each target in turn, until the limit. Gives up earlier on a final refusal, or when leaders
/// have failed to connect to this node at `raft` for `reached_within`.
async fn ask_until<'a, A: Future<Output = JoinAnswer>>(
    raft: &str,
    JoinOptions { targets, limit, .. }: JoinOptions<'a>,
    reached_within: Duration,
    ask: impl Fn(&'a HostPort, Instant) -> A,
) -> Result<(), NotAdded> {
    let deadline = clock::now() + limit;
    let mut last = String::new();
    // When leaders began failing to connect to this node. A round without that failure resets it.
    let mut unreached = None;
    loop {
        let mut reasons = Vec::new();
        let unreached_before = unreached.take();
        for target in targets {
            let reason = match ask(target, deadline).await {
                JoinAnswer::Added => return Ok(()),
                JoinAnswer::Later(reason) => reason,
                JoinAnswer::No(code, Reason { text: reason, .. }) => {
                    let is_unreached = code == Some(ErrorCode::NotWaiting);
                    let since = unreached.or(unreached_before).unwrap_or_else(clock::now);
                    if !is_unreached || clock::since(since) >= reached_within {
                        let by = target.clone();
                        let reason = match is_unreached {
                            true => format!(
                                "{reason}. Check -raddr: the leader must reach this node at {raft}"
                            ),
                            false => reason,
                        };
                        return Err(NotAdded::Refused { by, code, reason });
                    }
                    unreached = Some(since);
                    reason
                }
            };
            reasons.push(format!("{target}: {reason}"));
        }
        let text = reasons.join("; ");
        if text != last {
            tracing::warn!("cannot join yet: {text}");
            last = text;
        }
        let left = deadline.saturating_duration_since(clock::now());
        if left.is_zero() {
            let through = list(targets);
            return Err(NotAdded::Late {
                limit,
                through,
                last,
            });
        }
        tokio::time::sleep(RETRY_DELAY.min(left)).await;
    }
}

/// Sends `request` to one member, unless it could evict a member that this node may not replace.
async fn ask_as(
    successor: &Successor<'_>,
    config: &Config,
    target: &HostPort,
    request: &JoinRequest,
    deadline: Instant,
) -> JoinAnswer {
    let security = config.security.as_ref();

    // The check comes first, so that `replace` follows the leader's verdict of silence at once.
    let may_replace = match Box::pin(successor.check(config, target)).await {
        NameCheck::Refused(reason) => {
            return JoinAnswer::No(Some(ErrorCode::NameInUse), reason.into());
        }
        NameCheck::Unconfirmed(reason) => return JoinAnswer::Later(reason),
        NameCheck::NoConflict => false,
        NameCheck::MayReplace => true,
    };
    match ask_one(target, request, deadline, security).await {
        // `replace` would also evict a running member, so only this refusal may lead to it.
        JoinAnswer::No(Some(ErrorCode::NameInUse), reason)
            if may_replace && reason.cause == Some(Cause::NameAtOtherAddress) =>
        {
            let replacing = JoinRequest {
                replace: true,
                ..request.clone()
            };
            ask_one(target, &replacing, deadline, security).await
        }
        answer => answer,
    }
}

async fn ask_one(
    target: &HostPort,
    request: &JoinRequest,
    deadline: Instant,
    security: Option<&Arc<NodeSecurity>>,
) -> JoinAnswer {
    let left = deadline
        .saturating_duration_since(clock::now())
        .clamp(RETRY_DELAY, REQUEST_TIMEOUT);
    match tokio::time::timeout(left, ask_http(target, request, security)).await {
        Err(_elapsed) => JoinAnswer::Later("the request timed out".to_owned()),
        Ok(Ok(result)) => result,
        Ok(Err(HttpFailure::Connect(error))) => JoinAnswer::Later(error),
        Ok(Err(HttpFailure::Secret(reason))) => JoinAnswer::No(None, reason.into()),
        // The port is open but not HTTP: try it as a Raft address.
        Ok(Err(HttpFailure::NoHttp | HttpFailure::RaftPort(_))) => {
            match ask_to_join(&target.to_string(), request, left, security).await {
                Ok(_joined) => JoinAnswer::Added,
                Err(AskError::Unreachable(error)) => JoinAnswer::Later(error.to_string()),
                Err(AskError::Refused(error)) => JoinAnswer::of(error.code(), error.reason()),
            }
        }
    }
}

/// Sends the join request to a member's HTTP address.
async fn ask_http(
    target: &HostPort,
    request: &JoinRequest,
    security: Option<&Arc<NodeSecurity>>,
) -> Result<JoinAnswer, HttpFailure> {
    let body = serde_json::json!({
        "name": request.name, "http": request.http, "raft": request.raft,
    });
    let query = if request.replace { "?replace=true" } else { "" };
    let path = format!("/api/cluster/members{query}");
    let (status, body) = http_client::send(target, &path, Some(&body), security).await?;
    if status.is_success() {
        return Ok(JoinAnswer::Added);
    }
    Ok(match serde_json::from_slice::<Problem>(&body) {
        Ok(problem) => {
            let (text, cause) = (problem.detail, problem.cause);
            JoinAnswer::of(problem.code, Reason { text, cause })
        }
        Err(_no_problem) => {
            let text = format!("not a Conclave node (it returned {status})");
            JoinAnswer::No(None, text.into())
        }
    })
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// A member that refuses joins with the given codes in turn, then accepts one.
    struct FakeMember {
        address: HostPort,
        request_count: Arc<AtomicUsize>,
    }

    impl FakeMember {
        async fn start(refusals: impl Iterator<Item = ErrorCode> + Send + 'static) -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string().parse().unwrap();
            let request_count = Arc::new(AtomicUsize::new(0));
            let counter = Arc::clone(&request_count);
            tokio::spawn(async move {
                let answers = refusals.map(Some).chain(std::iter::once(None));
                for refusal in answers {
                    let (stream, _) = listener.accept().await.unwrap();
                    counter.fetch_add(1, Ordering::Relaxed);
                    answer(stream, refusal).await.unwrap();
                }
            });
            Self {
                address,
                request_count,
            }
        }

        async fn ask(&self, limit: Duration) -> Result<usize, String> {
            self.ask_reached_within(limit, UNREACHABLE_TIMEOUT).await
        }

        async fn ask_reached_within(
            &self,
            limit: Duration,
            reached_within: Duration,
        ) -> Result<usize, String> {
            let request = JoinRequest {
                name: "n".to_owned(),
                http: "localhost:1".to_owned(),
                raft: "localhost:2".to_owned(),
                replace: false,
            };
            let targets = std::slice::from_ref(&self.address);
            let request_count = || self.request_count.load(Ordering::Relaxed);
            let ask = |target, deadline| ask_one(target, &request, deadline, None);
            let through = JoinOptions::new(targets, limit);
            let result = ask_until(&request.raft, through, reached_within, ask).await;
            result
                .map(|()| request_count())
                .map_err(|error| format!("after {}: {error}", request_count()))
        }
    }

    /// Serves a single request on the connection.
    async fn answer(mut stream: TcpStream, refusal: Option<ErrorCode>) -> io::Result<()> {
        let mut request = Vec::new();
        // The request body is a single JSON object.
        while !request.ends_with(b"}") {
            if stream.read_buf(&mut request).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let (status, body) = match refusal {
            None => (200, "{}".to_owned()),
            Some(code) => (
                code.status(),
                serde_json::json!({
                    "type": "urn", "title": "no", "status": code.status(), "detail": "not this time",
                    "code": code, "applied": code.applied(),
                })
                .to_string(),
            ),
        };
        let head = format!(
            "HTTP/1.1 {status} x\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(format!("{head}{body}").as_bytes()).await
    }

    #[tokio::test]
    async fn a_join_of_unknown_outcome_is_asked_for_again() {
        let refusals = [ErrorCode::OutcomeUnknown, ErrorCode::ChangeUnfinished];
        let member = FakeMember::start(refusals.into_iter()).await;
        assert_eq!(member.ask(Duration::from_secs(20)).await, Ok(3));
    }

    #[tokio::test]
    async fn an_outcome_that_stays_unknown_is_asked_for_until_the_time_is_over() {
        let member = FakeMember::start(std::iter::repeat(ErrorCode::OutcomeUnknown)).await;
        let error = member.ask(4 * RETRY_DELAY).await.unwrap_err();
        assert!(error.contains("could not join within 1s"), "{error}");
        assert!(error.ends_with("not this time"), "{error}");
        assert!(!error.starts_with("after 1:"), "{error}");
    }

    #[tokio::test]
    async fn a_refusal_is_final() {
        let member = FakeMember::start(std::iter::repeat(ErrorCode::NameInUse)).await;
        let error = member.ask(Duration::from_secs(20)).await.unwrap_err();
        assert!(error.starts_with("after 1: "), "{error}");
        assert!(error.contains("refused the join: not this time"), "{error}");
    }

    #[tokio::test]
    async fn a_node_that_is_not_reached_for_a_moment_is_asked_for_again() {
        let member = FakeMember::start([ErrorCode::NotWaiting].into_iter()).await;
        assert_eq!(member.ask(Duration::from_secs(20)).await, Ok(2));
    }

    #[tokio::test]
    async fn the_time_without_a_leader_is_not_one_in_which_this_node_is_not_reached() {
        let nobody_leads = std::iter::repeat_n(ErrorCode::NoLeader, 4);
        let refusals = nobody_leads.chain([ErrorCode::NotWaiting]);
        let member = FakeMember::start(refusals).await;
        let limit = Duration::from_secs(20);
        let request_count = member.ask_reached_within(limit, 2 * RETRY_DELAY).await;
        assert_eq!(request_count, Ok(6));
    }

    #[tokio::test]
    async fn a_node_that_is_never_reached_has_another_address() {
        let member = FakeMember::start(std::iter::repeat(ErrorCode::NotWaiting)).await;
        let limit = Duration::from_secs(20);
        let result = member.ask_reached_within(limit, 2 * RETRY_DELAY).await;
        let error = result.unwrap_err();
        assert!(error.contains("refused the join: not this time"), "{error}");
        assert!(error.contains("-raddr"), "{error}");
        assert!(error.ends_with("localhost:2"), "{error}");
        assert!(!error.starts_with("after 1:"), "{error}");
    }

    fn refused(code: ErrorCode) -> Result<(), NotAdded> {
        Err(NotAdded::Refused {
            by: "localhost:1".parse().unwrap(),
            code: Some(code),
            reason: "no".to_owned(),
        })
    }

    #[tokio::test]
    async fn a_name_that_this_node_has_itself_is_no_refusal() {
        let until = clock::now() + Duration::from_secs(20);
        let in_use = || async { refused(ErrorCode::NameInUse) };
        let added = tokio::time::sleep(3 * RETRY_DELAY);
        let request_count = AtomicUsize::new(0);
        let again = |_left| {
            request_count.fetch_add(1, Ordering::Relaxed);
            in_use()
        };
        assert!(ask_on(in_use(), added, again, until).await.is_ok());
        assert!(request_count.into_inner() > 0);
    }

    #[tokio::test]
    async fn an_invited_node_takes_no_for_an_answer() {
        let never = std::future::pending();
        let no = async { refused(ErrorCode::TooManyVoters) };
        let again = |_left| async { Ok(()) };
        let until = clock::now() + Duration::from_secs(20);
        let error = ask_on(no, never, again, until).await.unwrap_err();
        assert!(!error.may_be_temporary(), "{error}");
        // The name stays in use by another node, or the leader never reaches this one.
        for code in [ErrorCode::NameInUse, ErrorCode::NotWaiting] {
            let never = std::future::pending();
            let no = || async move { refused(code) };
            let until = clock::now() + 2 * RETRY_DELAY;
            let error = ask_on(no(), never, |_left| no(), until).await;
            assert!(error.unwrap_err().may_be_temporary());
        }
    }

    #[tokio::test]
    async fn an_invited_node_is_added_once_a_leader_reaches_it() {
        let never = std::future::pending();
        let no = async { refused(ErrorCode::NotWaiting) };
        let again = |_left| async { Ok(()) };
        let until = clock::now() + Duration::from_secs(20);
        assert!(ask_on(no, never, again, until).await.is_ok());
    }

    #[test]
    fn only_an_answer_that_may_change_is_asked_for_again() {
        let all = ErrorCode::ALL.iter();
        let passing = all.copied().filter(|code| is_retryable(*code));
        let mut words: Vec<_> = passing.map(ErrorCode::as_str).collect();
        words.sort_unstable();
        let expected = [
            "change_unfinished",
            "draining",
            "membership_conflict",
            "no_leader",
            "outcome_unknown",
            "overloaded",
            "starting",
        ];
        assert_eq!(words, expected);
    }
}
