//! rustfmt keeps code within its width, but leaves comments alone.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::root;

#[test]
fn comments_are_no_wider_than_the_code() -> Result<()> {
    let settings: toml::Table = std::fs::read_to_string(root().join("rustfmt.toml"))?.parse()?;
    let width = settings["max_width"].as_integer().context("rustfmt.toml has no max_width")?;
    let mut wide = Vec::new();
    let files = find_wide_comments(root(), width.try_into()?, &mut wide)?;
    ensure!(files > 0 && wide.is_empty(), "wrap these comments at {width} columns:\n{}", wide.join("\n"));
    Ok(())
}

/// Returns how many files it has read. Tables and code blocks cannot be wrapped, so they may be wider.
fn find_wide_comments(directory: &Path, width: usize, wide: &mut Vec<String>) -> Result<usize> {
    let mut files = 0;
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() && !["target", ".git", "node_modules"].iter().any(|name| path.ends_with(name)) {
            files += find_wide_comments(&path, width, wide)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files += 1;
            let mut is_code = false;
            for (number, line) in std::fs::read_to_string(&path)?.lines().enumerate() {
                let Some(comment) = line.trim_start().strip_prefix("//") else { continue };
                let text = comment.trim_start_matches(['/', '!', ' ']);
                is_code ^= text.starts_with("```");
                if !is_code && !text.starts_with('|') && line.chars().count() > width {
                    wide.push(format!("{}:{}", path.display(), number + 1));
                }
            }
        }
    }
    Ok(files)
}
