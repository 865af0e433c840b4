//! The names of TiDB's tables and indexes, for the keys in a list of Regions.

use std::collections::{BTreeMap, BTreeSet};

use api::TableRange;
use futures::StreamExt;
use input::key_text::{Style, Table};
use serde_json::Value;

use crate::session::Session;
use crate::{units, why};

/// Further tables of a list keep their numbers.
const TABLES_MAX: usize = 256;
const CONCURRENT: usize = 16;

#[derive(Default)]
pub struct TableNames(BTreeMap<Table, TableRange>);

impl TableNames {
    /// Stops at the first error, such as that of a tikv/pd, which knows no names.
    pub async fn ask(session: &Session, response: &Value) -> Self {
        let regions = response["regions"].as_array().map_or(std::slice::from_ref(response), Vec::as_slice);
        let tables: BTreeSet<Table> =
            regions.iter().filter_map(keys).flatten().filter_map(|key| Table::of(&key)).collect();
        let ask = async |table: Table| {
            let keyspace = table.keyspace.map(|id| format!("&keyspace={id}")).unwrap_or_default();
            let (_, found) =
                why::read(session, format!("/pd/api/v2/table?name={}{keyspace}", table.id)).await.ok()?;
            Some((table, found))
        };
        // The oldest tables are TiDB's own, which say least.
        let mut found =
            futures::stream::iter(tables.into_iter().rev().take(TABLES_MAX)).map(ask).buffered(CONCURRENT);
        let mut names = BTreeMap::new();
        while let Some(Some((table, named))) = found.next().await {
            names.insert(table, named);
        }
        Self(names)
    }

    /// The keys of a Region for people.
    pub fn covered_by(&self, region: &Value) -> Option<String> {
        let [start, end] = keys(region)?;
        let name = |table: Table| {
            let (name, keyspace) =
                (&self.0.get(&table)?.name, table.keyspace.map(|id| format!("keyspace {id}, ")));
            Some(name.trim_start_matches(&keyspace.unwrap_or_default()).to_owned())
        };
        let index = |table, id| self.0.get(&table)?.indexes.get(&id).cloned();
        Some(units::plain(&Style { name: &name, index: &index, ..Style::default() }.range(&start, &end)))
    }
}

fn keys(region: &Value) -> Option<[Vec<u8>; 2]> {
    let key = |name: &str| hex::decode(region[name].as_str()?).ok();
    Some([key("start_key")?, key("end_key")?])
}
