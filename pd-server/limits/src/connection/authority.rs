//! Repairs the `:authority` of HTTP/2 clients that send a whole URL in it, as etcd's client 3.4 does for
//! `Maintenance` calls. Go servers accept any text there, but the `h2` crate resets the stream before a
//! handler sees the request.
//!
//! The repair turns `http://host:2379/` into `httpx--host:2379-`, which is a valid authority that no handler
//! reads. Each new character has a Huffman code of the same length as the old one, so frame lengths and the
//! sizes in HPACK's dynamic table (RFC 7541) stay the same. Whatever is malformed passes unchanged, for `h2`
//! to reject.
//!
//! The preface passes only once it is whole, because hyper would take a part of it for a bad HTTP/1 request.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::protocol_detection::PREFACE;

const FRAME_HEADER_BYTES: usize = 9;
/// The largest frame that is held back until it is complete. The server accepts no larger ones.
const FRAME_BYTES_MAX: usize = 16 << 10;
/// The type of a `HEADERS` frame, and its flags that add bytes before the header block.
const HEADERS: u8 = 0x01;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
/// The index of `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;

/// How a string literal encodes the characters that the repair reads and writes.
struct Alphabet {
    colon: Code,
    x: Code,
    slash: Code,
    hyphen: Code,
    /// Returns the length in bits of the code that begins with these 16 bits, if a URL can contain its
    /// character.
    code_length: fn(u16) -> Option<usize>,
}

/// The bits of a character, and their number.
type Code = (u16, usize);

const PLAIN: Alphabet = Alphabet {
    colon: (0x3a, 8),
    x: (0x78, 8),
    slash: (0x2f, 8),
    hyphen: (0x2d, 8),
    code_length: |_| Some(8),
};

/// From appendix B of RFC 7541. The code is canonical, so the codes of each length form one range.
const HUFFMAN: Alphabet = Alphabet {
    colon: (0x5c, 7),
    x: (0x79, 7),
    slash: (0x18, 6),
    hyphen: (0x16, 6),
    code_length: |bits| match bits {
        0x0000..0x5000 => Some(5),
        0x5000..0xb800 => Some(6),
        0xb800..0xf800 => Some(7),
        0xf800..0xfe00 => Some(8),
        // These include the brackets around an IPv6 address.
        0xffc0..0xfff0 => Some(13),
        _ => None,
    },
};

/// A connection whose requests are repaired. If its first request needs no repair, all later bytes pass
/// uninspected.
pub struct AuthorityRepair<S> {
    stream: S,
    stage: Stage,
    /// Bytes that have arrived and are not passed on yet.
    received: BytesMut,
    /// Number of bytes that may pass before the next inspection. Some of them may not have arrived yet.
    cleared: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Preface,
    FirstRequest,
    /// The client sends its URL again whenever the dynamic table has evicted it.
    AllRequests,
    Done,
}

impl<S> AuthorityRepair<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, stage: Stage::Preface, received: BytesMut::new(), cleared: 0 }
    }

    /// Inspects the preface or the frame at the start of `received`. Returns how many bytes may pass, or
    /// `None` if more must arrive first.
    fn inspect(&mut self) -> Option<usize> {
        if self.stage == Stage::Preface {
            if self.received.starts_with(PREFACE) {
                self.stage = Stage::FirstRequest;
                return Some(PREFACE.len());
            }
            return if PREFACE.starts_with(&self.received) { None } else { Some(self.finish()) };
        }
        let &[a, b, c, kind, flags, ..] = self.received.first_chunk::<FRAME_HEADER_BYTES>()?;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        if length > FRAME_BYTES_MAX {
            return Some(self.finish());
        }
        let end = FRAME_HEADER_BYTES + length;
        if kind == HEADERS {
            let payload = self.received.get_mut(FRAME_HEADER_BYTES..end)?;
            if header_block(payload, flags).and_then(repair_block).is_some() {
                self.stage = Stage::AllRequests;
            } else if self.stage == Stage::FirstRequest {
                return Some(self.finish());
            }
        }
        Some(end)
    }

    /// Ends the inspection, and returns the number of bytes that are left to pass on.
    fn finish(&mut self) -> usize {
        self.stage = Stage::Done;
        self.received.len()
    }
}

/// The payload of a `HEADERS` frame without its padding and priority.
fn header_block(payload: &mut [u8], flags: u8) -> Option<&mut [u8]> {
    let (start, padding) = if flags & PADDED == 0 { (0, 0) } else { (1, usize::from(*payload.first()?)) };
    let start = if flags & PRIORITY == 0 { start } else { start + 5 };
    let end = payload.len().checked_sub(padding)?;
    payload.get_mut(start..end)
}

/// Repairs the literal value of `:authority`. Returns `None` if the block has no URL there.
fn repair_block(block: &mut [u8]) -> Option<()> {
    let mut at = 0;
    loop {
        let (prefix_bits, has_value) = match *block.get(at)? {
            // An indexed field.
            0x80..=0xff => (7, false),
            // A literal that enters the dynamic table.
            0x40..=0x7f => (6, true),
            // A new size of that table.
            0x20..=0x3f => (5, false),
            // A literal that does not enter it.
            0x00..=0x1f => (4, true),
        };
        let index = read_integer(block, &mut at, prefix_bits)?;
        if !has_value {
            continue;
        }
        // Pseudo-headers come first, and their names have an index.
        if index == 0 {
            return None;
        }
        let alphabet = if *block.get(at)? < 0x80 { &PLAIN } else { &HUFFMAN };
        let length = read_integer(block, &mut at, 7)?;
        if index == AUTHORITY {
            return repair_url(block.get_mut(at..at + length)?, alphabet);
        }
        at += length;
    }
}

/// Reads an integer of HPACK and moves `at` past it. Three bytes are enough for any length within a frame.
fn read_integer(block: &[u8], at: &mut usize, prefix_bits: u32) -> Option<usize> {
    let mut next = || block.get(*at).map(|byte| usize::from(*byte)).inspect(|_| *at += 1);
    let prefix_max = (1_usize << prefix_bits) - 1;
    let mut value = next()? & prefix_max;
    if value < prefix_max {
        return Some(value);
    }
    for shift in [0_u32, 7] {
        let byte = next()?;
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Replaces the colon of `://` and all slashes after it. Returns `None` if the text has no `://`.
fn repair_url(text: &mut [u8], alphabet: &Alphabet) -> Option<()> {
    let (mut at, mut codes) = (0, Vec::new());
    while let Some(length) = (alphabet.code_length)(bits_at(text, at))
        && at + length <= text.len() * 8
    {
        codes.push((at, (bits_at(text, at) >> (16 - length), length)));
        at += length;
    }
    let separator = [alphabet.colon, alphabet.slash, alphabet.slash];
    let colon = codes.windows(3).position(|three| three.iter().map(|(_, code)| *code).eq(separator))?;
    write_code(text, codes[colon].0, alphabet.x);
    for (at, _) in codes[colon..].iter().filter(|(_, code)| *code == alphabet.slash) {
        write_code(text, *at, alphabet.hyphen);
    }
    Some(())
}

/// The 16 bits from the bit `at` on. Past the end of the text they are ones, like the padding of a Huffman
/// string.
fn bits_at(text: &[u8], at: usize) -> u16 {
    let byte = |offset: usize| text.get(at / 8 + offset).copied().unwrap_or(0xff);
    let [high, low, ..] = (u32::from_be_bytes([byte(0), byte(1), byte(2), 0]) << (at % 8)).to_be_bytes();
    u16::from_be_bytes([high, low])
}

/// Overwrites the code of the same length that begins at the bit `at`.
fn write_code(text: &mut [u8], at: usize, (bits, length): Code) {
    for offset in 0..length {
        let (byte, mask) = (&mut text[(at + offset) / 8], 0x80_u8 >> ((at + offset) % 8));
        let is_set = (bits >> (length - 1 - offset)) & 1 == 1;
        *byte = if is_set { *byte | mask } else { *byte & !mask };
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AuthorityRepair<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.stage == Stage::Done && this.cleared == 0 {
            return Pin::new(&mut this.stream).poll_read(cx, buf);
        }
        loop {
            if this.cleared == 0 {
                this.cleared = this.inspect().unwrap_or(0);
            }
            let available = this.cleared.min(this.received.len());
            if available > 0 {
                let passed = available.min(buf.remaining());
                buf.put_slice(&this.received[..passed]);
                this.received.advance(passed);
                this.cleared -= passed;
                if this.received.is_empty() {
                    // Frees the buffer, which most connections never need again.
                    this.received = BytesMut::new();
                }
                return Poll::Ready(Ok(()));
            }
            // The caller's buffer serves as scratch space.
            let before = buf.filled().len();
            ready!(Pin::new(&mut this.stream).poll_read(cx, buf))?;
            if buf.filled().len() == before {
                return Poll::Ready(Ok(()));
            }
            this.received.extend_from_slice(&buf.filled()[before..]);
            buf.set_filled(before);
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AuthorityRepair<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures::FutureExt;
    use hyper::body::Incoming;
    use hyper::server::conn::http2;
    use hyper::service::service_fn;
    use hyper::{Request, Response};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use proptest::prelude::{any, proptest};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::sync::mpsc;

    use super::*;

    /// How the header block of `etcdctl endpoint status` 3.4.23 begins, up to the value of `:authority`.
    const STATUS: &str = "8386459760a924882d9dcb6571afa066a925a87510ac6e48d36a3f41";
    /// `http://127.0.0.1:33350`
    const URL: &str = "909d29aee30c044eae05c0b86e32cb2d83";
    /// `127.0.0.1:33350`
    const ADDRESS: &str = "8b089d5c0b8170dc65965b07";

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
    }

    /// A request without a body.
    fn request(stream: u8, block: &str) -> Vec<u8> {
        frame(HEADERS, 0x05, stream, &hex::decode(block).unwrap())
    }

    /// The preface and empty settings, followed by `frames`.
    fn connection(frames: &[Vec<u8>]) -> Vec<u8> {
        [PREFACE.to_vec(), frame(4, 0, 0, &[]), frames.concat()].concat()
    }

    /// Returns what a server reads that asks for `size` bytes at a time.
    fn repaired(sent: &[u8], size: usize) -> Vec<u8> {
        let (mut stream, mut part, mut all) = (AuthorityRepair::new(sent), vec![0; size], Vec::new());
        loop {
            match stream.read(&mut part).now_or_never().unwrap().unwrap() {
                0 => return all,
                read => all.extend_from_slice(&part[..read]),
            }
        }
    }

    #[tokio::test]
    async fn h2_accepts_each_url_that_a_client_sends_as_its_authority() {
        let long = format!("https://{}:2379", "a".repeat(120));
        let cases = [
            (format!("{STATUS}{URL}"), "httpx--127.0.0.1:33350".to_owned()),
            // The authority comes from the dynamic table.
            ("838684be".to_owned(), "httpx--127.0.0.1:33350".to_owned()),
            (format!("{STATUS}919d29aee30c50720e89ce84dc65965b031f"), "httpx--localhost:33350-".to_owned()),
            (format!("{STATUS}909d29ad171863ff772e07ff9704cbafb1"), "httpsx--[::1]:2379-".to_owned()),
            // A plain literal that is not indexed, with a length of two bytes.
            (format!("838684017f06{}", hex::encode(&long)), long.replace("://", "x--")),
        ];
        // All bytes arrive one at a time.
        let (client, server) = duplex(1);
        let (seen, mut authorities) = mpsc::unbounded_channel();
        let service = service_fn(move |request: Request<Incoming>| {
            seen.send(request.uri().authority().unwrap().to_string()).unwrap();
            ready(Ok::<_, !>(Response::new(String::new())))
        });
        let server = TokioIo::new(AuthorityRepair::new(server));
        tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(server, service));
        let (mut responses, mut requests) = tokio::io::split(client);
        tokio::spawn(async move { tokio::io::copy(&mut responses, &mut tokio::io::sink()).await });
        requests.write_all(&connection(&[])).await.unwrap();
        for ((block, expected), stream) in cases.into_iter().zip((1_u8..).step_by(2)) {
            requests.write_all(&request(stream, &block)).await.unwrap();
            let found = tokio::time::timeout(std::time::Duration::from_secs(60), authorities.recv()).await;
            assert_eq!(found.unwrap(), Some(expected));
        }
    }

    #[test]
    fn padding_priority_and_a_new_table_size_are_skipped() {
        let sent = |authority: &[u8]| {
            let before = [2, 0, 0, 0, 0, 16, 0x3f, 0xe1, 0x1f, 0x83, 0x41, 8];
            connection(&[frame(HEADERS, PADDED | PRIORITY, 1, &[&before[..], authority, &[0, 0]].concat())])
        };
        assert_eq!(repaired(&sent(b"http://a"), 100), sent(b"httpx--a"));
    }

    #[test]
    fn everything_else_passes_unchanged() {
        let (valid, url) = (format!("{STATUS}{ADDRESS}"), format!("{STATUS}{URL}"));
        for sent in [
            b"POST http://a/ HTTP/1.1\r\n\r\n".to_vec(),
            // Nothing is inspected after a valid first request.
            connection(&[request(1, &valid), request(3, &url)]),
            connection(&[frame(0, 0, 1, &hex::decode(&url).unwrap())]),
            connection(&[request(1, &url[..url.len() - 2])]),
            connection(&[request(1, "41ffffffffffffff")]),
            connection(&[frame(HEADERS, PADDED, 1, &[200, 0x41])]),
            // The server need not wait for the rest of a frame that is too large.
            connection(&[vec![0xff, 0xff, 0xff, HEADERS, 0, 0, 0, 0, 1]]),
        ] {
            for size in [1, 7, 4_096] {
                assert_eq!(repaired(&sent, size), sent);
            }
        }
    }

    proptest! {
        #[test]
        fn any_authority_keeps_its_length(tail in any::<[u8; 24]>(), flags in any::<u8>()) {
            let block = [&[0x41, 0x80 | 30, 0x9d, 0x29, 0xae, 0xe3, 0x0c, 0x04][..], &tail[..]].concat();
            let sent = connection(&[frame(HEADERS, flags, 1, &block), frame(HEADERS, flags, 3, &tail)]);
            assert_eq!(repaired(&sent, 16).len(), sent.len());
        }
    }
}
