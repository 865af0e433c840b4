//! Regions that end at a key which TiFlash cannot read: the key of a row with one more byte behind the row's
//! ID. Such Regions come from a defect of TiFlash. They are merged into the next Region, so that the key is
//! no boundary any more.

use std::time::Instant;

use serde_json::{Value, json};

use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::ApiRequest;
use crate::session::Session;

/// Regions per request, as in tikv/pd's tool.
const PAGE: &str = "8192";
/// Length of the row's ID and the byte behind it.
const ROW_LEN: usize = 9;

pub fn command() -> Command {
    Command::new(
        "invalid-tiflash-key",
        "[--limit=8192] [--auto-fix]",
        "find regions that end at a key which TiFlash cannot read",
        Work::Flow(|session, args| Box::pin(find(session, args))),
    )
    .flag(Flag::text("limit", Some(PAGE), "number of regions per request"))
    .flag(Flag::switch("auto-fix", None, "merge each of them into the next region"))
}

async fn find(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let limit = super::number_or(args.flag("limit").unwrap_or(PAGE), "limit should be a number")?.max(1);
    let began = Instant::now();
    let (mut start, mut scanned, mut results) = (String::new(), 0, Vec::new());
    loop {
        let path = format!("/pd/api/v1/regions/key?key={start}&format=hex&limit={limit}");
        let page = json_of(&session, &args, path).await?;
        let regions = page["regions"].as_array().map(Vec::as_slice).unwrap_or_default();
        scanned += regions.len();
        for region in regions {
            let end = region["end_key"].as_str().unwrap_or_default();
            let Some(table) = table_of_invalid_key(end) else { continue };
            let (status, description) = if args.is_set("auto-fix") {
                merge(&session, &args, &region["id"], end).await
            } else {
                ("merge_skipped", String::new())
            };
            let mut result =
                json!({ "region_id": region["id"], "key": end, "table_id": table, "status": status });
            if !description.is_empty() {
                result["description"] = description.into();
            }
            results.push(result);
        }
        let end = regions.last().and_then(|region| region["end_key"].as_str()).unwrap_or_default();
        // If the end key does not rise, the loop would never stop.
        if end <= start.as_str() {
            break;
        }
        start = end.to_owned();
    }
    let found = json!({
        "scan_count": scanned,
        "scan_duration": format!("{:?}", began.elapsed()),
        "count": results.len(),
        "results": results,
    });
    Ok(CommandOutput::json(format!("{found:#}"), None))
}

async fn json_of(session: &Session, args: &Args, path: String) -> Result<Value, Failure> {
    let response = super::region::get(args, path, "Error during region scan: ").send(session).await?;
    serde_json::from_str(&response.text)
        .map_err(|error| Failure::local(format!("Error during region scan: {error}\n")))
}

/// Requests the merge of a Region into the next one, which begins at `end`. Returns the status and its
/// description.
async fn merge(session: &Session, args: &Args, region: &Value, end: &str) -> (&'static str, String) {
    let request = async {
        let next = json_of(session, args, format!("/pd/api/v1/region/key/{end}?format=hex")).await?;
        let target = &next["id"];
        let body = json!({ "name": "merge-region", "source_region_id": region, "target_region_id": target });
        ApiRequest::post("/pd/api/v1/operators", body).send(session).await?;
        Ok::<String, Failure>(format!("merge request sent for region {region} and region {target}"))
    };
    match request.await {
        Ok(description) => ("merge_request_sent", description),
        Err(failure) => ("merge_failed", failure.words.trim_end().to_owned()),
    }
}

/// The ID of the table if TiFlash cannot read this key of a Region, which is in hex.
fn table_of_invalid_key(key: &str) -> Option<i64> {
    let key = decoded(&hex::decode(key).ok()?)?;
    let (table, row) = key.strip_prefix(b"t")?.split_first_chunk::<8>()?;
    let row = row.strip_prefix(b"_r")?;
    let is_invalid = row.len() == ROW_LEN && row.last() != Some(&0);
    // The sign bit is inverted, so that negative numbers come first.
    is_invalid.then(|| (u64::from_be_bytes(*table) ^ (1 << 63)).cast_signed())
}

/// Undoes the memcomparable encoding: groups of 8 bytes, each followed by a marker for the number of padding
/// bytes.
fn decoded(encoded: &[u8]) -> Option<Vec<u8>> {
    let mut key = Vec::with_capacity(encoded.len());
    for group in encoded.chunks(9) {
        let (bytes, marker) = (group.get(..8)?, group.get(8)?);
        let filling = usize::from(u8::MAX - marker);
        key.extend_from_slice(bytes.get(..8_usize.checked_sub(filling)?)?);
        if filling > 0 {
            return Some(key);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::keyspace_range::encoded;
    use super::table_of_invalid_key;

    #[test]
    fn only_row_keys_with_one_more_byte_are_found() {
        let key = |row: &[u8]| {
            let table = (713_131_u64 ^ (1 << 63)).to_be_bytes();
            hex::encode_upper(encoded(&[&b"t"[..], &table, b"_r", row].concat()))
        };
        assert_eq!(table_of_invalid_key(&key(b"12345678\x01")), Some(713_131));
        for row in [&b"12345678"[..], b"12345678\0", b"12345678\x01\x01", b""] {
            assert_eq!(table_of_invalid_key(&key(row)), None, "{row:?}");
        }
        assert_eq!(
            (table_of_invalid_key(""), table_of_invalid_key("74"), table_of_invalid_key("x")),
            (None, None, None)
        );
    }
}
