//! External programs that some tests need. If one is missing, its tests are skipped with a message that says
//! what to install. With `CI=true`, they fail instead.

use std::process::{Command, Stdio};

use anyhow::{Result, bail};

/// Checks whether a program is installed, by running `question`, for example `promtool --version`. If it
/// returns false, it has printed that the test is skipped, and the caller should return.
///
/// # Errors
///
/// If the program is missing and `CI=true`.
pub fn has(question: &[&str], package: &str) -> Result<bool> {
    check(question, &format!("install the Debian package {package}"))
}

/// Like [`has`], for Node.js and Go, whose Debian packages are too old.
///
/// # Errors
///
/// If the program is missing and `CI=true`.
pub fn has_language(question: &[&str]) -> Result<bool> {
    check(question, "`make setup` says which version to install")
}

fn check(question: &[&str], advice: &str) -> Result<bool> {
    if responds(question) {
        return Ok(true);
    }
    eprintln!("skipped: {}", reason_to_skip(question, advice, is_ci())?);
    Ok(false)
}

/// Whether `CI=true`.
pub fn is_ci() -> bool {
    std::env::var("CI").as_deref() == Ok("true")
}

fn responds(question: &[&str]) -> bool {
    let Some((program, arguments)) = question.split_first() else { return false };
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

fn reason_to_skip(question: &[&str], advice: &str, is_ci: bool) -> Result<String> {
    // For `--version`, the name of the program is enough. Otherwise the message quotes the whole command,
    // because only that part of the program may be missing.
    let name = match question {
        [program, "--version"] => (*program).to_string(),
        words => format!("`{}`", words.join(" ")),
    };
    let line = format!("{name} is missing: {advice}");
    if is_ci {
        bail!("{line}");
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::{reason_to_skip, responds};

    #[test]
    fn a_missing_program_skips_a_test_and_fails_ci() {
        let question = ["no-such-program", "--version"];
        assert!(!responds(&question));
        assert!(!responds(&["sh", "-c", "exit 1"]));
        assert!(responds(&["sh", "-c", "exit 0"]));
        let refused = reason_to_skip(&question, "install it", true).unwrap_err().to_string();
        assert_eq!(reason_to_skip(&question, "install it", false).unwrap(), refused);
        assert_eq!(refused, "no-such-program is missing: install it");
    }
}
