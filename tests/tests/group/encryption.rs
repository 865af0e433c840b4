//! With encryption at rest, no file of a member shows the key of a Region.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use testkit::cluster::binaries::{printed, run_pd_ctl};
use testkit::cluster::{Cluster, Member, Setup, TIMEOUT, encryption_toml, eventually, http};
use tests::membership::group_is;
use tests::mock_stores::MockStores;

const PLAIN: &str = "[security.encryption]\ndata-encryption-method = 'plaintext'\n";
const HOT: usize = 5;

struct Scene {
    cluster: Cluster,
    stores: MockStores,
    backups: tempfile::TempDir,
}

fn files(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files(&entry.path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

fn settings(backups: &Path, encryption: &str) -> String {
    let schedule = "[schedule]\nhot-regions-write-interval = '1s'\nhot-region-cache-hits-threshold = 1";
    format!("{schedule}\n[backup]\ndir = '{}'\ninterval = '1s'\nkeep = 1\n{encryption}", backups.display())
}

impl Scene {
    fn pd_ctl(&self, line: &str) -> Result<String> {
        let endpoints = self.cluster.endpoints().join(",");
        let output = run_pd_ctl(&Vec::from_iter(["-u", &endpoints].into_iter().chain(line.split(' '))))?;
        ensure!(output.status.success(), "{line}: {}", printed(&output));
        Ok(printed(&output))
    }

    async fn shows(&self, line: &str, mark: &str) -> Result<()> {
        eventually(line, TIMEOUT, async || {
            let output = self.pd_ctl(line)?;
            ensure!(output.to_uppercase().contains(&hex::encode_upper(mark)), "{output}");
            Ok(())
        })
        .await
    }

    /// Moves the border of a hot Region to a marked key, and sets a placement rule there.
    async fn mark(&self, mark: &str) -> Result<()> {
        let mut key = Vec::new();
        self.stores.change(|state| {
            key = [&state.regions[HOT].meta.start_key[..], mark.as_bytes()].concat();
            state.regions[HOT - 1].meta.end_key = key.clone().into();
            state.regions[HOT].meta.start_key = key.clone().into();
            (state.regions[HOT].written_per_s, state.reports_interval) = (3 << 20, true);
            let epochs =
                state.regions[HOT - 1..=HOT].iter_mut().filter_map(|it| it.meta.region_epoch.as_mut());
            epochs.for_each(|epoch| epoch.version += 1);
        });
        // A rule's keys must be in TiKV's encoding, which pads a short one to eight bytes.
        let end_key = [mark.as_bytes(), &[0; 8][mark.len()..], &[0xf7 + mark.len() as u8]].concat();
        let rule = serde_json::json!([{
            "group_id": "pd", "id": mark.len().to_string(), "start_key": "", "end_key": hex::encode(end_key),
            "role": "voter", "count": 3, "index": 1, "override": true,
        }]);
        let file = self.cluster.directory().join("rule.json");
        std::fs::write(&file, rule.to_string())?;
        eventually("the rule", TIMEOUT, async || {
            self.pd_ctl(&format!("config placement-rules save --in {}", file.display()))
        })
        .await?;
        self.has(mark).await
    }

    async fn has(&self, mark: &str) -> Result<()> {
        self.shows("region", mark).await?;
        self.shows("config placement-rules show", mark).await?;
        self.shows("hot history 0 99999999999999", mark).await?;
        self.shows("-o json audit", mark).await
    }

    /// The names or else the extensions of the files that show the mark, raw or in hex.
    fn showing(&self, mark: &str) -> BTreeSet<String> {
        let forms = [mark.to_owned(), hex::encode(mark), hex::encode_upper(mark)];
        let shows = |file: &PathBuf| {
            let bytes =
                if file.ends_with("reserve") { Vec::new() } else { std::fs::read(file).unwrap_or_default() };
            let text = String::from_utf8_lossy(&bytes);
            forms.iter().any(|form| text.contains(form))
        };
        let dirs = self.cluster.members().iter().map(Member::data).chain([self.backups.path()]);
        let name = |file: PathBuf| {
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            name.rsplit_once('.')
                .filter(|_| name.starts_with(char::is_numeric))
                .map_or(&*name, |(_, end)| end)
                .to_owned()
        };
        dirs.flat_map(files).filter(shows).map(name).collect()
    }

    async fn shown_in(&self, mark: &str, names: &[&str]) -> Result<()> {
        eventually("the files with the mark", TIMEOUT, async || {
            let found = self.showing(mark);
            ensure!(found.iter().eq(names), "{mark} is in {found:?}");
            Ok(())
        })
        .await
    }

    async fn restart(&mut self, index: usize, encryption: &str) -> Result<()> {
        self.cluster.member(index).process_mut().request_stop()?;
        self.cluster.member(index).process_mut().wait_end(TIMEOUT)?;
        self.cluster.members()[index].configure(&settings(self.backups.path(), encryption))?;
        self.cluster.member(index).start()?;
        let ready = format!("{}/pd/api/v2/ready", self.cluster.members()[index].client_url());
        eventually("the member", TIMEOUT, async || http::expect("GET", &ready, "", 200, "").await).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn marked_keys_are_in_no_file_while_encryption_is_on_and_survive_every_change_of_it() -> Result<()> {
    const ALL: [&str; 6] = ["audit.log", "hot-regions.log", "map.redb", "raftlog", "regions", "snap"];
    let (old, new) = ("carol@x", "dave@y");
    let backups = tempfile::tempdir()?;
    let mut cluster =
        Cluster::prepare(Setup { pd_toml: settings(backups.path(), PLAIN), ..Setup::of_a_test(1, 0) })?;
    cluster.start_members()?;
    cluster.wait_for_pd_leader().await?;
    let mut scene = Scene { stores: MockStores::start(&cluster.endpoints(), 3, 20).await?, cluster, backups };
    let [first_key, second_key] = [1, 2].map(|key| encryption_toml(scene.cluster.directory(), key));
    let (first_key, second_key) = (first_key?, second_key?);
    scene.mark(old).await?;
    scene.restart(0, PLAIN).await?;
    scene.shown_in(old, &ALL).await?;

    scene.restart(0, &first_key).await?;
    scene.shown_in(old, &[]).await?;
    scene.has(old).await?;
    scene.mark(new).await?;
    let mut seen = BTreeSet::new();
    for name in ["pd-2", "pd-3"] {
        let index = scene.cluster.prepare_joining_member(name, &[scene.cluster.members()[0].client_url()])?;
        scene.cluster.members()[index].configure(&settings(scene.backups.path(), &second_key))?;
        scene.cluster.member(index).start()?;
        eventually("the Raft snapshot", TIMEOUT, async || {
            seen.extend(scene.showing(new));
            let log = scene.cluster.members()[index].process().log_text()?;
            log.contains("snapshot installed").then_some(()).context("it is not installed")
        })
        .await?;
    }
    group_is(&scene.cluster, &["pd-1", "pd-2", "pd-3"], &[]).await?;
    scene.restart(0, &second_key).await?;
    std::fs::remove_file(scene.cluster.directory().join("master-1.key"))?;
    scene.restart(0, &second_key).await?;
    seen.extend(scene.showing(new));
    ensure!(seen.is_empty(), "{new} was in {seen:?}");
    let backup = eventually("a snapshot of a new member", TIMEOUT, async || {
        let is_its = |file: &PathBuf| file.to_string_lossy().contains("-pd-3-2");
        Ok(std::fs::read(files(scene.backups.path()).into_iter().find(is_its).context("none")?)?)
    })
    .await?;

    scene.restart(0, PLAIN).await?;
    scene.shown_in(new, &ALL).await?;
    let status = format!("{}/pd/api/v2/health", scene.cluster.members()[1].client_url());
    eventually("the warning", TIMEOUT, async || {
        http::expect("GET", &status, "", 200, "on pd-1 in plain text").await
    })
    .await?;
    ensure!(
        !std::fs::read_to_string(scene.cluster.members()[0].data().join("member.json"))?
            .contains("encryption")
    );

    let (file, data) = (scene.cluster.directory().join("kept"), scene.cluster.members()[0].data().to_owned());
    std::fs::write(&file, backup)?;
    (0..3).try_for_each(|index| scene.cluster.member(index).kill())?;
    std::fs::remove_dir_all(&data)?;
    scene.pd_ctl(&format!("snapshot restore {} --data-dir {}", file.display(), data.display()))?;
    scene.cluster.members()[0].configure(&second_key)?;
    scene.cluster.member(0).start()?;
    scene.shows("config placement-rules show", new).await?;
    scene.cluster.passed()
}
