use std::collections::BTreeSet;

use pd_front::Need::{Admin, Nothing, Operate, Read};

use super::*;

fn table() -> RouteTable {
    RouteTable::new(crate::routes(), &["/dashboard", "/pd/ui", "/ops/pd"].map(str::to_owned)).unwrap()
}

/// Makes each change of a policy visible in a review. The tests of roles read the file too.
#[test]
fn generated_table_of_policies_is_current() {
    let mut rows = BTreeMap::new();
    for route in crate::routes() {
        let flags = [
            ("large-body", route.has_large_body),
            ("moves-leadership", route.moves_leadership),
            ("no-rate-limit", route.name.is_none()),
        ];
        let flags: Vec<&str> =
            flags.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect();
        let flags = if flags.is_empty() { "-".to_owned() } else { flags.join(",") };
        let Route { method, lane, label, .. } = &route;
        for query in [""].into_iter().chain(route.has_dry_run.then_some("?dry-run=1")) {
            let Policy { need, responder, audit, cost, .. } =
                route.policy_of(&format!("/{query}").parse().unwrap());
            let (path, label) = (format!("{}{query}", route.path), label.unwrap_or("-"));
            let row = format!(
                "{method}\t{path}\t{need:?}\t{responder:?}\t{audit:?}\t{cost:?}\t{lane:?}\t{flags}\t{label}\n"
            );
            assert_eq!(rows.insert((path, method.to_string()), row), None, "a route is declared twice");
        }
    }
    let head = "# method\troute\trole\tresponder\taudit\tcost\tlane\tflags\tlabel in tikv/pd\n";
    let text = head.to_owned() + &rows.into_values().collect::<String>();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/policies.tsv");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &text).unwrap();
    }
    let found = std::fs::read_to_string(path).unwrap();
    let (now, before) = (text.lines().collect::<BTreeSet<_>>(), found.lines().collect());
    assert!(
        text == found,
        "run `make generate`: {:#?}",
        now.symmetric_difference(&before).collect::<Vec<_>>()
    );
}

#[test]
fn a_request_needs_the_role_of_the_route_that_handles_it() {
    let table = table();
    for (request, need) in [
        ("GET /pd/api/v1/store/4", Some(Read)),
        ("DELETE //pd/api//v1/store/4", Some(Admin)),
        ("DELETE /pd/api/v1/store/%34", Some(Admin)),
        ("DELETE /pd/api/v1/%73tore/4", None),
        ("DELETE /pd/api/v1/config/rule/pd/api", Some(Operate)),
        ("PUT /pd/api/v1/config", Some(Operate)),
        ("GET /livez", Some(Nothing)),
        ("POST /livez", Some(Read)),
        ("GET /nothing", None),
        ("GET /x/pd/api/pd/api/v2/audit", None),
        ("HEAD /pd/api/v2/audit", Some(Admin)),
        ("OPTIONS /pd/api/v2/audit", Some(Admin)),
        ("GET /ops/pd/pd/api/v2/audit", Some(Admin)),
        ("GET //dashboard/pd/api/v2/audit", Some(Admin)),
        ("GET /dashboard", Some(Read)),
        ("GET /ops/pd/assets/a/b.js", Some(Read)),
        ("GET /dashboard/livez", Some(Read)),
        ("GET /dashboard/pd/api/v1/ping", Some(Nothing)),
        ("POST /dashboard/pd/api/v1/config", Some(Read)),
        ("GET /pd/api/v2/docs/pd/api/v1/ping", Some(Read)),
        ("POST /pd/api/v1/config/placement-rule?dry-run=1&partial=true", Some(Read)),
        ("POST /pd/api/v1/config/rules?dry-run=0&dry-run=1", Some(Operate)),
        ("POST /pd/api/v1/config/rules/batch?x=&dry-run=1", Some(Operate)),
        ("POST /pd/api/v1/config/schedule?dry-run=1", Some(Operate)),
    ] {
        let (method, uri) = request.split_once(' ').unwrap();
        let mut uri = uri.parse().unwrap();
        let found = table.find(&method.parse().unwrap(), &mut uri);
        assert_eq!(found.map(|found| found.route.policy_of(&uri).need), need, "{request}");
    }
}

#[test]
fn every_route_counts_as_published_exactly_below_the_public_prefixes() {
    let table = table();
    for route in crate::routes().iter().filter(|route| !route.path.starts_with(dashboard::PREFIX)) {
        let path = route.path.replace(['{', '*', '}'], "");
        for (prefix, expected) in
            [("", false), ("/pd/ui", false), ("/dashboard", true), ("//dashboard", true), ("/ops/pd", true)]
        {
            let found = table.find(&route.method, &mut format!("{prefix}{path}").parse().unwrap());
            assert_eq!(found.map(|found| found.is_published), Some(expected), "{prefix}{path}");
        }
    }
}

#[test]
fn double_slashes_are_removed_only_from_the_path() {
    let single = |text: &str| single_slashes(&text.parse().unwrap()).unwrap().to_string();
    assert_eq!(single("//pd///api/v1/stores?state=//"), "/pd/api/v1/stores?state=//");
    assert_eq!(single("/pd//api%2F%2Fx"), "/pd/api%2F%2Fx");
}

#[test]
fn only_what_is_served_can_be_rate_limited() {
    let table = table();
    for path in ["/pd/api/v1/store/4", "/pd/api/v1/store/{id}"] {
        assert_eq!(table.limit_name("get", path).as_deref(), Some("GET /pd/api/v1/store/{id}"));
    }
    for (method, path) in
        [("GET", "/pd/api/v1/service-middleware/config"), ("GET", "/none"), ("EAT", "/metrics")]
    {
        assert_eq!(table.limit_name(method, path), None, "{method} {path}");
    }
}

#[test]
fn the_openapi_document_has_exactly_the_documented_routes() {
    let document = serde_json::to_value(crate::v2::document()).unwrap();
    let mut described = BTreeSet::new();
    for (path, operations) in document["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            assert!(operation["summary"].is_string() && operation["responses"]["200"].is_object(), "{path}");
            described.insert(format!("{} {path}", method.to_uppercase()));
        }
    }
    let routes = crate::routes().into_iter().filter(|route| route.document.is_some());
    assert_eq!(described, routes.filter_map(|route| route.name).collect());
    for reference in document.to_string().split("#/components/schemas/").skip(1) {
        let name = reference.split('"').next().unwrap();
        assert!(document["components"]["schemas"][name].is_object(), "the schema {name} is missing");
    }
}
