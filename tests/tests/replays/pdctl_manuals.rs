//! Runs `pd-ctl` from a shell on the recorded cluster: the command lines of PingCAP's manuals, and commands
//! in pipes.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use testkit::cluster::binaries;
use tests::replay::server::Server;

const EXAMPLES: &str = include_str!("../../data/pdctl-manuals.txt");

/// The file that the manual of placement rules passes to `save`.
const RULES: &str = r#"[
    {"group_id": "pd", "id": "rule1", "role": "voter", "count": 3, "location_labels": ["zone", "rack", "host"]},
    {"group_id": "pd", "id": "rule2", "role": "voter", "count": 2, "location_labels": ["zone", "rack", "host"]}
]"#;

/// Scripts, each with its exit code and a part of its output. `limit` prints the setting that they change.
const SCRIPTS: [(&str, i32, &str); 10] = [
    ("echo 'config set leader-schedule-limit 9' | ctl && limit", 0, "Success! limit 9"),
    ("echo 'config show replication' | ctl", 0, r#""max-replicas": 3"#),
    ("echo 'set leader-schedule-limit 10' | ctl config && limit", 0, "limit 10"),
    (r"printf 'cluster\r\n\nconfig set leader-schedule-limit 11\nexit\nnope' | ctl && limit", 0, "limit 11"),
    // The first failure stops the script.
    (r"printf 'nope\nconfig set leader-schedule-limit 12\n' | ctl || limit", 0, "limit 11"),
    (r"printf '\377' | ctl", 1, "cannot read standard input"),
    (r#"echo 'store 1 --jq=.store.state_name=="Up"' | ctl"#, 0, "true"),
    ("ctl </dev/null", 0, "Everyday Commands:"),
    // A complete command leaves the input to the loop.
    (r"printf '1\n2\n3\n' | while read id; do ctl store $id --jq=.store.id; done", 0, "1 2 3"),
    (
        "export CA_PATH=no-such.pem; ctl cluster && echo plain && ctl -u https://$ADDRESS cluster",
        1,
        "plain --cacert: no-such.pem",
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipes_and_the_examples_of_the_manuals_work_as_written() -> Result<()> {
    let server = Server::start("").await?;
    server.configure("{\"halt-scheduling\": \"true\"}").await?;
    let feed = server.feed().await?;
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("rules.json"), RULES)?;

    let scripts = SCRIPTS.map(|(script, code, part)| (script.to_owned(), code, part));
    let examples = EXAMPLES.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let all = scripts.into_iter().chain(examples.map(|line| (format!("ctl {line}"), 0, "")));
    let mut wrong = Vec::new();
    for (index, (script, code, part)) in all.enumerate() {
        feed.keep_stores_connected(index).await?;
        let (found, output) = run(&script, &server.address(), directory.path())?;
        if found != Some(code) || !output.contains(part) {
            wrong.push(format!("{script}: exit code {found:?}: {output}"));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    server.passed()
}

/// Returns the exit code of a script, and its output with single spaces between the words.
fn run(script: &str, address: &str, directory: &Path) -> Result<(Option<i32>, String)> {
    const FUNCTIONS: &str = r#"
        ctl() { "$PD_CTL" -u "$ADDRESS" "$@" 2>&1; }
        limit() { echo limit $(ctl config show schedule | sed -n 's/.*"leader-schedule-limit"://p'); }
    "#;
    let output = Command::new("sh")
        .args(["-c", &format!("{FUNCTIONS}{script}")])
        .env("PD_CTL", binaries::pd_ctl()?)
        .env("ADDRESS", address)
        .current_dir(directory)
        .output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok((output.status.code(), text.split_whitespace().collect::<Vec<_>>().join(" ")))
}
