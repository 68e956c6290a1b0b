//! The message of each failure: the `s3://` URL, the server's code, a remedy and the server's message.
//!
//! A response may repeat the request's credentials, and the URL of a request may hold a token. So a
//! code and a region are quoted only if they look like one, and a message only without the secrets.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use conclave_base::runtime::clock;
use http::StatusCode;
use object_store::RetryError;
use object_store::aws::AwsCredential;
use object_store::client::{HttpError, HttpErrorKind};

use super::message::ServerMessage;
use super::transfer::PART_BYTES;
use super::url::BucketUrl;
use super::xml::element;
use crate::outbound::{WebFault, causes};

/// Maximum length of a code or a region.
const WORD_BYTES: usize = 48;
const SEE_DOCUMENTATION: &str = "see the provider's documentation of this error";

/// What must be corrected. It selects a command's exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketErrorKind {
    Settings,
    Credentials,
    Missing,
    Clock,
    Unavailable,
}

/// A failure, with a message that is safe to show.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub struct BucketError {
    pub kind: BucketErrorKind,
    text: String,
}

impl BucketError {
    pub(super) fn new(kind: BucketErrorKind, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { kind, text }
    }

    /// Ends the message with the server's own, if the fault has one. `secrets` must include every
    /// credential that the server has got or knows.
    pub(super) fn quoting(mut self, fault: &RequestFault, secrets: &[&str]) -> Self {
        if let RequestFault::Refused(response) = fault {
            let message = response.message.without(secrets);
            if !message.is_empty() {
                self.text += &format!(". The server's message: \"{message}\"");
            }
        }
        self
    }

    /// Begins the message with what has failed.
    pub(super) fn during(self, action: BucketAction, url: &BucketUrl) -> Self {
        let verb = match action {
            BucketAction::Open => "use",
            BucketAction::List => "list",
            BucketAction::Upload => "upload",
            BucketAction::Abort => "abort the upload of",
            BucketAction::Download => "download",
            BucketAction::Delete => "delete",
        };
        Self::new(self.kind, format!("cannot {verb} `{url}`: {}", self.text))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BucketAction {
    Open,
    List,
    Upload,
    Abort,
    Download,
    Delete,
}

impl BucketAction {
    /// Returns the right that the action needs, as a policy names it.
    const fn right(self) -> &'static str {
        match self {
            Self::Open | Self::List => "s3:ListBucket",
            Self::Upload => "s3:PutObject",
            Self::Abort => "s3:AbortMultipartUpload",
            Self::Download => "s3:GetObject",
            Self::Delete => "s3:DeleteObject",
        }
    }
}

/// Why one HTTP request has failed. `server` is `HOST:PORT`.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum RequestFault {
    #[error("the request failed ({0})")]
    Refused(Box<ErrorResponse>),
    #[error(transparent)]
    Web(WebFault),
    #[error("{server} would get a token without TLS")]
    NeedsHttps { server: String },
    #[error("the server has cut the listing short, and offers no way to continue it")]
    CutListing,
    #[error("the object was replaced during the download")]
    Replaced,
    #[error("the server's response is not one of S3")]
    Invalid,
}

impl From<WebFault> for RequestFault {
    fn from(fault: WebFault) -> Self {
        match fault {
            WebFault::InvalidUrl | WebFault::NoHttp { .. } => Self::Invalid,
            other => Self::Web(other),
        }
    }
}

impl From<RequestFault> for HttpError {
    fn from(fault: RequestFault) -> Self {
        Self::new(HttpErrorKind::Unknown, fault)
    }
}

impl RequestFault {
    /// Finds the fault behind an error of the library.
    pub(super) fn of(error: &object_store::Error) -> Self {
        for cause in causes(error) {
            if let Some(fault) = cause.downcast_ref::<Self>() {
                return fault.clone();
            }
            // The completion of an upload can fail inside a response with the status 200.
            if let Some(request) = cause.downcast_ref::<RetryError>()
                && let (Some(status), Some(body)) = (request.status(), request.body())
            {
                return Self::Refused(Box::new(ErrorResponse::new(status, None, body)));
            }
        }
        Self::Invalid
    }

    /// Returns true if a repetition may succeed. A stall has taken too long already.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Refused(response) => response.is_transient(),
            Self::Web(WebFault::Unreachable { .. } | WebFault::Cut { .. }) => true,
            _ => false,
        }
    }

    /// As [`Self::explain`], with the server's message, for a request with these credentials.
    pub(super) fn explain_signed(
        &self,
        action: BucketAction,
        credentials: &AwsCredential,
    ) -> BucketError {
        let secrets = [
            credentials.key_id.as_str(),
            credentials.secret_key.as_str(),
            credentials.token.as_deref().unwrap_or_default(),
        ];
        self.explain(action).quoting(self, &secrets)
    }

    pub(super) fn explain(&self, action: BucketAction) -> BucketError {
        let remedy = match self {
            Self::Refused(response) => return response.explain(action),
            Self::Web(WebFault::Unreachable { .. }) => {
                "check AWS_ENDPOINT_URL, AWS_REGION and the network. No proxy is used"
            }
            Self::Web(WebFault::Stalled { .. } | WebFault::Cut { .. }) => {
                "check the server and the network"
            }
            Self::Web(WebFault::UnknownAuthority { .. }) => {
                "name the authority's PEM file in AWS_CA_BUNDLE"
            }
            Self::Web(WebFault::Handshake { .. }) => {
                "check the server's certificate, and AWS_ENDPOINT_URL: without TLS, it begins with http://"
            }
            Self::Web(WebFault::Bundle { .. }) => "check AWS_CA_BUNDLE",
            Self::NeedsHttps { .. } => "use https:// in AWS_ENDPOINT_URL_STS",
            Self::CutListing => {
                "update the server, or use a prefix with fewer objects. A restore can name one object"
            }
            Self::Replaced => "find out what else writes to it",
            Self::Invalid | Self::Web(WebFault::InvalidUrl | WebFault::NoHttp { .. }) => {
                "check AWS_ENDPOINT_URL"
            }
        };
        BucketError::new(BucketErrorKind::Unavailable, format!("{self}; {remedy}"))
    }
}

/// A response that reports an error. It is shown as its code.
#[derive(Clone)]
pub(super) struct ErrorResponse {
    status: StatusCode,
    code: Option<String>,
    /// The bucket's region.
    region: Option<String>,
    /// True if the body has a code, even one that may not be shown.
    is_of_s3: bool,
    message: ServerMessage,
}

/// Returns true for words such as `NoSuchKey` and `KMS.DisabledException`. Keys and tokens have
/// digits, or only one case.
fn is_code(text: &str) -> bool {
    let letters = text.replace("SHA256", "").replace("MD5", "");
    text.len() <= WORD_BYTES
        && letters.starts_with(|c: char| c.is_ascii_uppercase())
        && letters.contains(|c: char| c.is_ascii_lowercase())
        && letters.chars().all(|c| c.is_ascii_alphabetic() || c == '.')
}

/// Returns true for words such as `eu-west-1`.
fn is_region(text: &str) -> bool {
    let Some((area, number)) = text.rsplit_once('-') else {
        return false;
    };
    text.len() <= WORD_BYTES
        && area.chars().all(|c| c.is_ascii_lowercase() || c == '-')
        && number.parse::<u8>().is_ok()
}

/// Returns the kind, the cause and the remedy if the server has not found what a request names.
fn diagnose_name(
    code: &str,
    action: BucketAction,
) -> Option<(BucketErrorKind, &'static str, &'static str)> {
    use BucketErrorKind::{Missing, Unavailable};
    Some(match code {
        "NoSuchBucket" => (
            Missing,
            "the bucket does not exist",
            "create it, or correct the URL",
        ),
        "InvalidBucketName" => (
            Missing,
            "no bucket can have this name",
            "write it in lower case, and check that AWS_ENDPOINT_URL has no wrong path",
        ),
        // The endpoint already names the bucket, so the server looks for an object of that name.
        "NoSuchKey" if action == BucketAction::List => (
            Unavailable,
            "the response is no listing",
            "leave the bucket's name out of AWS_ENDPOINT_URL",
        ),
        "NoSuchKey" => (Missing, "the object does not exist", "check the URL"),
        // The codes of Alibaba OSS, Tencent COS and Huawei OBS.
        "SecondLevelDomainForbidden" | "PathStyleDomainForbidden" | "VirtualHostDomainRequired" => {
            (
                Unavailable,
                "the server takes the bucket's name only in the host name",
                "set AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true, with a host name in AWS_ENDPOINT_URL",
            )
        }
        "NoSuchUpload" => (
            Missing,
            "the server has dropped the upload",
            "let the bucket's rules keep unfinished uploads for a day",
        ),
        _ => return None,
    })
}

impl ErrorResponse {
    /// `region` is the value of the header `x-amz-bucket-region`.
    pub(super) fn new(status: StatusCode, region: Option<&str>, body: &str) -> Self {
        let code = element(body, "Code").filter(|it| is_code(it));
        let region = region.or_else(|| element(body, "Region"));
        Self {
            status,
            code: code.map(str::to_owned),
            region: region.filter(|it| is_region(it)).map(str::to_owned),
            is_of_s3: element(body, "Code").is_some(),
            message: ServerMessage::of(body),
        }
    }

    fn is_transient(&self) -> bool {
        // The codes count with any status, because a completion can fail inside a success.
        let code = self.code.as_deref().unwrap_or_default();
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..=504)
            || matches!(
                code,
                "RequestTimeout" | "SlowDown" | "InternalError" | "ServiceUnavailable"
            )
    }

    fn explain(&self, action: BucketAction) -> BucketError {
        let (kind, cause, remedy) = self.diagnose(action);
        BucketError::new(kind, format!("{cause} ({self}); {remedy}"))
    }

    /// Returns the kind, the cause and the remedy.
    fn diagnose(&self, action: BucketAction) -> (BucketErrorKind, &'static str, String) {
        use BucketErrorKind::{Clock, Credentials, Unavailable};
        let code = self.code.as_deref().unwrap_or_default();
        if let Some((kind, cause, remedy)) = diagnose_name(code, action) {
            return (kind, cause, remedy.to_owned());
        }
        let (kind, cause, remedy) = match code {
            "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken" | "InvalidTokenId" => (
                Credentials,
                "the credentials were refused",
                "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN",
            ),
            "ExpiredToken" | "TokenRefreshRequired" => (
                Credentials,
                "the credentials have expired",
                "renew them, and restart a node that uses them",
            ),
            "RequestTimeTooSkewed" => {
                let now = UNIX_EPOCH + Duration::from_millis(clock::wall_ms());
                let now = humantime::format_rfc3339_seconds(now);
                let remedy = format!("correct this machine's clock, which shows {now}");
                let cause = "the clocks of this machine and the server differ";
                return (Clock, cause, remedy);
            }
            "AuthorizationHeaderMalformed"
            | "IllegalLocationConstraintException"
            | "InvalidRegion"
            | "PermanentRedirect"
            | "TemporaryRedirect" => {
                let region = self.region.as_deref().unwrap_or("the bucket's region");
                let remedy = format!("set AWS_REGION to {region}");
                return (Unavailable, "the bucket is in another region", remedy);
            }
            "InvalidObjectState" => (
                Unavailable,
                "the object is archived",
                "have the provider restore it first",
            ),
            "InvalidRequest" | "MissingContentMD5" if action == BucketAction::Upload => (
                Unavailable,
                "the upload was refused",
                "a bucket with Object Lock needs AWS_CHECKSUM_ALGORITHM=sha256",
            ),
            _ => return self.diagnose_status(action),
        };
        (kind, cause, remedy.to_owned())
    }

    /// As [`Self::diagnose`], for a code without a remedy of its own.
    fn diagnose_status(&self, action: BucketAction) -> (BucketErrorKind, &'static str, String) {
        let status = self.status.as_u16();
        let is_too_large = status == 413 || self.code.as_deref() == Some("EntityTooLarge");
        let (cause, remedy) = match status {
            _ if is_too_large => (
                "the request is too large",
                format!(
                    "raise the size limit of the server or its proxy above {} MiB, the size of a part",
                    PART_BYTES >> 20
                ),
            ),
            401 | 403 => return self.denied(action),
            300..=499 if !self.is_of_s3 && !self.is_transient() => (
                "the server's response is not one of S3",
                "check the scheme, port and path in AWS_ENDPOINT_URL".to_owned(),
            ),
            _ => ("the request failed", SEE_DOCUMENTATION.to_owned()),
        };
        (BucketErrorKind::Unavailable, cause, remedy)
    }

    fn denied(&self, action: BucketAction) -> (BucketErrorKind, &'static str, String) {
        let is_about_rights = self.code.as_deref() == Some("AccessDenied");
        let mut remedy = if is_about_rights {
            let right = action.right();
            format!(
                "give the credentials the right {right}, or check the bucket's policy and its KMS key"
            )
        } else if self.is_of_s3 {
            SEE_DOCUMENTATION.to_owned()
        } else {
            "check AWS_ENDPOINT_URL, and the rules of any proxy before the server".to_owned()
        };
        let mut cause = "access was denied";
        if action == BucketAction::Delete {
            cause = "the deletion was refused";
            remedy += ". To delete nothing, set -backup-keep all";
        } else if action == BucketAction::Upload && is_about_rights {
            remedy += ". A policy that demands encryption needs AWS_SERVER_SIDE_ENCRYPTION";
        }
        (BucketErrorKind::Credentials, cause, remedy)
    }
}

impl fmt::Debug for ErrorResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for ErrorResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.code {
            Some(code) => f.write_str(code),
            None => write!(f, "HTTP {}", self.status.as_u16()),
        }
    }
}
