//! The client against a scripted server on this machine.

mod logins;
mod retries;

use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use conclave_test_support::scripted_s3::{BEGUN, ScriptedS3, reply, send};

use super::settings::BucketSettings;
use super::transfer::PART_BYTES;
use super::{Bucket, BucketDownload, BucketError, BucketUpload, BucketUrl};
use crate::outbound::ProgressWatch;

const KEYS: &str =
    "AWS_ACCESS_KEY_ID=hidden1 AWS_SECRET_ACCESS_KEY=hidden2 AWS_SESSION_TOKEN=hidden3";
const NO_STALL: Duration = Duration::from_secs(60);
const SHORT_PAUSE: Duration = Duration::from_millis(1);

/// Returns the variables of a text such as `A=1 B=2`.
pub(super) fn lookup(variables: &str) -> impl Fn(&str) -> Option<String> {
    move |name| {
        let mut pairs = variables.split(' ').filter_map(|it| it.split_once('='));
        pairs.find(|it| it.0 == name).map(|it| it.1.to_owned())
    }
}

fn client(server: &ScriptedS3, credentials: &str, watch: ProgressWatch) -> Bucket {
    let variables = format!("{credentials} AWS_ENDPOINT_URL={}", server.endpoint);
    let settings = BucketSettings::read("acme", &lookup(&variables)).unwrap();
    let bucket = Bucket::with(settings, watch).unwrap();
    bucket.with_first_pause(SHORT_PAUSE)
}

fn bucket_at(server: &ScriptedS3) -> Bucket {
    client(server, KEYS, watch(NO_STALL))
}

fn watch(limit: Duration) -> ProgressWatch {
    let report = Arc::new(|| {});
    ProgressWatch { limit, report }
}

fn prefix() -> BucketUrl {
    BucketUrl::parse("s3://acme/prod/").unwrap()
}

fn names(bucket: &Bucket) -> Result<Vec<String>, BucketError> {
    bucket.list(&prefix(), |name, _| Some(name.to_owned()))
}

fn page(keys: &[&str], more: &str) -> String {
    let time = "<LastModified>2027-01-01T00:00:00Z</LastModified>";
    let object = |key: &&str| format!("<Contents><Key>{key}</Key><Size>1</Size>{time}</Contents>");
    let objects: String = keys.iter().map(object).collect();
    format!("<ListBucketResult>{objects}{more}</ListBucketResult>")
}

#[test]
fn a_listing_reads_every_page_whatever_the_foreign_names_are() {
    let server = ScriptedS3::start(|head, socket| {
        let body = if head.contains("continuation-token=next") {
            let folders = "<CommonPrefixes><Prefix>prod//</Prefix></CommonPrefixes>\
                           <CommonPrefixes><Prefix>prod/../</Prefix></CommonPrefixes>";
            page(&["prod/b", "prod/deeper/c"], folders)
        } else {
            let keys = ["prod/", "prod/..", "prod/a", "prod/a\tb", "prod/a&#x1;"];
            let token = "<NextContinuationToken>next</NextContinuationToken>";
            page(&keys, &format!("<IsTruncated>true</IsTruncated>{token}"))
        };
        reply(socket, 200, &body);
    });
    assert_eq!(names(&bucket_at(&server)).unwrap(), ["a", "b"]);
    assert_eq!(
        server.requests.lock()[0].0,
        "GET /acme?delimiter=%2F&list-type=2&prefix=prod%2F HTTP/1.1"
    );
}

#[test]
fn a_web_page_is_no_empty_listing() {
    let server = ScriptedS3::start(|_, socket| reply(socket, 200, "<html></html>"));
    let error = names(&bucket_at(&server)).unwrap_err().to_string();
    assert!(error.ends_with("S3; check AWS_ENDPOINT_URL"), "{error}");
}

#[test]
fn each_refusal_has_its_own_message_without_the_echoed_credentials() {
    for (status, code, expected) in [
        (
            403,
            "SignatureDoesNotMatch",
            "refused (SignatureDoesNotMatch); check AWS_",
        ),
        (400, "ExpiredToken", "expired (ExpiredToken); renew"),
        (
            403,
            "AccessDenied",
            "(AccessDenied); give the credentials the right s3:ListBucket",
        ),
        (
            301,
            "PermanentRedirect",
            "(PermanentRedirect); set AWS_REGION to eu-west-1",
        ),
        (
            403,
            "RequestTimeTooSkewed",
            "differ (RequestTimeTooSkewed); correct",
        ),
        (404, "NoSuchBucket", "does not exist (NoSuchBucket); create"),
        (400, "InvalidBucketName", "write it in lower case"),
        (404, "NoSuchKey", "name out of AWS_ENDPOINT_URL"),
        (503, "SlowDown", "failed (SlowDown); see"),
        (403, "hidden3", "denied (HTTP 403)"),
        (403, "QuotaExceeded", "denied (QuotaExceeded); see"),
        (400, "KMS.DisabledException", "(KMS.DisabledException); see"),
        (400, "cap_exceeded", "failed (HTTP 400); see"),
        (
            403,
            "SecondLevelDomainForbidden",
            "HOSTED_STYLE_REQUEST=true",
        ),
        (400, "EntityTooLarge", "above 8 MiB"),
    ] {
        let server = ScriptedS3::start(move |head, socket| {
            assert!(head.contains("hidden1") && head.contains("hidden3"));
            let more = format!("<Region>eu-west-1</Region><Message>Why: hidden2 {head}</Message>");
            reply(
                socket,
                status,
                &format!("<Error><Code>{code}</Code>{more}</Error>"),
            );
        });
        let error = names(&bucket_at(&server)).unwrap_err().to_string();
        assert!(error.starts_with("cannot list `s3://acme/prod/`: "));
        assert!(error.contains(expected), "{error}");
        assert!(error.contains("message: \"Why: *** GET /"), "{error}");
        assert!(!error.contains("hidden"), "{error}");
        let attempts = if status == 503 { 5 } else { 1 };
        assert_eq!(server.requests.lock().len(), attempts, "{code}");
    }
}

#[test]
fn the_page_of_a_proxy_is_quoted_and_gets_a_fitting_remedy() {
    for (status, remedy) in [
        (413, "above 8 MiB"),
        (403, "any proxy"),
        (429, "documentation"),
        (404, "scheme, port and path"),
    ] {
        let server = ScriptedS3::start(move |_, socket| reply(socket, status, "<h1>No way</h1>"));
        let error = bucket_at(&server)
            .put(&prefix().join("a"), "x")
            .unwrap_err();
        let error = error.to_string();
        assert!(error.contains(remedy), "{error}");
        assert!(error.ends_with("message: \"No way\""), "{error}");
    }
}

#[test]
fn a_cut_listing_without_a_token_is_no_whole_listing() {
    for token in ["", "<NextContinuationToken></NextContinuationToken>"] {
        let more = format!("<IsTruncated>true</IsTruncated>{token}");
        let body = page(&["prod/a"], &more);
        let server = ScriptedS3::start(move |_, socket| reply(socket, 200, &body));
        let error = names(&bucket_at(&server)).unwrap_err().to_string();
        assert!(error.contains("has cut the listing short"), "{error}");
    }
}

#[test]
fn uploads_ask_for_the_encryption_that_a_policy_demands() {
    for (variables, header) in [
        ("AWS_SERVER_SIDE_ENCRYPTION=AES256", "encryption: AES256"),
        ("AWS_SSE_KMS_KEY_ID=alias/a", "encryption: aws:kms"),
        ("AWS_SSE_KMS_KEY_ID=alias/a", "kms-key-id: alias/a"),
    ] {
        let server = ScriptedS3::start(move |head, socket| {
            if head.contains(header) {
                return reply(socket, 200, BEGUN);
            }
            reply(socket, 403, "<Error><Code>AccessDenied</Code></Error>");
        });
        let url = prefix().join("a");
        let error = bucket_at(&server).put(&url, "x").unwrap_err().to_string();
        assert!(error.ends_with("AWS_SERVER_SIDE_ENCRYPTION"), "{error}");
        let bucket = client(&server, &format!("{KEYS} {variables}"), watch(NO_STALL));
        bucket.put(&url, "x").unwrap();
        BucketUpload::begin(&bucket, &url, 0).unwrap();
    }
}

#[test]
fn an_upload_has_equal_parts_and_can_fail_inside_a_success() {
    let server = ScriptedS3::start(|head, socket| {
        let body = if head.contains("?uploads") {
            BEGUN
        } else if head.starts_with("POST") {
            "<Error><Code>InvalidPart</Code><Message>hidden3</Message></Error>"
        } else {
            ""
        };
        reply(socket, 200, body);
    });
    let mut upload = BucketUpload::begin(&bucket_at(&server), &prefix().join("a"), 0).unwrap();
    let chunk = Bytes::from(vec![7; 3 << 20]);
    for _ in 0..6 {
        upload.write(chunk.clone()).unwrap();
    }
    let error = upload.complete().unwrap_err().to_string();
    assert!(error.contains("failed (InvalidPart); see"), "{error}");
    upload.abort().unwrap();

    let requests = server.requests.lock();
    let parts = requests.iter().filter(|it| it.0.starts_with("PUT"));
    let sizes = Vec::from_iter(parts.map(|it| it.1 as usize));
    assert_eq!(sizes, [PART_BYTES, PART_BYTES, 2 << 20]);
    let last = &requests.last().unwrap().0;
    assert_eq!(last, "DELETE /acme/prod/a?uploadId=up HTTP/1.1");
}

#[test]
fn an_upload_that_the_server_has_dropped_counts_as_aborted() {
    let server = ScriptedS3::start(|head, socket| {
        if head.contains("?uploads") {
            return reply(socket, 200, BEGUN);
        }
        reply(socket, 404, "<Error><Code>NoSuchUpload</Code></Error>");
    });
    let mut upload = BucketUpload::begin(&bucket_at(&server), &prefix().join("a"), 0).unwrap();
    upload.write(Bytes::from("x")).unwrap();
    let error = upload.complete().unwrap_err().to_string();
    assert!(error.contains("has dropped the upload"), "{error}");
    upload.abort().unwrap();
}

#[test]
fn a_deletion_takes_one_plain_request_and_names_the_way_without_it() {
    let denied = "<Error><Code>AccessDenied</Code></Error>";
    let server = ScriptedS3::start(move |_, socket| reply(socket, 403, denied));
    let error = bucket_at(&server).delete(&prefix().join("a")).unwrap_err();
    assert!(error.to_string().ends_with("-backup-keep all"), "{error}");
    assert_eq!(server.requests.lock()[0].0, "DELETE /acme/prod/a HTTP/1.1");
}

#[test]
fn a_cut_download_never_looks_like_the_end() {
    let server = ScriptedS3::start(|head, socket| {
        if !head.contains("range: ") {
            send(socket, 200, 10, "half");
        }
    });
    let mut download = BucketDownload::begin(&bucket_at(&server), &prefix().join("a")).unwrap();
    for _ in 0..2 {
        let error = download.read_to_end(&mut Vec::new()).unwrap_err();
        assert!(error.to_string().contains("was cut"), "{error}");
    }
    assert!(download.failure.is_some());
}

#[test]
fn a_download_that_stalls_fails_without_a_retry() {
    let server = ScriptedS3::start(|_, mut socket| {
        send(socket, 200, 10, "half");
        // Returns when the client gives up.
        drop(socket.read_exact(&mut [0]));
    });
    let bucket = client(&server, KEYS, watch(Duration::from_secs(2)));
    let mut download = BucketDownload::begin(&bucket, &prefix().join("a")).unwrap();
    let error = download.read_to_end(&mut Vec::new()).unwrap_err();
    assert!(error.to_string().contains("not responded"), "{error}");
}

#[test]
fn only_time_without_progress_is_limited() {
    const LIMIT: Duration = Duration::from_secs(2);
    const BYTES: usize = 30;
    let server = ScriptedS3::start(|head, mut socket| {
        if head.contains("list-type") {
            // Returns when the client gives up.
            drop(socket.read_exact(&mut [0]));
            return;
        }
        send(socket, 200, BYTES, "");
        for _ in 0..BYTES {
            thread::sleep(LIMIT / 20);
            socket.write_all(b"x").unwrap();
        }
    });
    let reports = Arc::new(AtomicUsize::new(0));
    let counted = reports.clone();
    let report = Arc::new(move || {
        counted.fetch_add(1, Ordering::Relaxed);
    });
    let limit = LIMIT;
    let bucket = client(&server, KEYS, ProgressWatch { limit, report });
    let mut download = BucketDownload::begin(&bucket, &prefix().join("a")).unwrap();
    assert_eq!(download.read_to_end(&mut Vec::new()).unwrap(), BYTES);
    assert!(reports.load(Ordering::Relaxed) > 2);

    let error = names(&bucket).unwrap_err().to_string();
    assert!(error.contains("has not responded for 2 s"), "{error}");
    assert_eq!(server.requests.lock().len(), 2, "a stall is not retried");
}
