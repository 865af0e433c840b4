//! Three recorded TiKV stores start, grow and run with this project's server. The recording is `tikv.jsonl`
//! up to line 519.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tests::replay::dynamic::Wire;
use tests::replay::server::Server;
use tests::replay::tikv::player::TikvPlayer;

/// Three replicas, and no limits for scheduling.
const CONFIG: &str = "[replication]\nmax-replicas = 3\n";

/// Recorded splits that the stores requested because a Region had grown.
const SPLITS_BY_SIZE: u32 = 18;

/// Recorded lines that are consequences of tikv/pd's commands: the commands themselves, and the IDs and
/// reports of the splits for its keyspaces.
const LEFT_OUT: [u32; 30] = [
    58, 59, 60, 64, 67, 171, 173, 174, 189, 191, 193, 195, 197, 199, 200, 201, 202, 214, 216, 217, 233, 248,
    327, 328, 396, 437, 438, 443, 518, 519,
];
/// All other lines up to line 519.
const PLAYED: u32 = 519 - 30;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recorded_tikvs_boot_and_live() -> Result<()> {
    let server = Server::start(CONFIG).await?;
    let cluster_id = server.cluster_id().await?;
    let played = TikvPlayer::new(&server.address(), cluster_id)?.play().await;
    let (report, regions) = played.with_context(|| server.log_tail())?;
    println!("{report:?}");
    ensure!(report.differences.is_empty(), "{}", report.differences.join("\n"));
    ensure!(report.played == PLAYED && report.left_out == LEFT_OUT, "other lines were played: {report:?}");
    ensure!(report.splits >= SPLITS_BY_SIZE, "{report:?}");
    // Each Region that existed when the stores joined gets two learners, which are then promoted.
    ensure!(report.commands.get("change_peer_v2").is_some_and(|count| *count >= 4), "{report:?}");
    // All first leaders were on one store, and the player has waited until they are even. Each other store
    // needs one transfer, which suffices if the Region splits there afterwards.
    ensure!(report.commands.get("transfer_leader").is_some_and(|count| *count >= 2), "{report:?}");

    // The server must show the Regions as the stores have them.
    let connection = server.connect(&Wire::compiled()?).await?;
    let request = json!({"header": {"cluster_id": cluster_id.to_string()}, "limit": -1});
    let scanned = connection.ask_json("pdpb.PD/ScanRegions", &request).await?;
    let shown = scanned["regions"].as_array().context("regions")?;
    ensure!(
        shown.len() == regions.iter().count(),
        "{} Regions, the server shows {}",
        regions.iter().count(),
        shown.len()
    );
    for item in shown {
        let id: u64 = item["region"]["id"].as_str().context("an id")?.parse()?;
        let ours = regions.get(id)?;
        let epoch = tests::replay::tikv::command::epoch(&item["region"]["region_epoch"]);
        ensure!(epoch == ours.epoch, "{item}, the stores have {ours:?}");
    }
    server.passed()
}
