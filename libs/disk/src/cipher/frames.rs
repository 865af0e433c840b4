//! An encrypted file is a sequence of frames: [`MAGIC`], the length of a record (4 bytes, big-endian), and
//! the record. With a cipher that is off, all functions here pass the bytes on unchanged.

use std::borrow::Cow;
use std::fs;
use std::io::{self, Cursor, Read, Write};
use std::path::Path;

use super::{Cipher, HEAD_BYTES, TAG_BYTES};

/// Tells an encrypted file from a plain one, and finds the next frame after a damaged one.
const MAGIC: &[u8; 8] = b"\x89PDENC\x00\x01";
const PLAIN_BYTES_MAX: usize = 1 << 20;
const PLACE: &[u8] = b"file";

/// Each write makes at least one frame, so small writes need a buffer in front.
#[derive(Debug)]
pub struct FrameWriter<W> {
    cipher: Cipher,
    pub inner: W,
}

#[derive(Debug)]
pub struct FrameReader<R> {
    cipher: Cipher,
    inner: R,
    frame: Cursor<Vec<u8>>,
}

impl Cipher {
    /// What to append to a file for these bytes.
    #[must_use]
    pub fn frames<'a>(&self, plain: &'a [u8]) -> Cow<'a, [u8]> {
        if !self.is_on() {
            return plain.into();
        }
        let mut frames = Vec::new();
        for record in plain.chunks(PLAIN_BYTES_MAX).map(|part| self.encrypt(PLACE, part)) {
            [MAGIC, &(record.len() as u32).to_be_bytes()[..], &record]
                .into_iter()
                .for_each(|part| frames.extend_from_slice(part));
        }
        frames.into()
    }

    pub fn writer<W: Write>(&self, inner: W) -> FrameWriter<W> {
        FrameWriter { cipher: self.clone(), inner }
    }

    /// Fails at a damaged frame.
    pub fn reader<R: Read>(&self, inner: R) -> FrameReader<R> {
        FrameReader { cipher: self.clone(), inner, frame: Cursor::default() }
    }

    /// The content of a file without its damaged frames, which a power cut leaves in one that is not synced.
    #[must_use]
    pub fn intact(&self, file: Vec<u8>) -> Vec<u8> {
        if self.is_on() { self.intact_frames(&file) } else { file }
    }

    /// Replaces a file, whether it is encrypted or not, by what this cipher would write.
    ///
    /// # Errors
    /// The file cannot be read or replaced. It then stays as it was.
    pub fn rewrite_file(&self, path: &Path) -> io::Result<()> {
        let file = fs::read(path)?;
        // A power cut can leave zeros in place of the first frame. Any other plain file may hold the magic
        // bytes as data.
        let is_torn = file.first() == Some(&0) && file.windows(MAGIC.len()).any(|part| part == MAGIC);
        let is_encrypted = self.can_decrypt() && (file.starts_with(MAGIC) || is_torn);
        let plain = if is_encrypted { self.intact_frames(&file) } else { file };
        crate::replace(path, &self.frames(&plain))
            .inspect_err(|_| drop(fs::remove_file(path.with_added_extension("draft"))))
    }

    fn intact_frames(&self, mut file: &[u8]) -> Vec<u8> {
        let mut plain = Vec::with_capacity(file.len());
        while let Some(start) = file.windows(MAGIC.len()).position(|part| part == MAGIC) {
            let mut rest = &file[start..];
            file = match self.read_frame(&mut rest) {
                Ok(frame) => {
                    plain.extend(frame.unwrap_or_default());
                    rest
                }
                Err(_) => &file[start + 1..],
            };
        }
        plain
    }

    /// `None` at the end of the file.
    fn read_frame(&self, file: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
        let mut head = Vec::new();
        if file.by_ref().take(MAGIC.len() as u64 + 4).read_to_end(&mut head)? == 0 {
            return Ok(None);
        }
        let length =
            head.strip_prefix(MAGIC).and_then(|length| length.try_into().ok()).map(u32::from_be_bytes);
        let length = length
            .map(|length| length as usize)
            .filter(|length| *length <= HEAD_BYTES + PLAIN_BYTES_MAX + TAG_BYTES);
        let mut record = vec![
            0;
            length.ok_or_else(|| io::Error::new(
                io::ErrorKind::InvalidData,
                "an encrypted file is damaged"
            ))?
        ];
        file.read_exact(&mut record)?;
        self.decrypt(PLACE, &record).map(Some)
    }
}

impl<W: Write> Write for FrameWriter<W> {
    fn write(&mut self, plain: &[u8]) -> io::Result<usize> {
        if !self.cipher.is_on() {
            return self.inner.write(plain);
        }
        self.inner.write_all(&self.cipher.frames(plain)).map(|()| plain.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl<R: Read> Read for FrameReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if !self.cipher.is_on() {
            return self.inner.read(out);
        }
        if self.frame.position() == self.frame.get_ref().len() as u64 {
            self.frame = Cursor::new(self.cipher.read_frame(&mut self.inner)?.unwrap_or_default());
        }
        self.frame.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::cipher;
    use super::*;

    #[test]
    fn a_file_of_any_size_is_read_back() {
        for cipher in [Cipher::default(), cipher(&[1])] {
            for size in [0, 1, PLAIN_BYTES_MAX, 2 * PLAIN_BYTES_MAX + 5] {
                let (plain, mut writer, mut read) = (vec![7; size], cipher.writer(Vec::new()), Vec::new());
                writer.write_all(&plain).unwrap();
                assert_eq!(writer.inner == plain, size == 0 || !cipher.is_on());
                cipher.reader(&writer.inner[..]).read_to_end(&mut read).unwrap();
                assert!(read == plain && cipher.intact(writer.inner) == plain);
            }
        }
    }

    #[test]
    fn a_torn_frame_fails_a_reader_and_costs_a_log_only_its_own_lines() {
        let cipher = cipher(&[1]);
        let [first, torn, last] = [b"a\n", b"b\n", b"c\n"].map(|line| cipher.frames(line).into_owned());
        for length in 1..torn.len() - 4 {
            let file = [&first[..], &torn[..length], &last].concat();
            assert!(cipher.reader(&file[..]).read_to_end(&mut Vec::new()).is_err());
            assert_eq!(cipher.intact(file), b"a\nc\n");
        }
    }

    #[test]
    fn a_rewrite_can_be_repeated_and_undone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let text = [b"a key with ", &MAGIC[..]].concat();
        fs::write(&path, &text).unwrap();
        for cipher in [cipher(&[1]), cipher(&[1]), cipher(&[1, 2])] {
            cipher.rewrite_file(&path).unwrap();
            assert_eq!(cipher.intact(fs::read(&path).unwrap()), text);
        }
        for _ in 0..2 {
            cipher(&[2]).only_decrypting().rewrite_file(&path).unwrap();
            assert_eq!(fs::read(&path).unwrap(), text);
        }
    }
}
