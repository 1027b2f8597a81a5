//! Frames of HTTP/2, for clients that behave as no library does.

/// Kinds of frames, with their flags.
pub(crate) const DATA: [u8; 2] = [0, 0];
pub(crate) const LAST_DATA: [u8; 2] = [0, 1];
pub(crate) const HEADERS: [u8; 2] = [1, 4];
const SETTINGS: [u8; 2] = [4, 0];
const WINDOW_UPDATE: [u8; 2] = [8, 0];
const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
pub(crate) const DEFAULT_WINDOW: usize = 65_535;

fn number(number: usize) -> [u8; 4] {
    u32::try_from(number).unwrap().to_be_bytes()
}

pub(crate) fn frame(kind: [u8; 2], stream: usize, body: &[u8]) -> Vec<u8> {
    [&number(body.len())[1..], &kind, &number(stream), body].concat()
}

/// The first bytes of a client whose streams have this window. That of the connection holds nothing back.
pub(crate) fn preface(window: usize) -> Vec<u8> {
    [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(SETTINGS, 0, &[&INITIAL_WINDOW_SIZE[..], &number(window)].concat()),
        frame(WINDOW_UPDATE, 0, &number(1 << 30)),
    ]
    .concat()
}

pub(crate) fn headers(method: &str, host: &str, path: &str) -> Vec<u8> {
    let text = |text: &str| [&number(text.len())[3..], text.as_bytes()].concat();
    let fields = [
        (":method", method),
        (":scheme", "http"),
        (":path", path),
        (":authority", host),
        ("content-type", "application/grpc"),
    ];
    fields
        .map(|(name, value)| [vec![0], text(name), text(value)].concat())
        .concat()
}

/// What precedes a message of gRPC.
pub(crate) fn message_prefix(length: usize) -> Vec<u8> {
    [&[0][..], &number(length)].concat()
}
