//! `recover`: writes a snapshot from the data of the stores, for a cluster whose PD has lost its disks and
//! has no snapshot. `pd-ctl snapshot restore` starts a new group from it.

mod cluster;
mod store;
mod tiflash;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::Path;

use api::{SnapshotEncoder, SnapshotHead};
use futures::{StreamExt, stream};
use serde_json::json;
use tls::Tls;

use self::cluster::{ClusterFacts, LAST_ID_MAX, RespondingStore, records_without_stores};
use super::draft::{Draft, failed, refuse_existing};
use super::number;
use crate::client;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::units;

/// Most stores that are asked at the same time.
const STORES_AT_ONCE: usize = 16;

/// The data that cannot be recovered from the stores.
const LOST: [&str; 4] = [
    "configuration and schedulers",
    "placement rules, Region labels, weights and limits of stores",
    "keyspaces, resource groups, safe points and barriers of garbage collection",
    "keys of TiDB and other programs",
];

pub fn command() -> Command {
    Command::new(
        "recover",
        "<file> --stores <addresses>",
        "rebuild a PD snapshot from the stores, after all of PD's data was lost",
        Work::Flow(|session, args| Box::pin(recover(session.http.tls().clone(), args))),
    )
    .flag(Flag::text("stores", None, "advertised addresses of all stores, as HOST:PORT,HOST:PORT"))
    .flag(Flag::text("without", None, "IDs of unreachable stores, such as 4,7"))
    .flag(Flag::text(
        "cluster-id",
        None,
        "use this instead of --stores if all stores were restarted and are waiting for PD",
    ))
}

async fn recover(tls: Tls, args: Args) -> Result<CommandOutput, Failure> {
    let [path] = args.exactly()?;
    let path = Path::new(path);
    refuse_existing(path)?;
    match (args.flag("stores"), args.flag("cluster-id")) {
        (Some(_), Some(_)) => Err(Failure::typed("--stores and --cluster-id cannot be used together\n")
            .advise("prefer --stores, because running stores know more than the cluster ID")),
        (stores, None) => {
            let (addresses, without) = (addresses(stores.unwrap_or_default())?, args.flag("without"));
            from_stores(path, &tls, addresses, &ids(without.unwrap_or_default())?).await
        }
        (None, Some(id)) => from_id(path, number(id)?),
    }
}

async fn from_stores(
    path: &Path,
    tls: &Tls,
    addresses: Vec<String>,
    without: &BTreeSet<u64>,
) -> Result<CommandOutput, Failure> {
    let cluster = ask_all(tls, addresses).await?;
    let missing = cluster.missing();
    refuse_forgotten(&missing, without)?;
    let now_ms = units::now_ms();
    write(path, cluster.id, cluster.records(now_ms))?;
    let stores = cluster
        .stores
        .iter()
        .map(|(id, store)| json!({ "id": id, "address": store.address, "regions": store.regions }));
    let missing_stores = missing.iter().map(|(id, regions)| json!({ "id": id, "regions": regions }));
    let data = json!({
        "cluster_id": cluster.id.to_string(),
        "stores": stores.collect::<Vec<_>>(),
        "missing_stores": missing_stores.collect::<Vec<_>>(),
        "regions": cluster.regions(),
        "max_replicas": cluster.replicas(),
        "last_id": cluster.last_id,
        "newest_timestamp_ms": cluster.newest_ms(),
    });
    Ok(CommandOutput::with_json(text(path, &cluster, &missing, now_ms), data.to_string()))
}

/// For stores that were restarted: they do not respond until they find a PD of their cluster.
fn from_id(path: &Path, cluster_id: u64) -> Result<CommandOutput, Failure> {
    if cluster_id == 0 {
        return Err(Failure::typed("0 is not a valid cluster ID\n")
            .advise("you can find the cluster ID in the log of any store"));
    }
    write(path, cluster_id, records_without_stores(cluster_id))?;
    let words = format!(
        "{} has the ID of cluster {cluster_id}. IDs continue above {LAST_ID_MAX}, and timestamps continue \
         from the current time.\n",
        path.display()
    );
    let note =
        "stores that are waiting for PD register again automatically; restart any that do not".to_owned();
    let data = json!({ "cluster_id": cluster_id.to_string(), "last_id": LAST_ID_MAX });
    Ok(CommandOutput::with_json(words + &ending(path, &[note]), data.to_string()))
}

/// Reads the addresses of the stores. They become the addresses in PD's records, so each needs its port.
fn addresses(list: &str) -> Result<Vec<String>, Failure> {
    let expected = "--stores expects the advertised addresses of the stores, as HOST:PORT,HOST:PORT";
    if list.trim().is_empty() {
        return Err(Failure::typed("--stores is missing\n").advise(expected));
    }
    let mut addresses = Vec::new();
    for endpoint in client::endpoints(list)? {
        let address = tls::without_scheme(&endpoint);
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if port.is_none_or(|port| port == 0) {
            return Err(Failure::typed(format!("{address}: the port is missing\n")).advise(expected));
        }
        addresses.push(address.to_owned());
    }
    Ok(addresses)
}

fn ids(list: &str) -> Result<BTreeSet<u64>, Failure> {
    list.split(',').map(str::trim).filter(|id| !id.is_empty()).map(number).collect()
}

/// Asks all stores. Fails if one does not respond, or if they do not belong together.
async fn ask_all(tls: &Tls, addresses: Vec<String>) -> Result<ClusterFacts, Failure> {
    let mut cluster = ClusterFacts::default();
    let mut problems: Vec<String> = Vec::new();
    let mut asked = stream::iter(addresses).map(|address| store::ask(tls, address)).buffered(STORES_AT_ONCE);
    while let Some(response) = asked.next().await {
        problems.extend(response.and_then(|facts| cluster.add(facts)).err());
    }
    if problems.is_empty() && cluster.regions() == 0 {
        problems.push("these stores have no Region".to_owned());
    }
    if problems.is_empty() {
        return Ok(cluster);
    }
    let advice = "nothing was written; list all stores of one cluster, and exclude unreachable ones with --without ID. \
        If all stores were restarted and are waiting for PD, use --cluster-id ID instead";
    Err(Failure::local(format!("{}\n", problems.join("\n"))).advise(advice))
}

/// Fails if a store has replicas, but was neither asked nor left out on purpose.
fn refuse_forgotten(missing: &BTreeMap<u64, u64>, without: &BTreeSet<u64>) -> Result<(), Failure> {
    let forgotten = missing.iter().filter(|(id, _)| !without.contains(*id));
    let forgotten: Vec<String> =
        forgotten.map(|(id, regions)| format!("store {id} has replicas of {regions} Regions")).collect();
    if forgotten.is_empty() {
        return Ok(());
    }
    let all: Vec<String> = missing.keys().map(u64::to_string).collect();
    let words = format!("not all stores were named: {}\n", forgotten.join(", "));
    Err(Failure::typed(words).advise(format!(
        "nothing was written; add them to --stores, or add --without {} if they are unreachable",
        all.join(",")
    )))
}

/// Writes the file. Its form is that of `pd-ctl snapshot save`.
fn write(path: &Path, cluster_id: u64, records: BTreeMap<String, Vec<u8>>) -> Result<(), Failure> {
    let wrong = |error: io::Error| failed(path, &error);
    // The last revision of the old group is unknown. It is lower than the time in ms since 1970, unless there
    // were 1,000 changes per second.
    let mut encoder = SnapshotEncoder::new(SnapshotHead { cluster_id, revision: units::now_ms() });
    for (key, value) in records {
        encoder.add(key.as_bytes(), &value).map_err(wrong)?;
    }
    let mut draft = Draft::new(path)?;
    draft.file.write_all(&encoder.finish()).map_err(wrong)?;
    draft.file.sync_all().map_err(wrong)?;
    draft.keep(path).map_err(wrong)
}

fn text(path: &Path, cluster: &ClusterFacts, missing: &BTreeMap<u64, u64>, now_ms: u64) -> String {
    let mut text = format!("{} has what the stores know of cluster {}:\n", path.display(), cluster.id);
    for (id, RespondingStore { address, regions }) in &cluster.stores {
        text.push_str(&format!("  store {id} at {address}, {regions} Regions\n"));
    }
    text.push_str(&format!("  highest ID {}\n", cluster.last_id));
    if cluster.newest_ms() > 0 {
        text.push_str(&format!("  newest timestamp {}\n", units::moment(cluster.newest_ms())));
    }
    text.push_str(&format!("  max-replicas {}, as most Regions have\n", cluster.replicas()));
    let restart = "restart each store before you enable scheduling, so that it reports its labels";
    let mut notes = vec![restart.to_owned()];
    let tiflash = cluster.tiflash();
    notes.extend(missing.iter().map(|(id, regions)| {
        if tiflash.contains(id) {
            return format!("store {id} has only learners, so it is registered as TiFlash, with rules for its tables; restart it too");
        }
        format!(
            "{regions} Regions have replicas on store {id}, which PD replaces unless it registers before that"
        )
    }));
    notes.extend(cluster.ahead_ms(now_ms).map(|ahead_ms| {
        let ahead = units::duration(ahead_ms);
        format!(
            "timestamps are {ahead} ahead of this clock; if the clock is correct, start pd-server with --accept-clock"
        )
    }));
    text + &ending(path, &notes)
}

/// The end of the output: the lost data, warnings, and the next command.
fn ending(path: &Path, notes: &[String]) -> String {
    let lost: String = LOST.iter().map(|lost| format!("  {lost}\n")).collect();
    let notes: String = notes.iter().map(|note| format!("note: {note}\n")).collect();
    let next = api::Step::command(
        format!("pd-ctl snapshot restore {} --data-dir DIR", path.display()),
        "prepare the first member of the new group",
    );
    format!("\nlost:\n{lost}\n{notes}{next}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_are_named_by_address_and_port() {
        assert_eq!(addresses("a:1, http://b:20160/").unwrap(), ["a:1", "b:20160"]);
        for (list, why) in
            [("", "--stores is missing"), ("a:1,b", "b: the port"), ("[::1]", "[::1]: the port")]
        {
            let refused = addresses(list).unwrap_err();
            assert!(refused.words.contains(why), "{refused:?}");
        }
        assert_eq!(ids("4, 7,").unwrap(), BTreeSet::from([4, 7]));
        assert!(ids("four").is_err());
    }

    #[test]
    fn a_store_is_left_out_only_on_purpose() {
        let missing = BTreeMap::from([(4, 812), (7, 3)]);
        let refused = refuse_forgotten(&missing, &BTreeSet::from([7])).unwrap_err();
        assert_eq!(refused.words, "not all stores were named: store 4 has replicas of 812 Regions\n");
        assert!(refused.advice.is_some_and(|advice| advice.contains("--without 4,7")));
        assert!(refuse_forgotten(&missing, &BTreeSet::from([4, 7, 9])).is_ok());
    }

    #[tokio::test]
    async fn without_a_response_nothing_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("recovered");
        let unused = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let flags = [("stores".to_owned(), unused.to_string())].into();
        let refused = recover(Tls::default(), Args { words: vec![file.display().to_string()], flags })
            .await
            .unwrap_err();
        assert!(refused.words.contains(&format!("{unused}: Connection refused")), "{refused:?}");
        assert!(from_id(&file, 0).is_err());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
