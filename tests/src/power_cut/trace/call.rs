//! Parses the output of `strace -f -y -ttt -T -xx` into system calls.
//!
//! With `-xx`, all strings are hexadecimal. So all commas, brackets and quotes belong to the syntax.

use std::collections::HashMap;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use crate::power_cut::{Micros, hex};

/// End of a line whose call is still running while strace prints calls of other threads.
const UNFINISHED: &str = " <unfinished ...>";

#[derive(Debug, PartialEq, Eq)]
pub enum TraceLine {
    /// A call, if this line has its beginning, or its end as well.
    Call(SystemCall),
    /// A thread or the process has ended.
    End,
    /// A line that does not concern files.
    Other,
}

/// A system call, as far as it is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemCall {
    pub thread: u32,
    pub name: String,
    /// If the call has not returned yet, arguments may be missing.
    pub arguments: Vec<String>,
    /// When strace saw the call begin.
    pub began: Micros,
    /// When the call returned, and its result. `None` if it has not returned yet.
    pub returned: Option<(Micros, i64)>,
}

/// Joins the two lines of calls that were interrupted by calls of other threads.
#[derive(Debug, Default)]
pub struct Lines {
    /// Start time and first part of the text, by thread.
    unfinished: HashMap<u32, (Micros, String)>,
}

impl Lines {
    /// Parses the next line.
    pub fn read(&mut self, line: &str) -> Result<TraceLine> {
        self.parse(line)
            .with_context(|| format!("line of strace: {}", line.chars().take(300).collect::<String>()))
    }

    fn parse(&mut self, line: &str) -> Result<TraceLine> {
        let (thread, rest) = line.trim_start().split_once(' ').context("no thread")?;
        let thread = thread.parse().context("thread")?;
        let (time, rest) = rest.trim_start().split_once(' ').context("no time")?;
        let time = micros(time)?;
        if rest.starts_with("+++") {
            // The lines about the end of other threads come first.
            self.unfinished.remove(&thread);
            return Ok(TraceLine::End);
        }
        if rest.starts_with("---") {
            return Ok(TraceLine::Other);
        }
        if let Some(resumed) = rest.strip_prefix("<... ") {
            let (began, begun) = self.unfinished.remove(&thread).context("it was not begun")?;
            let (_, resumed) = resumed.split_once(" resumed>").context("no `resumed`")?;
            return complete(thread, began, &(begun + resumed), Some(time));
        }
        if let Some(begun) = rest.strip_suffix(UNFINISHED) {
            self.unfinished.insert(thread, (time, begun.to_string()));
            return Ok(TraceLine::Call(begin(thread, time, begun)?));
        }
        complete(thread, time, rest, None)
    }
}

fn begin(thread: u32, began: Micros, text: &str) -> Result<SystemCall> {
    let (name, arguments) = text.split_once('(').context("no call")?;
    Ok(SystemCall { thread, name: name.to_string(), arguments: split(arguments), began, returned: None })
}

/// Parses a call with its result. `resumed` is the time of its second line.
fn complete(thread: u32, began: Micros, text: &str, resumed: Option<Micros>) -> Result<TraceLine> {
    let (call, result) = text.rsplit_once(" = ").context("no result")?;
    let call = call.trim_end().strip_suffix(')').context("no `)`")?;
    let mut call = begin(thread, began, call)?;
    // The process ended during the call, so its effect is unknown. strace may then print an error that has no
    // name.
    if result.starts_with('?') || result.starts_with("-1 (errno ") {
        return Ok(if resumed.is_some() { TraceLine::Other } else { TraceLine::Call(call) });
    }
    let digits =
        result.find(|c: char| !(c.is_ascii_hexdigit() || c == '-' || c == 'x')).unwrap_or(result.len());
    let number = &result[..digits];
    let number = match number.strip_prefix("0x") {
        // The result is an address, which nobody needs.
        Some(_) => 0,
        None => number.parse().with_context(|| format!("result {result}"))?,
    };
    let (_, took) = result.rsplit_once(" <").context("no duration")?;
    let took = micros(took.strip_suffix('>').context("no end of the duration")?)?;
    call.returned = Some((resumed.unwrap_or(began + took), number));
    Ok(TraceLine::Call(call))
}

/// Converts seconds with six decimals to microseconds.
fn micros(text: &str) -> Result<Micros> {
    let (seconds, micros) = text.split_once('.').context("no time")?;
    ensure!(micros.len() == 6, "{text}: no microseconds");
    Ok(seconds.parse::<Micros>()? * 1_000_000 + micros.parse::<Micros>()?)
}

/// Splits arguments at commas that are not inside a list. It checks only commas instead of every character,
/// because records are long and tests are compiled without optimisation.
fn split(text: &str) -> Vec<String> {
    let (mut parts, mut start, mut end) = (Vec::new(), 0, 0);
    for piece in text.split(',') {
        end += piece.len();
        let part = text[start..end].trim();
        end += 1;
        if part.starts_with('[') && !part.ends_with(']') && end <= text.len() {
            continue;
        }
        if !part.is_empty() {
            parts.push(part.to_string());
        }
        start = end;
    }
    parts
}

/// A file descriptor as `-y` shows it.
#[derive(Debug, PartialEq, Eq)]
pub struct Descriptor {
    /// `None` is the working directory.
    pub number: Option<u32>,
    /// `None` if the descriptor never had a path, or its file was deleted.
    pub path: Option<PathBuf>,
}

/// Parses a file descriptor.
pub fn descriptor(argument: &str) -> Result<Descriptor> {
    let Some((number, rest)) = argument.split_once('<') else {
        // No file is open with this number.
        return Ok(Descriptor { number: argument.parse().ok(), path: None });
    };
    let (path, rest) = rest.split_once('>').with_context(|| format!("descriptor {argument}"))?;
    let number = if number == "AT_FDCWD" { None } else { Some(number.parse()?) };
    let path = text(path)?;
    let is_path = path.starts_with('/') && rest != "(deleted)";
    Ok(Descriptor { number, path: is_path.then(|| path.into()) })
}

/// Parses a string argument that is UTF-8.
pub fn string(argument: &str) -> Result<String> {
    text(
        argument
            .strip_prefix('"')
            .and_then(|it| it.strip_suffix('"'))
            .with_context(|| argument.to_string())?,
    )
}

fn text(hex: &str) -> Result<String> {
    let mut bytes = Vec::new();
    decode(hex, &mut bytes)?;
    String::from_utf8(bytes).context("a path that is no text")
}

/// Parses and joins all strings of an argument, which is one buffer or a list of buffers.
///
/// # Errors
///
/// If strace has shortened a string.
pub fn buffers(argument: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(argument.len() / 4);
    let mut rest = argument;
    while let Some((_, behind)) = rest.split_once('"') {
        let (hex, behind) = behind.split_once('"').context("no end of a string")?;
        ensure!(!behind.starts_with("..."), "strace has cut a string: its limit is too low");
        decode(hex, &mut bytes)?;
        rest = behind;
    }
    Ok(bytes)
}

/// Decodes text such as `\x61\x62`.
fn decode(text: &str, bytes: &mut Vec<u8>) -> Result<()> {
    let (codes, rest) = text.as_bytes().as_chunks::<4>();
    ensure!(rest.is_empty(), "hexadecimal: {text}");
    let begin = bytes.len();
    bytes.resize(begin + codes.len(), 0);
    for (byte, code) in bytes[begin..].iter_mut().zip(codes) {
        let [b'\\', b'x', high, low] = *code else { bail!("hexadecimal: {text}") };
        *byte = hex::byte(high, low);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_on_one_line() {
        let line = r#"7 1.500000 pwrite64(3<\x2f\x61>, "\x61\x62", 2, 4096) = 2 <0.000020>"#;
        let TraceLine::Call(call) = Lines::default().read(line).unwrap() else { panic!("no call") };
        assert_eq!((call.thread, call.name.as_str(), call.began), (7, "pwrite64", 1_500_000));
        assert_eq!(call.returned, Some((1_500_020, 2)));
        assert_eq!(
            descriptor(&call.arguments[0]).unwrap(),
            Descriptor { number: Some(3), path: Some("/a".into()) }
        );
        assert_eq!(buffers(&call.arguments[1]).unwrap(), b"ab");
        assert_eq!(call.arguments[2..], ["2", "4096"]);
    }

    #[test]
    fn a_call_that_others_interrupt_is_seen_twice() {
        let mut lines = Lines::default();
        let TraceLine::Call(begun) = lines.read(r"7 1.000000 fsync(3<\x2f\x61> <unfinished ...>").unwrap()
        else {
            panic!("no call")
        };
        assert_eq!((begun.arguments.len(), begun.returned), (1, None));
        assert_eq!(lines.read("8 1.000005 +++ exited with 0 +++").unwrap(), TraceLine::End);
        let TraceLine::Call(ended) = lines.read("7 1.000010 <... fsync resumed>)  = 0 <0.000009>").unwrap()
        else {
            panic!("no call")
        };
        assert_eq!((ended.began, ended.returned), (1_000_000, Some((1_000_010, 0))));
        assert_eq!(ended.arguments, begun.arguments);
    }

    #[test]
    fn a_call_within_which_the_process_ends_does_not_return() {
        let mut lines = Lines::default();
        let TraceLine::Call(call) = lines.read(r"7 1.000000 fsync(3<\x2f\x61>) = ?").unwrap() else {
            panic!("no call")
        };
        assert_eq!((call.name.as_str(), call.returned), ("fsync", None));
        lines.read(r"8 1.000000 fsync(3<\x2f\x61> <unfinished ...>").unwrap();
        assert_eq!(lines.read("8 1.000010 <... fsync resumed>) = ?").unwrap(), TraceLine::Other);
        let nameless = r"9 1.000000 fsync(3<\x2f\x61>) = -1 (errno 18446744073709551598) <0.003057>";
        assert!(matches!(lines.read(nameless).unwrap(), TraceLine::Call(SystemCall { returned: None, .. })));
    }

    #[test]
    fn errors_lists_and_addresses_are_read() {
        let mut lines = Lines::default();
        let mut read = |line: &str| match lines.read(line).unwrap() {
            TraceLine::Call(call) => call,
            other => panic!("{other:?}"),
        };
        let failed = read(r#"7 1.000000 unlink("\x61") = -1 ENOENT (No such file or directory) <0.000001>"#);
        assert_eq!(failed.returned.unwrap().1, -1);
        let list = read(
            r#"7 1.000000 writev(3<\x2f\x61>(deleted), [{iov_base="\x61", iov_len=1}, {iov_base="\x62", iov_len=1}], 2) = 2 <0.000001>"#,
        );
        assert_eq!(descriptor(&list.arguments[0]).unwrap().path, None);
        assert_eq!(buffers(&list.arguments[1]).unwrap(), b"ab");
        let mapped =
            read("7 1.000000 mmap(NULL, 10, PROT_READ, MAP_PRIVATE, -1, 0) = 0x7f5262d1f000 <0.000001>");
        assert_eq!(mapped.arguments.len(), 6);
        assert!(buffers(r#""\x61"..."#).is_err());
    }
}
