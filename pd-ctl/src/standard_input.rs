//! Commands on standard input, as in `echo "config show" | pd-ctl`.

use std::io::{self, IsTerminal};

/// Returns the words of each line that is not empty. A terminal is not read, because nobody expects to type
/// there.
///
/// As in tikv/pd's tool, quotes and backslashes are ordinary characters, so that a jq filter or an escaped
/// key arrives unchanged.
pub fn lines() -> io::Result<Vec<Vec<String>>> {
    if io::stdin().is_terminal() {
        return Ok(Vec::new());
    }
    let text = io::read_to_string(io::stdin())?;
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    Ok(lines.map(|line| line.split_whitespace().map(str::to_owned).collect()).collect())
}
