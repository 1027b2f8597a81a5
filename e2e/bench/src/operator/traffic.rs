//! Counts the bytes between the operator and kube-apiserver, in both directions and with those of TLS.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

pub(super) struct CountingProxy {
    pub(super) url: String,
    bytes: Arc<AtomicU64>,
}

impl CountingProxy {
    /// Passes connections on to the server at this URL, while the runtime runs.
    pub(super) async fn start(server: &str) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let proxy = Self {
            url: format!("https://{}", listener.local_addr()?),
            bytes: Arc::default(),
        };
        let (server, bytes) = (
            server.trim_start_matches("https://").to_owned(),
            Arc::clone(&proxy.bytes),
        );
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await
                && let Ok(far) = TcpStream::connect(&server).await
            {
                drop((near.set_nodelay(true), far.set_nodelay(true)));
                let (near, far) = (near.into_split(), far.into_split());
                tokio::spawn(copy(near.0, far.1, Arc::clone(&bytes)));
                tokio::spawn(copy(far.0, near.1, Arc::clone(&bytes)));
            }
        });
        Ok(proxy)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

async fn copy(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, bytes: Arc<AtomicU64>) -> io::Result<()> {
    let mut buffer = vec![0; 16 << 10];
    while let count @ 1.. = from.read(&mut buffer).await? {
        bytes.fetch_add(count as u64, Ordering::Relaxed);
        to.write_all(&buffer[..count]).await?;
    }
    Ok(())
}
