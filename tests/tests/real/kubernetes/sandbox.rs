//! Builds the images, and repeats a test in namespaces of its own, so that nothing outlives it or reaches the
//! host's network. There, the current directory holds all files of the test.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use testkit::cluster::{Process, Start, binaries};
use testkit::real::{Programs, Scenario};
use tokio::process::Command;

pub const CHECKOUT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
pub const NODE_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/real/kubernetes/node.sh");
/// The node's address and the range of services, as `node.sh` sets them up.
pub const NODE: &str = "10.244.0.1";
pub const SERVICES: &str = "10.96.0.0/24";

const INSIDE: &str = "PD_TEST_IN_NAMESPACE";

pub async fn isolated(test: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
    if std::env::var_os(INSIDE).is_some() {
        return Box::pin(test()).await;
    }
    ensure!(rustix::process::getuid().is_root(), "run this test as root, because it starts containers");
    let name = std::thread::current().name().context("the test has no name")?.to_owned();
    let real = programs()?.file("kube-apiserver")?.with_file_name("");
    let directory = tempfile::Builder::new().prefix("kubernetes-").tempdir()?.keep();
    eprintln!("\nfiles and logs: {}", directory.display());
    for part in ["logs", "layers", "account", "context/target/package", "context/deploy"] {
        fs::create_dir_all(directory.join(part))?;
    }
    build_images(&directory).await?;

    let mut again = Command::new("unshare");
    again.args(["--net", "--pid", "--mount-proc", "--kill-child", NODE_SCRIPT, "boot"]);
    again.arg(std::env::current_exe()?).args(["--ignored", "--nocapture", "--exact", &name]);
    again.env(INSIDE, "1").env("REAL", real).current_dir(&directory);
    ensure!(again.kill_on_drop(true).status().await?.success(), "see the error above");
    ensure!(directory.join("kubeconfig").exists(), "no test is named {name}");
    Ok(fs::remove_dir_all(directory)?)
}

/// Unpacks the images into `image` and `minimal`.
async fn build_images(directory: &Path) -> Result<()> {
    let context = directory.join("context");
    crate::deployment::package(&context.join("target/package")).await?;
    run(Command::new("cp").args(["-r", &format!("{CHECKOUT}/deploy/container")]).arg(context.join("deploy")))
        .await?;
    for (name, target) in [("image", None), ("minimal", Some("--target=minimal"))] {
        let mut build = Command::new("podman");
        build.args(["build", "--network=host", "--file=deploy/container/Containerfile"]).args(target);
        build.args(std::env::var("BASE_IMAGE").map(|base| format!("--build-arg=BASE={base}")));
        run(build.arg("--output").arg(directory.join(name)).arg(".").current_dir(&context)).await?;
    }
    Ok(fs::remove_dir_all(context)?)
}

pub fn programs() -> Result<Programs> {
    Ok(Scenario::options(0, 0)?.programs)
}

/// Returns the output of a command that must succeed.
pub async fn run(command: &mut Command) -> Result<String> {
    let output =
        command.kill_on_drop(true).output().await.with_context(|| format!("{:?}", command.as_std()))?;
    ensure!(output.status.success(), "{:?}: {}", command.as_std(), binaries::printed(&output));
    Ok(binaries::printed(&output))
}

pub fn start(
    name: &str,
    program: impl Into<PathBuf>,
    arguments: impl IntoIterator<Item: Into<String>>,
) -> Result<Process> {
    let (log, arguments) =
        (format!("logs/{name}.log").into(), arguments.into_iter().map(Into::into).collect());
    let mut process =
        Process::new(name, Start { program: program.into(), arguments, log, directory: ".".into() });
    process.start()?;
    Ok(process)
}
