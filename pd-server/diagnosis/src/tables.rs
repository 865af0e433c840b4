//! The names of TiDB's tables. PD asks the status port of a TiDB for those that somebody is looking at, and
//! shows their numbers if none responds. `list` ranks the tables, and [`why`] explains one.

mod list;
mod sum;
#[cfg(test)]
mod tests;
pub mod why;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use http::StatusCode;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use input::key_text::{Style, Table, index_of};
use parking_lot::Mutex;
use pd_kv::redaction::user_data;
use pd_kv::state::Kv;
use pd_kv::term::Term;
use pd_limits::SharedPasses;
use serde::Deserialize;
use tls::{Connector, Protocol, Tls};
use tokio::time::timeout;

use crate::tidb_servers;

/// Most names in memory. When there are more, all are dropped.
const KEPT_MAX: usize = 10_000;
/// Most tables that one response names.
const ASKED_MAX: usize = 256;
/// A name is requested again after this time, because tables can be renamed, and a missing one after a tenth
/// of it.
const FRESH: Duration = Duration::from_secs(300);
/// Longest wait of a caller. Names that arrive later are there for the next one.
const WAIT_MAX: Duration = Duration::from_millis(300);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const CONCURRENT: usize = 8;
/// At most this many TiDB servers are tried.
const SERVERS_MAX: usize = 3;
/// The definition of a table with thousands of partitions fits into this.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// TiDB's own databases, which a search for a bare name leaves out.
const SYSTEM_DATABASES: [&str; 5] =
    ["mysql", "sys", "information_schema", "performance_schema", "metrics_schema"];
/// TiDB's own limit for an identifier, in characters.
const NAME_MAX: usize = 64;
/// TiDB leaves gaps between table IDs, so this many are tried to find the next table.
const NEXT_IDS: i64 = 2;

/// Cheap to clone.
#[derive(Clone)]
pub struct TableNames(Arc<Shared>);

struct Shared {
    kv: Kv,
    client: Client<Connector, Empty<Bytes>>,
    scheme: &'static str,
    known: Mutex<BTreeMap<Table, Known>>,
    /// Held while names are requested.
    turn: Arc<tokio::sync::Mutex<()>>,
    lists: SharedPasses<Term, api::TableList>,
}

/// The names of a table, if TiDB has any, with the time at which they expire.
type Known = (Option<Arc<Named>>, Instant);

/// The names for one response.
#[derive(Default)]
pub struct Names(BTreeMap<Table, Arc<Named>>);

struct Named {
    /// The name of a partition includes its own.
    table: String,
    info: Arc<TableInfo>,
}

/// A table with all its partitions.
#[derive(Debug, PartialEq, Eq)]
pub struct TableInfo {
    table: Table,
    /// Such as `shop.orders`. `None` if no TiDB knows the table.
    pub name: Option<String>,
    partitions: BTreeSet<i64>,
    pub indexes: BTreeMap<i64, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Rows,
    Index(i64),
    /// Possibly several of the others.
    Mixed,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("no TiDB responds on its status port, so tables can only be found by their IDs")]
pub struct NoTidb;

#[derive(Deserialize)]
struct TableOfDatabase {
    db_info: Database,
    table_info: Definition,
}

#[derive(Deserialize)]
struct Database {
    db_name: Identifier,
}

/// A table or a partition.
#[derive(Deserialize)]
struct Definition {
    id: i64,
    name: Identifier,
    partition: Option<Partitions>,
    index_info: Option<Vec<Index>>,
}

#[derive(Deserialize)]
struct Index {
    id: i64,
    idx_name: Identifier,
}

#[derive(Deserialize)]
struct Partitions {
    definitions: Vec<Definition>,
}

#[derive(Deserialize)]
struct Identifier {
    #[serde(rename = "O")]
    original: String,
}

impl Identifier {
    fn text(&self) -> String {
        self.original.chars().take(NAME_MAX).map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
    }
}

impl Definition {
    fn info(&self, keyspace: Option<u32>, database: &str) -> TableInfo {
        TableInfo {
            table: Table { keyspace, id: self.id },
            name: Some(format!("{database}.{}", self.name.text())),
            partitions: self.partition.iter().flat_map(|all| &all.definitions).map(|it| it.id).collect(),
            indexes: self.index_info.iter().flatten().map(|it| (it.id, it.idx_name.text())).collect(),
        }
    }
}

impl TableInfo {
    fn unknown(table: Table) -> Self {
        Self { table, name: None, partitions: BTreeSet::new(), indexes: BTreeMap::new() }
    }

    /// Its first and its last partition, or itself twice.
    pub fn ends(&self) -> [Table; 2] {
        [self.partitions.first(), self.partitions.last()]
            .map(|id| Table { id: id.copied().unwrap_or(self.table.id), ..self.table })
    }

    /// All IDs under which it has keys. A partitioned table keeps its global indexes under its own.
    fn ids(&self) -> impl Iterator<Item = Table> {
        let own = (!self.partitions.contains(&self.table.id)).then_some(self.table.id);
        let keyspace = self.table.keyspace;
        own.into_iter().chain(self.partitions.iter().copied()).map(move |id| Table { keyspace, id })
    }

    /// The part that holds a key range, which starts in `table`: this table, or one of its partitions.
    fn part(&self, table: Table, start: &[u8], end: &[u8]) -> Part {
        let (rows, is_known) = (table.rows_key(), self.name.is_some());
        if start >= &rows[..] {
            return Part::Rows;
        }
        let Some(index) = index_of(start).or_else(|| self.indexes.keys().next().copied()) else {
            return if is_known { Part::Rows } else { Part::Mixed };
        };
        let after = match self.indexes.keys().find(|id| **id > index) {
            Some(next) => table.index_key(*next),
            None if is_known => rows,
            None => table.index_key(index.saturating_add(1)),
        };
        if !end.is_empty() && end <= &after[..] { Part::Index(index) } else { Part::Mixed }
    }

    fn index_name(&self, id: i64) -> String {
        self.indexes.get(&id).cloned().unwrap_or_else(|| id.to_string())
    }
}

/// The first keys of the next table IDs that a Region reaches. [`Names::of_region`] needs their names.
pub(crate) fn next_tables(start: &[u8], end: &[u8]) -> Vec<Vec<u8>> {
    let Some(table) = Table::of(start) else { return Vec::new() };
    let keys = (1..=NEXT_IDS).map(|step| Table { id: table.id.saturating_add(step), ..table }.start_key());
    keys.filter(|key| end.is_empty() || &key[..] < end).collect()
}

impl Names {
    /// Passes `write` the style for texts of this server: with these names, and redacted if that is
    /// configured.
    pub fn text<T>(&self, write: impl FnOnce(Style<'_>) -> T) -> T {
        write(Style {
            name: &|table| Some(self.0.get(&table)?.table.clone()),
            index: &|table, id| self.0.get(&table)?.info.indexes.get(&id).cloned(),
            user_data: &|text| user_data(text).into_owned(),
        })
    }

    /// The table with this ID, or the one that has such a partition.
    pub fn info(&self, table: Table) -> Arc<TableInfo> {
        let known = self.0.get(&table).map(|named| Arc::clone(&named.info));
        known.unwrap_or_else(|| Arc::new(TableInfo::unknown(table)))
    }

    /// The table of a Region. One that holds several does not show which of them has its load.
    pub fn of_region(&self, start: &[u8], end: &[u8]) -> Option<String> {
        let name = self.table(start)?;
        Some(if self.has_later_tables(start, end) { format!("{name} or later tables") } else { name })
    }

    /// True if a Region ends inside a later table, or if TiDB knows one of its [`next_tables`]. To reach
    /// beyond its table proves nothing, because the last Region of a table also covers the unused IDs.
    fn has_later_tables(&self, start: &[u8], end: &[u8]) -> bool {
        let ends_inside =
            Table::of(end).is_some_and(|it| Some(it) != Table::of(start) && it.start_key() != end);
        let next = next_tables(start, end);
        ends_inside || next.iter().filter_map(|key| Table::of(key)).any(|table| self.0.contains_key(&table))
    }

    /// The index that holds the whole key range.
    pub fn index(&self, start: &[u8], end: &[u8]) -> Option<String> {
        let table = Table::of(start)?;
        let info = self.info(table);
        match info.part(table, start, end) {
            Part::Index(id) => Some(info.index_name(id)),
            Part::Rows | Part::Mixed => None,
        }
    }

    /// The table that a key belongs to.
    pub fn table(&self, key: &[u8]) -> Option<String> {
        Table::of(key).map(|table| self.text(|style| style.table(table)))
    }
}

impl Named {
    /// All partitions of a table share one list of them, because there can be thousands.
    fn sharing(self, known: &BTreeMap<Table, Known>) -> Named {
        let of_others = self.info.ids().filter_map(|table| known.get(&table)?.0.as_ref());
        let same = of_others.map(|other| &other.info).find(|info| **info == self.info).cloned();
        Named { table: self.table, info: same.unwrap_or(self.info) }
    }
}

/// Replaces the partitions among `tables` by their tables, as far as they are known. This spares TiDB from
/// sending the definition of all partitions for each of them.
fn owners(tables: BTreeSet<Table>, known: &BTreeMap<Table, Known>) -> BTreeSet<Table> {
    let infos = known.values().filter_map(|(named, _)| named.as_ref()).map(|named| &*named.info);
    let partitioned: BTreeMap<Table, &TableInfo> =
        infos.filter(|info| !info.partitions.is_empty()).map(|info| (info.table, info)).collect();
    let owner = |table: Table| {
        let found = partitioned
            .values()
            .find(|info| info.table.keyspace == table.keyspace && info.partitions.contains(&table.id));
        found.map_or(table, |info| info.table)
    };
    tables.into_iter().map(owner).collect()
}

impl TableNames {
    pub fn new(kv: Kv, tls: &Tls) -> Self {
        let client =
            Client::builder(TokioExecutor::new()).build(tls.connector(Protocol::Http1, REQUEST_TIMEOUT));
        let scheme = if tls.is_on() { "https" } else { "http" };
        let (known, turn, lists) = Default::default();
        Self(Arc::new(Shared { kv, client, scheme, known, turn, lists }))
    }

    /// The names of the tables of these keys. If there are too many, the first ones get theirs.
    pub fn of_keys<K: AsRef<[u8]>, I: IntoIterator<Item = K>>(
        &self,
        keys: I,
    ) -> impl Future<Output = Names> + use<K, I> {
        let mut tables = BTreeSet::new();
        for table in keys.into_iter().filter_map(|key| Table::of(key.as_ref())) {
            if tables.len() < ASKED_MAX {
                tables.insert(table);
            }
        }
        let shared = Arc::clone(&self.0);
        async move {
            if !shared.expired(&tables).is_empty() {
                let _ = timeout(WAIT_MAX, Arc::clone(&shared).refresh(tables.clone())).await;
            }
            let known = shared.known.lock();
            Names(
                tables.into_iter().filter_map(|table| Some((table, known.get(&table)?.0.clone()?))).collect(),
            )
        }
    }

    /// The tables with this name: in one database, or else in all those of users.
    pub async fn find(
        &self,
        keyspace: Option<u32>,
        database: Option<&str>,
        table: &str,
    ) -> Result<Vec<TableInfo>, NoTidb> {
        let servers = self.0.servers(keyspace).await;
        let databases: Vec<String> = match database {
            Some(database) => vec![database.to_owned()],
            None => {
                let all = self.0.get::<Vec<Database>>(&servers, "/schema").await?.unwrap_or_default();
                let is_of_users =
                    |name: &String| !SYSTEM_DATABASES.iter().any(|it| it.eq_ignore_ascii_case(name));
                all.iter().map(|it| it.db_name.text()).filter(is_of_users).collect()
            }
        };
        let requests: Vec<_> =
            databases.iter().map(|database| self.0.find(&servers, keyspace, database, table)).collect();
        let found: Vec<_> = futures::stream::iter(requests).buffered(CONCURRENT).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }
}

impl Shared {
    async fn find(
        &self,
        servers: &[String],
        keyspace: Option<u32>,
        database: &str,
        table: &str,
    ) -> Result<Option<TableInfo>, NoTidb> {
        let escaped = |name: &str| {
            url::form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>().replace('+', "%20")
        };
        let path = format!("/schema/{}/{}", escaped(database), escaped(table));
        Ok(self.get::<Definition>(servers, &path).await?.map(|found| found.info(keyspace, database)))
    }

    fn expired(&self, tables: &BTreeSet<Table>) -> Vec<Table> {
        let (known, now) = (self.known.lock(), Instant::now());
        tables
            .iter()
            .copied()
            .filter(|table| known.get(table).is_none_or(|(_, until)| *until <= now))
            .collect()
    }

    /// Once it has its turn, it goes on even if the caller no longer waits.
    async fn refresh(self: Arc<Self>, tables: BTreeSet<Table>) {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let work = async move {
            for of_keyspace in self.expired(&tables).chunk_by(|a, b| a.keyspace == b.keyspace) {
                let servers = self.servers(of_keyspace[0].keyspace).await;
                let requests: Vec<_> = of_keyspace.iter().map(|table| self.name(&servers, *table)).collect();
                let mut names = futures::stream::iter(requests).buffered(CONCURRENT);
                let mut responds = true;
                for table in of_keyspace {
                    // Without TiDB, each further table would wait for the same timeouts.
                    let name = if responds { names.next().await.unwrap_or(Err(NoTidb)) } else { Err(NoTidb) };
                    responds = name.is_ok();
                    self.keep(*table, name);
                }
            }
            drop(turn);
        };
        let _ = tokio::spawn(work).await;
    }

    fn keep(&self, table: Table, name: Result<Option<Named>, NoTidb>) {
        let mut known = self.known.lock();
        let fresh = if matches!(name, Ok(Some(_))) { FRESH } else { FRESH / 10 };
        // TiDB fails together with the stores, which is when names are needed most.
        let name = name.ok().flatten().map(|named| Arc::new(named.sharing(&known)));
        let name = name.or_else(|| known.remove(&table)?.0);
        if known.len() >= KEPT_MAX {
            known.clear();
        }
        known.insert(table, (name, Instant::now() + fresh));
    }

    async fn name(&self, servers: &[String], table: Table) -> Result<Option<Named>, NoTidb> {
        let found = self.get::<TableOfDatabase>(servers, &format!("/db-table/{}", table.id)).await?;
        Ok(found.map(|TableOfDatabase { db_info, table_info }| {
            let mut partitions = table_info.partition.iter().flat_map(|all| &all.definitions);
            let partition =
                partitions.find(|it| it.id == table.id).map(|it| format!(" (partition {})", it.name.text()));
            let info = table_info.info(table.keyspace, &db_info.db_name.text());
            let name =
                format!("{}{}", info.name.as_deref().unwrap_or_default(), partition.unwrap_or_default());
            Named { table: name, info: Arc::new(info) }
        }))
    }

    /// The status URLs of some running TiDB servers.
    async fn servers(&self, keyspace: Option<u32>) -> Vec<String> {
        let addresses = tidb_servers::status_addresses(&self.kv, keyspace, REQUEST_TIMEOUT).await;
        addresses.iter().take(SERVERS_MAX).map(|address| format!("{}://{address}", self.scheme)).collect()
    }

    /// The response of the first server that sends one. `None` if that server does not know the table.
    async fn get<T: serde::de::DeserializeOwned>(
        &self,
        servers: &[String],
        path: &str,
    ) -> Result<Option<T>, NoTidb> {
        for server in servers {
            let exchange = async {
                let response = self.client.get(format!("{server}{path}").parse().ok()?).await.ok()?;
                match response.status() {
                    StatusCode::OK => {
                        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
                        Some(body.ok().and_then(|body| serde_json::from_slice(&body.to_bytes()).ok()))
                    }
                    status => status.is_client_error().then_some(None),
                }
            };
            if let Ok(Some(found)) = timeout(REQUEST_TIMEOUT, exchange).await {
                return Ok(found);
            }
        }
        Err(NoTidb)
    }
}
