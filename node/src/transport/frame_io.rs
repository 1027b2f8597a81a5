//! Reads and writes frames on a socket.

use althing_shard::frame::{Frame, FrameError, HEADER_BYTES, Header};
use bytes::{BufMut, BytesMut};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Bytes that are read from a socket at once: small frames come in groups.
pub const READ_BUFFER_BYTES: usize = 64 << 10;

/// Why a peer connection ended.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The socket.
    #[error("connection: {0}")]
    Io(#[from] io::Error),
    /// The bytes.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The other side said something that does not belong here.
    #[error("unexpected frame: {0}")]
    Unexpected(&'static str),
    /// The other side said no.
    #[error("{0}")]
    Refused(String),
    /// Nothing came in time.
    #[error("no answer in time")]
    Timeout,
}

/// Reads one frame; says how many bytes it had.
///
/// # Errors
/// If the connection ends or the bytes are no frame.
pub async fn read_frame(socket: &mut (impl AsyncRead + Unpin)) -> Result<(Frame, usize), WireError> {
    let mut header = [0; HEADER_BYTES];
    socket.read_exact(&mut header).await?;
    read_body(socket, Header::decode(header)?).await
}

/// Bytes of a first frame: a peer gets no more memory before its hello.
const HELLO_BYTES_MAX: usize = 4 << 10;

/// Reads the first frame of a connection.
///
/// # Errors
/// As `read_frame`, and if it is far too long for a hello.
pub async fn read_hello(socket: &mut (impl AsyncRead + Unpin)) -> Result<Frame, WireError> {
    let mut header = [0; HEADER_BYTES];
    socket.read_exact(&mut header).await?;
    let header = Header::decode(header)?;
    if header.len > HELLO_BYTES_MAX {
        return Err(FrameError::TooLong(header.len).into());
    }
    read_body(socket, header).await.map(|(frame, _)| frame)
}

async fn read_body(socket: &mut (impl AsyncRead + Unpin), header: Header) -> Result<(Frame, usize), WireError> {
    // Not `read_exact`, whose buffer would have to be filled with zeros first.
    let mut body = BytesMut::with_capacity(header.len);
    while body.len() < header.len {
        let left = header.len - body.len();
        if socket.read_buf(&mut (&mut body).limit(left)).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
    Ok((header.decode_body(body.freeze())?, HEADER_BYTES + header.len))
}

/// Writes one frame.
///
/// # Errors
/// If the connection ends.
pub async fn write_frame(socket: &mut (impl AsyncWrite + Unpin), frame: &Frame) -> Result<usize, WireError> {
    let bytes = frame.encode();
    socket.write_all(&bytes).await?;
    // TLS may still have a part of it.
    socket.flush().await?;
    Ok(bytes.len())
}
