//! schemathesis tests the v2 API against its OpenAPI document, with valid and invalid requests. There must be
//! no server error and no response that contradicts the document. schemathesis is installed in its own
//! environment below `target/`. Without Python's venv, the test is skipped with a message. With `CI=true`, it
//! fails instead. `EXAMPLES=500` sends more random requests.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use testkit::cluster::binaries::printed;
use testkit::cluster::http;
use testkit::external;
use tests::replay::server::Server;

/// With a fixed seed, each run sends the same requests.
const SEED: &str = "20261124";
/// Random requests per route, in addition to those that test each rule of the document.
const EXAMPLES: &str = "5";
/// This check expects that the server accepts every request that the document allows. But the document cannot
/// say that a page must begin where the previous one ended, or that the ends of a range must be in order.
const NOT_ASKED: &str = "positive_data_acceptance";
/// This route never ends its response, so schemathesis cannot test it. `dashboard.rs` does.
const ENDLESS: &str = "/pd/api/v2/stream";
/// This request stops the server for good. `tests::switch` tests it.
const FINAL: &str = "POST /pd/api/v2/hand-back";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_v2_api_does_what_its_document_says() -> Result<()> {
    if !external::has(&["python3", "-m", "ensurepip", "--version"], "python3-venv")? {
        return Ok(());
    }
    let installed =
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/scripts/python-packages")).output()?;
    ensure!(installed.status.success(), "installing schemathesis: {}", printed(&installed));
    let environment = PathBuf::from(String::from_utf8(installed.stdout)?.trim_end());
    let (server, _feed) = Server::recorded().await?;

    let document = format!("{}/pd/api/v2/openapi.json", server.client_url());
    ensure!(http::get_json(&document).await?["paths"][ENDLESS].is_object(), "{ENDLESS} is not described");
    let examples = std::env::var("EXAMPLES").unwrap_or_else(|_| EXAMPLES.to_owned());
    let ask_all = move || {
        let output = Command::new(environment.join("bin/schemathesis"))
            .args(["run", &document, "--seed", SEED, "--max-examples", &examples])
            .args(["--exclude-checks", NOT_ASKED, "--exclude-path", ENDLESS, "--exclude-name", FINAL])
            .args(["--continue-on-failure", "--no-color", "--request-timeout", "60"])
            .current_dir(&environment)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .output()?;
        let text = printed(&output);
        Ok::<_, anyhow::Error>((output, text))
    };
    let (output, text) = tokio::task::spawn_blocking(move || match ask_all()? {
        // A slow disk can cost the leader its leadership for a moment. A real error appears again with the
        // same requests.
        (output, text) if !output.status.success() && text.contains("[503]") => ask_all(),
        done => Ok(done),
    })
    .await??;
    ensure!(output.status.success(), "{}\n{text}", output.status);
    let summary = text.lines().filter(|line| line.contains("Tested:") || line.contains("generated"));
    println!("{}", summary.map(str::trim).collect::<Vec<_>>().join(", "));
    server.passed()
}
