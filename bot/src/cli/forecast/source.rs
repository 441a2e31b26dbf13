//! Reads a file as text, several times and without keeping it in memory.

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};

/// About this many bytes are decoded at once.
const CHUNK_BYTES: u64 = 64 * 1024;

pub struct TextSource {
    content: Content,
    progress: ProgressBar,
}

enum Content {
    Utf8File(PathBuf),
    Text(String),
}

impl TextSource {
    /// Shows progress for a caller that reads the file `passes` times.
    pub fn open(path: &Path, passes: u64) -> io::Result<TextSource> {
        let metadata = std::fs::metadata(path)?;
        // A pipe can be read only once, and the bytes of UTF-16 do not show where a character ends.
        if !metadata.is_file() || is_utf16(path)? {
            return Ok(TextSource::of(text::file::read(path)?));
        }
        let progress = ProgressBar::new(metadata.len() * passes).with_finish(ProgressFinish::AndClear);
        if let Ok(style) = ProgressStyle::with_template("{wide_bar} reading, {eta} left") {
            progress.set_style(style);
        }
        Ok(TextSource { content: Content::Utf8File(path.into()), progress })
    }

    pub fn of(text: String) -> TextSource {
        TextSource { content: Content::Text(text), progress: ProgressBar::hidden() }
    }

    /// Returns the text from its beginning. Every line ends with `\n`, also the last.
    pub fn read(&self) -> io::Result<impl Read + '_> {
        let bytes: Box<dyn BufRead> = match &self.content {
            Content::Utf8File(path) => Box::new(BufReader::new(self.progress.wrap_read(File::open(path)?))),
            Content::Text(text) => Box::new(text.as_bytes()),
        };
        Ok(Decoder { bytes, decoded: Cursor::default(), lines: 0 })
    }
}

fn is_utf16(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    File::open(path)?.take(2).read_to_end(&mut start)?;
    Ok(matches!(start[..], [0xff, 0xfe] | [0xfe, 0xff]))
}

struct Decoder<'a> {
    bytes: Box<dyn BufRead + 'a>,
    decoded: Cursor<String>,
    /// The number of lines that are decoded.
    lines: usize,
}

impl Read for Decoder<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoded.fill_buf()?.is_empty() {
            let mut chunk = Vec::new();
            self.bytes.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk)?;
            // Split neither a character, which has up to three more bytes, nor the end of a line.
            for _ in 0..3 {
                let is_rest = |next: &u8| next & 0xc0 == 0x80 || *next == b'\n' && chunk.ends_with(b"\r");
                let Some(next) = self.bytes.fill_buf()?.first().copied().filter(is_rest) else { break };
                chunk.push(next);
                self.bytes.consume(1);
            }
            // Empty lines in front of the chunk give the error the right line number.
            let numbered = |_| text::file::decode(&[vec![b'\n'; self.lines], chunk.clone()].concat());
            let mut text = text::file::decode(&chunk).or_else(numbered)?;
            if self.bytes.fill_buf()?.is_empty() && !text.is_empty() && !text.ends_with('\n') {
                text.push('\n');
            }
            self.lines += text.matches('\n').count();
            self.decoded = Cursor::new(text);
        }
        self.decoded.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_twice(bytes: &[u8]) -> io::Result<String> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, bytes)?;
        let source = TextSource::open(file.path(), 2)?;
        let first = io::read_to_string(source.read()?)?;
        assert_eq!(io::read_to_string(source.read()?)?, first);
        Ok(first)
    }

    #[test]
    fn a_long_file_is_decoded_like_a_short_one() {
        let text = format!("\u{feff}{}end", "zwölf,€\r\n".repeat(20_000));
        let expected = format!("{}end\n", "zwölf,€\n".repeat(20_000));
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(read_twice(text.as_bytes()).unwrap() == expected && read_twice(&utf16).unwrap() == expected);
        let error = read_twice(&[text.as_bytes(), b"\xe4"].concat()).unwrap_err();
        assert!(error.to_string().starts_with("line 20001 is not UTF-8"), "{error}");
    }
}
