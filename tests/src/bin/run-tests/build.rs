//! The test programs that cargo has built, and the tests in them.

use std::collections::BTreeSet;
use std::io::BufRead;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// What cargo's messages say about a successful build.
#[derive(Debug, Default)]
pub struct Build {
    programs: Vec<Program>,
}

/// A test program.
#[derive(Clone, Debug, Default)]
pub struct Program {
    /// The package, followed by the target unless that is the library: `store`, `tests/replays`.
    name: String,
    executable: PathBuf,
    package_directory: PathBuf,
}

#[derive(Clone, Debug, Default)]
pub struct Test {
    /// The name of the program and the path within it: `tests/replays::grpc::every_difference_has_a_reason`.
    pub name: String,
    pub is_ignored: bool,
    pub program: Program,
}

impl Build {
    /// Reads the output of `cargo build --message-format=json`.
    pub fn read(messages: impl BufRead) -> Result<Build> {
        let (mut build, mut has_succeeded) = (Build::default(), false);
        for line in messages.lines() {
            let message: Value = serde_json::from_str(&line?).context("reading cargo's messages")?;
            match message["reason"].as_str() {
                Some("compiler-artifact") if message["profile"]["test"] == true => {
                    build.programs.push(Program::of(&message).with_context(|| format!("reading {message}"))?);
                }
                Some("build-finished") => has_succeeded = message["success"] == true,
                _ => {}
            }
        }
        ensure!(has_succeeded, "the build has failed");
        Ok(build)
    }

    /// Asks each program for its tests.
    pub fn tests(&self) -> Result<Vec<Test>> {
        let mut tests = Vec::new();
        for program in &self.programs {
            let ignored = program.list(&["--ignored"])?;
            tests.extend(program.list(&[])?.iter().map(|path| Test {
                name: format!("{}::{path}", program.name),
                is_ignored: ignored.contains(path),
                program: program.clone(),
            }));
        }
        Ok(tests)
    }
}

impl Program {
    fn of(artifact: &Value) -> Option<Program> {
        let package_directory = PathBuf::from(artifact["manifest_path"].as_str()?).parent()?.to_path_buf();
        // The ID ends with `#name@version`, or with `#version` if the package is named like its directory.
        let (_, fragment) = artifact["package_id"].as_str()?.rsplit_once('#')?;
        let package = match fragment.split_once('@') {
            Some((name, _)) => name,
            None => package_directory.file_name()?.to_str()?,
        };
        let name = match artifact["target"]["kind"][0].as_str()? {
            "lib" => package.to_owned(),
            _ => format!("{package}/{}", artifact["target"]["name"].as_str()?),
        };
        Some(Program { name, executable: artifact["executable"].as_str()?.into(), package_directory })
    }

    fn list(&self, options: &[&str]) -> Result<BTreeSet<String>> {
        let listed = self.command().args(["--list", "--format", "terse"]).args(options).output();
        let listed = listed.with_context(|| format!("starting {}", self.executable.display()))?;
        ensure!(listed.status.success(), "{} cannot list its tests: {}", self.name, listed.status);
        let lines = String::from_utf8(listed.stdout)?;
        Ok(lines.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    /// Starts the program where `cargo test` would.
    fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.package_directory).env("CARGO_MANIFEST_DIR", &self.package_directory);
        command.stdin(Stdio::null());
        command
    }
}

impl Test {
    /// The command that runs this test alone.
    pub fn command(&self) -> Command {
        let path = self.name.split_once("::").map_or("", |(_, path)| path);
        let mut command = self.program.command();
        command.args(["--exact", path, "--include-ignored", "--nocapture", "--quiet"]);
        command
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(messages: &[Value]) -> Result<Build> {
        Build::read(messages.iter().map(|message| format!("{message}\n")).collect::<String>().as_bytes())
    }

    #[test]
    fn test_programs_are_named_after_package_and_target() {
        let artifact = |id: &str, kind: &str, name: &str, is_test: bool| {
            json!({"reason": "compiler-artifact", "package_id": id, "manifest_path": "/pd/kv/Cargo.toml",
                   "executable": "/x", "target": {"kind": [kind], "name": name}, "profile": {"test": is_test}})
        };
        let build = read(&[
            artifact("path+file:///pd/kv#pd-kv@0.1.0", "lib", "pd_kv", true),
            artifact("path+file:///pd/kv#0.1.0", "bin", "tool", false),
            artifact("path+file:///pd/kv#0.1.0", "test", "groups", true),
            json!({"reason": "compiler-message", "message": {"level": "warning"}}),
            json!({"reason": "build-finished", "success": true}),
        ])
        .unwrap();
        let names: Vec<&str> = build.programs.iter().map(|program| program.name.as_str()).collect();
        assert_eq!(names, ["pd-kv", "kv/groups"]);
    }

    #[test]
    fn a_failed_or_interrupted_build_runs_no_tests() {
        assert!(read(&[json!({"reason": "build-finished", "success": false})]).is_err());
        assert!(read(&[]).is_err());
    }
}
