//! A small web service for the pods of the real node. Variables say how it behaves:
//!
//! | variable | |
//! |---|---|
//! | `ERRORS` | the percentage of requests that fail |
//! | `DIES_AFTER` | the seconds after which it exits with an error |
//! | `WORK_MS` | the CPU time of a request |
//! | `NEEDS` | the name of a Service. Requests fail unless it accepts a connection |
//! | `PORT` | 8080 by default |
//!
//! It uses 16 MiB of memory, and each request for `/leak` adds 64 MiB.
//! With the argument `idle`, it only holds the namespaces of a pod.

use std::env::var;
use std::hint::black_box;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

const MEMORY: usize = 16 << 20;

#[derive(Default)]
struct Counters {
    good: u64,
    failed: u64,
    seconds: f64,
}

fn main() -> io::Result<()> {
    if std::env::args().any(|argument| argument == "idle") {
        loop {
            thread::park();
        }
    }
    let _memory = black_box(vec![1_u8; MEMORY]);
    if let Some(seconds) = number("DIES_AFTER") {
        thread::spawn(move || {
            thread::sleep(Duration::from_secs(seconds));
            println!(r#"level=error msg="cannot read the prices""#);
            std::process::exit(1);
        });
    }
    let listener = TcpListener::bind(format!("0.0.0.0:{}", number("PORT").unwrap_or(8080)))?;
    let mut counters = Counters::default();
    for connection in listener.incoming() {
        // A client that has gone needs no answer.
        let _ = connection.and_then(|connection| answer(connection, &mut counters));
    }
    Ok(())
}

fn number(name: &str) -> Option<u64> {
    var(name).ok()?.parse().ok()
}

fn answer(mut connection: TcpStream, counters: &mut Counters) -> io::Result<()> {
    let mut head = [0; 2048];
    connection.set_read_timeout(Some(Duration::from_secs(1)))?;
    let length = connection.read(&mut head)?;
    let (status, body) = match String::from_utf8_lossy(&head[..length]).split(' ').nth(1) {
        None => return Ok(()),
        Some("/healthz") => (200, String::new()),
        Some("/leak") => {
            black_box(vec![1_u8; 4 * MEMORY].leak());
            (200, String::new())
        }
        Some("/metrics") => (200, metrics(counters)),
        Some(_) => (if work(counters) { 200 } else { 500 }, String::new()),
    };
    let headers = format!("content-type: text/plain\r\ncontent-length: {}\r\nconnection: close", body.len());
    connection.write_all(format!("HTTP/1.1 {status} \r\n{headers}\r\n\r\n{body}").as_bytes())
}

/// Handles a request, and returns true if it has succeeded.
fn work(counters: &mut Counters) -> bool {
    let began = Instant::now();
    while began.elapsed() < Duration::from_millis(number("WORK_MS").unwrap_or(0)) {}
    let is_due =
        100 * counters.failed < number("ERRORS").unwrap_or(0) * (counters.good + counters.failed + 1);
    let is_good = !is_due && var("NEEDS").ok().is_none_or(|service| is_reachable(&service));
    if is_good {
        counters.good += 1;
    } else {
        counters.failed += 1;
        println!(r#"level=error msg="request failed""#);
    }
    counters.seconds += began.elapsed().as_secs_f64();
    is_good
}

fn is_reachable(service: &str) -> bool {
    let host = var(format!("{}_SERVICE_HOST", service.to_uppercase())).unwrap_or_else(|_| service.into());
    let mut addresses = (host, 8080).to_socket_addrs().into_iter().flatten();
    addresses.any(|address| TcpStream::connect_timeout(&address, Duration::from_millis(20)).is_ok())
}

fn metrics(Counters { good, failed, seconds }: &Counters) -> String {
    format!(
        "http_requests_total{{code=\"200\"}} {good}\nhttp_requests_total{{code=\"500\"}} {failed}\n\
         http_request_duration_seconds_count {}\nhttp_request_duration_seconds_sum {seconds}\n",
        good + failed
    )
}
