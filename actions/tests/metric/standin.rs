//! An HTTP server that returns the responses of a test and records all requests.

use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// A function that returns status and body for the first line of a request.
/// With the status 0, the server closes the connection without a response.
pub type Answer = Arc<dyn Fn(&str) -> (u16, String) + Send + Sync>;

pub struct StandIn {
    pub url: String,
    asked: Arc<Mutex<Vec<String>>>,
}

impl StandIn {
    pub async fn start(answer: impl Fn(&str) -> (u16, String) + Send + Sync + 'static) -> StandIn {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/base", listener.local_addr().unwrap());
        let (asked, answer): (_, Answer) = (Arc::default(), Arc::new(answer));
        let stand_in = StandIn { url, asked: Arc::clone(&asked) };
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let (asked, answer): (Arc<Mutex<Vec<String>>>, Answer) = (Arc::clone(&asked), answer.clone());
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
                    let (status, body) = answer(head.lines().next().unwrap());
                    asked.lock().unwrap().push(head);
                    if status == 0 {
                        return;
                    }
                    let length = body.len();
                    let head = format!(
                        "HTTP/1.1 {status} x\r\ncontent-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n"
                    );
                    // Ignore errors, because the client may close the connection early.
                    let _ = socket.write_all(head.as_bytes()).await;
                    let _ = socket.write_all(body.as_bytes()).await;
                });
            }
        });
        stand_in
    }

    pub fn asked(&self) -> Vec<String> {
        self.asked.lock().unwrap().clone()
    }
}
