//! Requests that succeed although the server is busy, or the connection is cut.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime::clock;

use super::{BEGUN, ScriptedS3, bucket_at, names, page, prefix, reply, send};
use crate::bucket::{BucketDownload, BucketError, BucketUpload};

const OBJECT: &str = "0123456789abcdefghij";

/// Starts a server whose script also gets the number of earlier requests.
fn counting(script: impl Fn(usize, &str, &TcpStream) + Send + 'static) -> ScriptedS3 {
    let count = AtomicUsize::new(0);
    ScriptedS3::start(move |head, socket| {
        script(count.fetch_add(1, Ordering::Relaxed), head, socket);
    })
}

/// Sends the first two of the bytes that a request asks for. A range has the entity tag `tag`.
fn send_two_bytes(head: &str, mut socket: &TcpStream, tag: &str) {
    let Some((_, range)) = head.split_once("range: bytes=") else {
        return send(socket, 200, OBJECT.len(), &OBJECT[..2]);
    };
    let first: usize = range.split_once('-').unwrap().0.parse().unwrap();
    let response = format!(
        "HTTP/1.1 206 X\r\netag: \"{tag}\"\r\ncontent-length: {}\r\n\
         content-range: bytes {first}-19/20\r\n\r\n{}",
        OBJECT.len() - first,
        &OBJECT[first..first + 2]
    );
    socket.write_all(response.as_bytes()).unwrap();
}

fn download(server: &ScriptedS3) -> io::Result<String> {
    let mut download = BucketDownload::begin(&bucket_at(server), &prefix().join("a")).unwrap();
    let mut text = String::new();
    download.read_to_string(&mut text)?;
    Ok(text)
}

fn upload(server: &ScriptedS3) -> Result<(), BucketError> {
    let mut upload = BucketUpload::begin(&bucket_at(server), &prefix().join("a"), 0)?;
    upload.write(Bytes::from(OBJECT))?;
    upload.complete()
}

#[test]
fn each_pause_for_a_busy_server_is_twice_as_long() {
    const PAUSE: Duration = Duration::from_millis(20);
    let server = counting(|earlier, _, socket| match earlier {
        0 => {}
        1..=3 => reply(socket, 503, "<Error><Code>SlowDown</Code></Error>"),
        _ => reply(socket, 200, &page(&["prod/a"], "")),
    });
    let (bucket, started) = (bucket_at(&server).with_first_pause(PAUSE), clock::now());
    assert_eq!(names(&bucket).unwrap(), ["a"]);
    assert!(clock::since(started) >= PAUSE * (1 + 2 + 4 + 8));
}

#[test]
fn a_download_resumes_for_as_long_as_it_makes_progress() {
    let server = counting(|earlier, head, socket| {
        if earlier % 2 == 1 {
            return reply(socket, 503, "");
        }
        send_two_bytes(head, socket, "e");
    });
    assert_eq!(download(&server).unwrap(), OBJECT);
}

#[test]
fn a_download_never_continues_with_another_object_or_from_the_start() {
    let replaced = ScriptedS3::start(|head, socket| send_two_bytes(head, socket, "other"));
    let error = download(&replaced).unwrap_err().to_string();
    assert!(error.contains("was replaced"), "{error}");
    let without_ranges = ScriptedS3::start(|_, socket| send_two_bytes("", socket, "e"));
    let error = download(&without_ranges).unwrap_err().to_string();
    assert!(error.contains("was cut"), "{error}");
}

#[test]
fn an_upload_whose_completion_got_no_response_succeeds_if_the_object_is_whole() {
    for stored in [OBJECT, "short"] {
        let server = counting(move |earlier, _, socket| match earlier {
            0 | 1 => reply(socket, 200, BEGUN),
            2 => {}
            3 => reply(socket, 404, "<Error><Code>NoSuchUpload</Code></Error>"),
            _ => reply(socket, 200, stored),
        });
        assert_eq!(upload(&server).is_ok(), stored == OBJECT);
    }
}

#[test]
fn a_completion_is_repeated_after_a_transient_error_inside_a_success() {
    let server = counting(|earlier, _, socket| match earlier {
        0 | 1 => reply(socket, 200, BEGUN),
        2 => reply(socket, 200, "<Error><Code>InternalError</Code></Error>"),
        _ => reply(socket, 200, "<Result><ETag>e</ETag></Result>"),
    });
    upload(&server).unwrap();
}
