//! A stand-in for S3 on loopback, whose answers a test writes.

#![expect(clippy::unwrap_used, reason = "a failure ends the test")]

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

/// The response that begins an upload.
pub const BEGUN: &str = "<Result><UploadId>up</UploadId></Result>";

/// A server that passes the head of each request to a script, and then closes the connection.
pub struct ScriptedS3 {
    pub endpoint: String,
    /// The first line and the body's length of each request.
    pub requests: Arc<Mutex<Vec<(String, u64)>>>,
}

impl ScriptedS3 {
    pub fn start(script: impl Fn(&str, &TcpStream) + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Self {
            endpoint: format!("http://{}", listener.local_addr().unwrap()),
            requests: Arc::default(),
        };
        let requests = server.requests.clone();
        thread::spawn(move || {
            for socket in listener.incoming().map(Result::unwrap) {
                let (mut input, mut head) = (BufReader::new(&socket), String::new());
                while input.read_line(&mut head).unwrap() > 2 {}
                let mut lines = head.lines();
                let first = lines.next().unwrap_or_default().to_owned();
                let length = lines.find_map(|line| line.strip_prefix("content-length: "));
                let mut body = input.take(length.map_or(0, |it| it.parse().unwrap()));
                let bytes = io::copy(&mut body, &mut io::sink()).unwrap();
                requests.lock().push((first, bytes));
                script(&head, &socket);
            }
        });
        server
    }
}

/// Sends a response that announces `length` bytes.
pub fn send(mut socket: &TcpStream, status: u16, length: usize, body: &str) {
    let head = format!("HTTP/1.1 {status} X\r\netag: \"e\"\r\ncontent-length: {length}\r\n\r\n");
    socket.write_all((head + body).as_bytes()).unwrap();
}

pub fn reply(socket: &TcpStream, status: u16, body: &str) {
    send(socket, status, body.len(), body);
}
