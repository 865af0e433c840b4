//! A client of TiDB.

use anyhow::{Context, Result};
use mysql_async::prelude::{FromRow, Queryable};
use mysql_async::{Conn, OptsBuilder, Row};
use tokio::time::timeout;

use super::DEADLINE;

/// Each call uses a new connection, so a restart of TiDB needs no handling.
#[derive(Debug, Clone, Copy)]
pub struct Sql {
    pub port: u16,
}

impl Sql {
    /// Connects as `root` to the database `test`.
    pub async fn connect(self) -> Result<Conn> {
        let options =
            OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(self.port).prefer_socket(false);
        Ok(timeout(DEADLINE, Conn::new(options.user(Some("root")).db_name(Some("test")))).await??)
    }

    /// Executes statements that are separated by semicolons in one session, and returns the rows of the last
    /// one.
    pub async fn rows<T: FromRow + Send + 'static>(self, statements: &str) -> Result<Vec<T>> {
        let mut connection = self.connect().await?;
        let mut rows = Vec::new();
        for statement in statements.split(';') {
            let outcome =
                async { anyhow::Ok(timeout(DEADLINE, connection.query::<Row, _>(statement)).await??) };
            rows = outcome.await.with_context(|| format!("{:.200}", statement.trim()))?;
        }
        connection.disconnect().await?;
        rows.into_iter().map(|row| Ok(T::from_row_opt(row)?)).collect()
    }

    pub async fn run(self, statements: &str) -> Result<()> {
        self.rows::<Row>(statements).await.map(drop)
    }

    /// Returns the first row.
    pub async fn one<T: FromRow + Send + 'static>(self, statements: &str) -> Result<T> {
        self.rows(statements).await?.into_iter().next().with_context(|| format!("{statements}: no rows"))
    }

    /// Returns one column of all rows.
    pub async fn column(self, statements: &str, name: &str) -> Result<Vec<String>> {
        let rows = self.rows::<Row>(statements).await?;
        rows.iter().map(|row| Ok(row.get_opt(name).with_context(|| format!("no column {name}"))??)).collect()
    }

    /// Creates the resource group `tenant`. Returns false if TiDB has none, as before v6.6.
    pub async fn create_tenant(self) -> Result<bool> {
        if self.rows::<Row>("SHOW VARIABLES LIKE 'tidb_enable_resource_control'").await?.is_empty() {
            return Ok(false);
        }
        self.run("CREATE RESOURCE GROUP tenant RU_PER_SEC = 100").await.map(|()| true)
    }

    /// Returns a current timestamp from PD.
    pub async fn timestamp(self) -> Result<u64> {
        self.one("BEGIN; SELECT @@tidb_current_ts").await
    }

    /// Creates a table with the columns `id`, `a` and `b`. Its IDs are the first `rows` multiples of 1,000,
    /// because TiDB does not split a table into smaller ranges.
    pub async fn create_table(self, name: &str, rows: u64) -> Result<()> {
        let values: Vec<String> = (0..rows).map(|row| format!("({}, 0, 0)", row * 1000)).collect();
        self.run(&format!(
            "CREATE TABLE {name} (id BIGINT PRIMARY KEY, a BIGINT, b BIGINT); INSERT INTO {name} VALUES {}",
            values.join(",")
        ))
        .await
    }

    /// Splits a table of [`Sql::create_table`] evenly, and waits until PD has scattered the Regions.
    pub async fn split_table(self, name: &str, regions: u64) -> Result<()> {
        let end = self.one::<u64>(&format!("SELECT MAX(id) FROM {name}")).await? + 1000;
        self.run(&format!("SPLIT TABLE {name} BETWEEN (0) AND ({end}) REGIONS {regions}")).await
    }

    /// Returns the IDs of a table's Regions in key order.
    pub async fn regions_of(self, table: &str) -> Result<Vec<u64>> {
        let ids = self.column(&format!("SHOW TABLE {table} REGIONS"), "REGION_ID").await?;
        ids.iter().map(|id| Ok(id.parse()?)).collect()
    }
}
