//! Stands between the CLI and a member's admin port, to stop a command at an exact step or to change what it is told.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use serde_json::{Value, json};

use crate::cluster::TIMEOUT;

#[derive(Clone, Copy)]
pub(crate) enum Fault {
    /// Withholds the responses for paths with this end.
    Hold(&'static str),
    /// Lists every keyspace as being created, as a member that has just started.
    JustStarted,
    /// Lists the tenant `blue` with this keyspace, as a member that has seen a rollback before the others.
    RolledBackTo(u64),
    /// Shows a freeze for this load of cluster `c2` that has expired by the next request.
    ExpiringFreeze(u64),
}

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    held: Receiver<TcpStream>,
}

impl Proxy {
    pub(crate) fn new(member: SocketAddr, fault: Fault) -> Self {
        let (listener, (hold, held)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let hold = hold.clone();
                thread::spawn(move || forward(client, member, fault, &hold));
            }
        });
        Self { address, held }
    }

    /// Waits until the member has carried out the held request. Its client waits as long as the connection is kept.
    pub(crate) fn held(&self) -> TcpStream {
        self.held.recv_timeout(TIMEOUT).unwrap()
    }
}

fn forward(mut client: TcpStream, member: SocketAddr, fault: Fault, hold: &Sender<TcpStream>) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(&client), String::new());
    while reader.read_line(&mut head)? > "\r\n".len() {}
    let path = head.split(' ').nth(1).unwrap_or_default();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let (mut upstream, mut response) = (TcpStream::connect(member)?, Vec::new());
    upstream.write_all(head.replacen("HTTP/1.1", "HTTP/1.0", 1).as_bytes())?;
    io::copy(&mut reader.take(length.unwrap_or(0)), &mut upstream)?;
    upstream.read_to_end(&mut response)?;
    match (fault, path) {
        (Fault::Hold(end), _) if path.ends_with(end) && response.starts_with(b"HTTP/1.0 200") => {
            return hold.send(client).map_err(io::Error::other);
        }
        (Fault::JustStarted, "/v1/layout" | "/v1/keyspaces") => edit(&mut response, |body| {
            for keyspace in body["keyspaces"].as_array_mut().unwrap() {
                keyspace["state"] = "Creating".into();
            }
        }),
        (Fault::RolledBackTo(id), "/v1/tenants") => edit(&mut response, |body| {
            let mut tenants = body["tenants"].as_array_mut().unwrap().iter_mut();
            tenants.find(|tenant| tenant["name"] == "blue").unwrap()["keyspaceId"] = id.into();
        }),
        (Fault::ExpiringFreeze(load), "/v1/keyspaces/blue/migration") => edit(&mut response, |body| {
            body["departure"] = json!({
                "keyspace": "blue", "uid": body["tenant"]["uid"], "to": format!("00000000000000c2-{load}"), "toName": "next",
                "operation": 99, "phase": "Frozen",
            });
        }),
        _ => {}
    }
    client.write_all(&response)
}

fn edit(response: &mut Vec<u8>, change: impl FnOnce(&mut Value)) {
    let text = std::str::from_utf8(response).unwrap();
    let mut body: Value = serde_json::from_str(text.split_once("\r\n\r\n").unwrap().1).unwrap();
    change(&mut body);
    *response = format!("HTTP/1.0 200 OK\r\n\r\n{body}").into();
}
