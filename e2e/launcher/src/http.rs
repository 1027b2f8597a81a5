//! A minimal HTTP client for the members' admin API and for Prometheus: one request per connection.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Time limit of a call. A membership change may wait this long for a quorum.
pub const CALL_LIMIT: Duration = Duration::from_secs(10);
/// Most bytes of an answer. A status has some kilobytes, a layout some hundred bytes for each of at most 16384 shards.
const ANSWER_LIMIT: u64 = 16 << 20;

/// Sends a request and returns the body of a successful answer.
///
/// # Errors
/// There is no connection, or the member refuses; the text has the status and body of the refusal.
pub fn call(method: &str, addr: SocketAddr, path: &str, body: &str) -> Result<String, String> {
    let exchange = || {
        let mut socket = TcpStream::connect_timeout(&addr, CALL_LIMIT)?;
        socket.set_read_timeout(Some(CALL_LIMIT))?;
        // To version 1.1, the answer could come in chunks.
        write!(
            socket,
            "{method} {path} HTTP/1.0\r\nHost: {addr}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )?;
        let mut answer = String::new();
        socket.take(ANSWER_LIMIT).read_to_string(&mut answer)?;
        Ok(answer)
    };
    let answer = exchange().map_err(|error: std::io::Error| format!("{addr}{path}: {error}"))?;
    parse(&answer).map_err(|refusal| format!("{addr}{path}: {refusal}"))
}

fn parse(answer: &str) -> Result<String, String> {
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("the answer has no body")?;
    let code = head.split(' ').nth(1).unwrap_or_default();
    if code.starts_with('2') {
        Ok(body.to_owned())
    } else {
        Err(format!("{code} {body}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_good_answer_gives_its_body_and_a_refusal_its_words() {
        assert_eq!(parse("HTTP/1.1 200 OK\r\nA: b\r\n\r\n{}"), Ok("{}".to_owned()));
        assert_eq!(
            parse("HTTP/1.1 409 Conflict\r\n\r\nnot caught up"),
            Err("409 not caught up".to_owned())
        );
    }
}
