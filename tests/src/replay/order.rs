//! Lists which lists in a response have no order in tikv/pd, depending on the request. All other lists are
//! compared in order, so that a reversed ranking is found.

/// The lists of one response that come from Go maps, as field names joined with dots. The empty string is the
/// response itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unordered(&'static [&'static str]);

const ALL_ORDERED: Unordered = Unordered(&[]);
const ITSELF: Unordered = Unordered(&[""]);
const STORES: Unordered = Unordered(&["stores"]);
/// `store label` puts labels into a map before it sends them, so their order in the recorded cluster is
/// random.
const STORES_LABELLED_BY_TOOL: Unordered = Unordered(&["stores", "stores.store.labels"]);
/// Lists of Regions have no order even for a single store. tikv/pd joins three trees (leaders, followers and
/// learners), while this project sorts by key.
const REGIONS: Unordered = Unordered(&["regions"]);

/// Beginnings of paths. The first match counts.
const HTTP: [(&str, Unordered); 7] = [
    ("/pd/api/v1/stores", STORES),
    ("/pd/api/v1/labels/stores", STORES),
    ("/pd/api/v1/labels", ITSELF),
    ("/pd/api/v1/regions/check/hist-", ALL_ORDERED),
    ("/pd/api/v1/regions/check/", REGIONS),
    ("/pd/api/v1/regions/store/", REGIONS),
    ("/pd/api/v1/schedulers", ITSELF),
];

/// Beginnings of command lines. The first match counts.
const PDCTL: [(&str, Unordered); 7] = [
    ("label store", STORES_LABELLED_BY_TOOL),
    ("label", ITSELF),
    ("store", STORES_LABELLED_BY_TOOL),
    ("region check", REGIONS),
    ("region store 1 --type", ALL_ORDERED),
    ("region store", REGIONS),
    ("scheduler show", ITSELF),
];

impl Unordered {
    /// For the response to a path.
    #[must_use]
    pub fn http(path: &str) -> Unordered {
        first(&HTTP, path)
    }

    /// For the output of a command line.
    #[must_use]
    pub fn pdctl(line: &str) -> Unordered {
        first(&PDCTL, line)
    }

    /// Whether these field names lead to a list without an order.
    #[must_use]
    pub fn has(self, names: &[&str]) -> bool {
        self.0.iter().any(|list| list.split('.').filter(|name| !name.is_empty()).eq(names.iter().copied()))
    }
}

fn first(table: &[(&str, Unordered)], asked: &str) -> Unordered {
    table.iter().find(|(begins, _)| asked.starts_with(begins)).map_or(ALL_ORDERED, |(_, lists)| *lists)
}

#[cfg(test)]
mod tests {
    use super::Unordered;
    use crate::replay::response::{RecordedResponse, ServerNames, differences};
    use crate::replay::served;

    fn differs(lists: Unordered, recorded: &str, other: &str) -> bool {
        let names = ServerNames::default();
        let masked = |text: &str| RecordedResponse::read(text).masked(&names, lists);
        !differences(&masked(recorded), &masked(other)).is_empty()
    }

    /// Returns the response with the list of this name reversed. An empty name means that the response itself
    /// is the list.
    fn turned(body: &str, list: &str) -> String {
        let mut response = RecordedResponse::read(body);
        let items = if list.is_empty() { Some(&mut response.value) } else { response.value.get_mut(list) };
        items.and_then(serde_json::Value::as_array_mut).expect("a list").reverse();
        let text = response.text();
        assert_ne!(text, body, "the same when turned round");
        text
    }

    #[test]
    fn a_ranking_that_is_turned_round_is_found() {
        let rows = served::http().unwrap();
        let ranked = ["regions/key?", "regions/readflow", "regions/size?limit=2", "regions/cpu"];
        for path in ranked {
            let row =
                rows.iter().find(|row| row.ask.contains(path) && row.response.body.contains("},{\"id\""));
            let row = row.unwrap_or_else(|| panic!("no row of {path}"));
            let lists = Unordered::http(row.parts().1);
            assert!(
                differs(lists, &row.response.body, &turned(&row.response.body, "regions")),
                "{}",
                row.ask
            );
        }
        let bars = rows.iter().find(|row| row.ask.contains("hist-size?bound=20")).expect("bars");
        assert!(differs(
            Unordered::http(bars.parts().1),
            &bars.response.body,
            &turned(&bars.response.body, "")
        ));
        for line in
            ["region topread 2", "region topkeys 2", "region topcpu 2", "region store 1 --type leader"]
        {
            let rows = served::pdctl().unwrap();
            let row = rows.iter().find(|row| row.ask == line).unwrap_or_else(|| panic!("no row of {line}"));
            assert!(differs(Unordered::pdctl(line), &row.body, &turned(&row.body, "regions")), "{line}");
        }
        let records = "[\"the newest\",\"the one before\"]";
        for lists in
            [Unordered::http("/pd/api/v1/operators/records?from=0"), Unordered::pdctl("operator history 0")]
        {
            assert!(differs(lists, records, &turned(records, "")));
        }
    }

    #[test]
    fn lists_that_come_from_a_map_may_have_any_order() {
        let stores = "{\"count\":2,\"stores\":[{\"store\":{\"id\":1}},{\"store\":{\"id\":2}}]}";
        assert!(!differs(Unordered::http("/pd/api/v1/stores?state=0"), stores, &turned(stores, "stores")));
        assert!(!differs(Unordered::pdctl("store check up"), stores, &turned(stores, "stores")));
        let regions = "{\"count\":2,\"regions\":[{\"id\":1},{\"id\":2}]}";
        let check = Unordered::http("/pd/api/v1/regions/check/undersized-region");
        assert!(!differs(check, regions, &turned(regions, "regions")));
        let names = "[\"a\",\"b\"]";
        assert!(!differs(Unordered::pdctl("scheduler show"), names, &turned(names, "")));
    }
}
