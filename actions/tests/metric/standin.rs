//! An HTTP server that returns the responses of a test and records all requests.

use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

pub struct Reply {
    /// With the status 0, the server closes the connection without a response.
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Reply {
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Reply {
        Reply { status, headers: String::new(), body: body.into() }
    }

    pub fn with_header(self, name: &str, value: &str) -> Reply {
        Reply { headers: format!("{}{name}: {value}\r\n", self.headers), ..self }
    }
}

pub struct StandIn {
    pub url: String,
    pub port: u16,
    asked: Arc<Mutex<Vec<String>>>,
}

impl StandIn {
    /// `answer` returns the status and a JSON body for the first line of a request.
    pub async fn start(answer: impl Fn(&str) -> (u16, String) + Send + Sync + 'static) -> StandIn {
        StandIn::with_replies(move |head| {
            let (status, body) = answer(head.lines().next().unwrap());
            Reply::new(status, body).with_header("content-type", "application/json")
        })
        .await
    }

    /// `answer` gets the first line and the headers of a request.
    pub async fn with_replies(answer: impl Fn(&str) -> Reply + Send + Sync + 'static) -> StandIn {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (asked, answer) = (Arc::new(Mutex::new(Vec::<String>::new())), Arc::new(answer));
        let stand_in =
            StandIn { url: format!("http://127.0.0.1:{port}/base"), port, asked: Arc::clone(&asked) };
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let (asked, answer) = (Arc::clone(&asked), Arc::clone(&answer));
                tokio::spawn(async move {
                    let mut head = Vec::new();
                    while !head.ends_with(b"\r\n\r\n") {
                        let Ok(byte) = socket.read_u8().await else { return };
                        head.push(byte);
                    }
                    let head = String::from_utf8(head).unwrap();
                    // Read the body. Closing a socket with unread data would reset the connection.
                    let lower = head.to_lowercase();
                    let length = lower.lines().find_map(|line| line.strip_prefix("content-length: "));
                    let mut sent = vec![0; length.map_or(0, |length| length.parse::<usize>().unwrap())];
                    let _ = socket.read_exact(&mut sent).await;
                    let Reply { status, headers, body } = answer(&head);
                    asked.lock().unwrap().push(head);
                    if status == 0 {
                        return;
                    }
                    let length = body.len();
                    let head = format!(
                        "HTTP/1.1 {status} x\r\n{headers}content-length: {length}\r\nconnection: close\r\n\r\n"
                    );
                    // Ignore errors, because the client may close the connection early.
                    let _ = socket.write_all(head.as_bytes()).await;
                    let _ = socket.write_all(&body).await;
                });
            }
        });
        stand_in
    }

    pub fn asked(&self) -> Vec<String> {
        self.asked.lock().unwrap().clone()
    }
}
