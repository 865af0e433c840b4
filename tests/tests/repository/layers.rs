//! Checks the layers of the crates. Dependencies may only point to a lower layer, and the planner must stay a pure
//! state machine.
//!
//! ARCHITECTURE.md says what each crate must not know. This test checks what the manifests show.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// The layer of each crate. A crate may only use crates of lower layers. This is also true for its tests, because
/// otherwise it would depend on the programs above it.
const LAYERS: [(&str, u8); 13] = [
    ("proto", 0),
    ("disk", 0),
    ("input", 0),
    ("api", 0),
    ("tls", 0),
    ("scheduler", 1),
    ("raft-core", 1),
    ("dashboard", 1),
    ("pd-client", 1),
    ("pd-server", 2),
    ("store", 2),
    ("tests", 3),
    ("fuzz", 3),
];

/// The modules of pd-server from the lowest layer to the highest. A module may only use those of lower layers.
const MODULES: &[&[&str]] = &[
    &[
        "address",
        "allocator",
        "clock_check",
        "keys",
        "limits",
        "machine",
        "metrics",
        "redaction",
        "rpcs",
        "term",
        "trail",
        "wall_clock",
    ],
    &["connection", "state"],
    &["access", "etcd", "ids", "keyspaces", "restore", "tso"],
    &["gc", "take_over"],
    &["data_folder"],
    &["config"],
    &["author", "member", "placement_rules", "resource_control"],
    &["leadership", "logging", "region_labels"],
    &["regions", "service_middleware"],
    &["adopt"],
    &["pd"],
    &["cluster"],
    &["health", "hot_history"],
    &["app_state"],
    &["grpc"],
    &["http"],
    &["lease_log", "page"],
    &["server"],
];

/// The only folders and files that use a module of a higher layer, each with that module. So these are all cycles.
const CYCLES: [(&str, &str); 1] = [
    // A leader that is to be removed transfers leadership first, and each leader term looks after the members.
    ("member/", "leadership"),
];

/// Folders and files in `pd-server/src` that may take all of `AppState`. Handlers name the parts that they use.
const SEE_ALL_OWNERS: [&str; 5] = [
    // These build the routes and services.
    "app_state.rs",
    "server.rs",
    "grpc/services.rs",
    "http/mod.rs",
    // The data of the web page comes from nearly all owners.
    "page/",
];

/// Folders and files in `grpc/` and `http/` that may take `Pd`, which has all parts of a member. They describe the member
/// itself, or answer on followers, too. All others get their owners from `AppState` or from the leader session.
const SEE_THE_MEMBER: [&str; 4] = ["grpc/members.rs", "grpc/pd.rs", "grpc/safe_points.rs", "http/metrics/"];

/// Names that only the edge of pd-server may use, each after its crate: messages of the gRPC API, and the statuses of
/// answers. All other modules have types and errors of their own.
const OF_THE_EDGE: [(&str, &str); 4] =
    [("proto::", "pdpb"), ("proto::", "etcdserverpb"), ("tonic::", "Status"), ("http::", "StatusCode")];

/// The edge of pd-server: folders and files in `pd-server/src`.
const EDGE: [&str; 7] = [
    "grpc/",
    "http/",
    // Services between the members. `grpc/` has those for stores and clients.
    "member/service.rs",
    "regions/service.rs",
    // The client of `member/service.rs`. It compares the lists of members that it receives.
    "member/joining.rs",
    // A member is stored as a `pdpb::Member` (docs/data-format.md).
    "member/member_records.rs",
    // The last heartbeat of a store is kept as it was received, because `GetStore` returns all of it.
    "cluster/stores.rs",
];

/// Crates that would give the planner a clock, threads, network access or a log. `cargo tree` must not list them.
const NOT_IN_THE_PLANNER: [&str; 13] = [
    "tokio",
    "futures",
    "tonic",
    "prost",
    "axum",
    "hyper",
    "tracing",
    "log",
    "prometheus",
    "rand",
    "redb",
    "rustix",
    "proto",
];

/// Functions and types that clippy must forbid in the planner. They read clocks, use the machine or start threads, or
/// are hash maps, whose order differs from run to run.
const FORBIDDEN_METHODS: [&str; 5] = [
    "std::time::Instant::now",
    "std::time::SystemTime::now",
    "std::thread::spawn",
    "std::fs::read",
    "std::env::var",
];
const FORBIDDEN_TYPES: [&str; 2] = ["std::collections::HashMap", "std::collections::HashSet"];

/// A dependency of one crate on another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Arrow {
    from: String,
    to: String,
    /// `normal`, `dev` or `build`.
    kind: String,
}

#[test]
fn every_arrow_points_down() -> Result<()> {
    let metadata = metadata()?;
    let arrows = arrows(&metadata)?;
    ensure!(arrows.len() >= 10, "only {} arrows read: is the metadata understood?", arrows.len());
    let wrong = wrong_arrows(&arrows);
    ensure!(wrong.is_empty(), "these point up or sideways: {wrong:?}");
    println!("{} arrows, all down", arrows.len());
    Ok(())
}

#[test]
fn every_crate_has_a_layer() -> Result<()> {
    let members: BTreeSet<String> = packages(&metadata()?)?.into_keys().collect();
    let layers: BTreeSet<String> = LAYERS.iter().map(|(name, _)| name.to_string()).collect();
    ensure!(members == layers, "workspace {members:?}, layers {layers:?}");
    Ok(())
}

#[test]
fn only_ci_and_the_playground_build_tests() -> Result<()> {
    let manifest: toml::Value = read_toml("Cargo.toml")?;
    let built = manifest["workspace"]["default-members"].as_array().context("default-members")?;
    ensure!(
        built.iter().all(|member| !matches!(member.as_str(), Some("tests" | "fuzz"))),
        "`tests` or `fuzz` is a default member: {built:?}"
    );
    ensure!(built.len() == LAYERS.len() - 2, "a crate is missing from the default members: {built:?}");
    Ok(())
}

#[test]
fn an_arrow_up_or_sideways_is_found() {
    let arrow = |from: &str, to: &str| Arrow { from: from.into(), to: to.into(), kind: "dev".into() };
    let up = arrow("scheduler", "pd-server");
    let sideways = arrow("store", "pd-server");
    let down = arrow("store", "raft-core");
    assert_eq!(wrong_arrows(&[up.clone(), sideways.clone(), down]), vec![up, sideways]);
}

#[test]
fn modules_of_pd_server_use_lower_layers_only() -> Result<()> {
    let source = root().join("pd-server/src");
    let layers: BTreeMap<&str, usize> = MODULES
        .iter()
        .enumerate()
        .flat_map(|(layer, modules)| modules.iter().map(move |module| (*module, layer)))
        .collect();
    let (mut count, mut upwards) = (0, BTreeSet::new());
    for file in rust_files(&source)? {
        let path = file.strip_prefix(&source)?.to_string_lossy().into_owned();
        let module = path.split(['/', '.']).next().unwrap_or_default();
        // These files may use all modules: the roots of the crate, tests, and the targets for fuzzing.
        if ["lib", "main", "fuzz"].contains(&module) || path.contains("tests") || path.ends_with("fuzz.rs") {
            continue;
        }
        let layer = *layers.get(module).with_context(|| format!("{module} has no layer in this test"))?;
        let text = fs::read_to_string(&file)?;
        for used in uses(&code_of(&text), "crate::") {
            let Some(below) = layers.get(used) else { continue };
            if used != module && *below >= layer {
                let cycle = CYCLES.into_iter().find(|(place, to)| path.starts_with(place) && *to == used);
                upwards.insert(
                    cycle.with_context(|| format!("{path} uses {used}, which is in no lower layer"))?,
                );
            }
            count += 1;
        }
    }
    ensure!(count > 300, "only {count} uses were read");
    ensure!(upwards == BTreeSet::from(CYCLES), "only these cycles are left: {upwards:?}");
    Ok(())
}

#[test]
fn handlers_take_only_parts_of_the_app_state() -> Result<()> {
    let source = root().join("pd-server/src");
    let mut needed = BTreeSet::new();
    for file in rust_files(&source)? {
        let path = file.strip_prefix(&source)?.to_string_lossy().into_owned();
        // The type of a router gives its handlers no access.
        let code = code_of(&fs::read_to_string(&file)?)
            .replace("use crate::app_state::AppState;", "")
            .replace("Router<AppState>", "");
        if code.contains("AppState") && !path.contains("tests") {
            let place = SEE_ALL_OWNERS.into_iter().find(|place| path.starts_with(*place));
            needed.insert(place.with_context(|| format!("{path} takes all of AppState: name the parts"))?);
        }
    }
    ensure!(needed == BTreeSet::from(SEE_ALL_OWNERS), "only these take all of AppState: {needed:?}");
    Ok(())
}

#[test]
fn few_handlers_take_all_parts_of_the_member() -> Result<()> {
    let source = root().join("pd-server/src");
    let mut needed = BTreeSet::new();
    for file in [rust_files(&source.join("grpc"))?, rust_files(&source.join("http"))?].concat() {
        let path = file.strip_prefix(&source)?.to_string_lossy().into_owned();
        if code_of(&fs::read_to_string(&file)?).contains("crate::pd::") && !path.contains("tests") {
            let place = SEE_THE_MEMBER.into_iter().find(|place| path.starts_with(*place));
            needed.insert(place.with_context(|| format!("{path} takes all of Pd: name the owners"))?);
        }
    }
    ensure!(needed == BTreeSet::from(SEE_THE_MEMBER), "only these take all of Pd: {needed:?}");
    Ok(())
}

#[test]
fn only_the_edge_knows_messages_and_statuses() -> Result<()> {
    let source = root().join("pd-server/src");
    let mut needed = BTreeSet::new();
    for file in rust_files(&source)? {
        let path = file.strip_prefix(&source)?.to_string_lossy().into_owned();
        if path.contains("tests") {
            continue;
        }
        let code = code_of(&fs::read_to_string(&file)?);
        for (owner, name) in OF_THE_EDGE {
            if !uses(&code, owner).contains(&name) {
                continue;
            }
            let place = EDGE.into_iter().find(|place| path.starts_with(*place));
            let place = place.with_context(|| format!("{path} names {owner}{name}, which is of the edge"))?;
            needed.insert(place);
        }
    }
    ensure!(needed == BTreeSet::from(EDGE), "only these belong to the edge: {needed:?}");
    Ok(())
}

/// A source file without comments and test modules.
fn code_of(text: &str) -> String {
    let mut lines = text.lines().filter(|line| !line.trim_start().starts_with("//")).peekable();
    let mut code = String::new();
    while let Some(line) = lines.next() {
        let is_test = line.trim_start() == "#[cfg(test)]";
        if is_test && lines.peek().is_some_and(|next| next.contains("mod ") && next.ends_with('{')) {
            // The module ends at the first brace that is indented like its attribute.
            let end = line.replace("#[cfg(test)]", "}");
            lines.by_ref().find(|line| *line == end);
            continue;
        }
        code.push_str(line);
        code.push('\n');
    }
    code
}

/// Returns the items of a crate that `code` names, as `owner::a` or as `owner::{a::x, b}`. `owner` ends with `::`.
fn uses<'a>(code: &'a str, owner: &str) -> Vec<&'a str> {
    let name =
        |text: &str| text.len() - text.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_').len();
    let mut found = Vec::new();
    for rest in code.split(owner).skip(1) {
        let Some(list) = rest.strip_prefix('{') else {
            found.push(&rest[..name(rest)]);
            continue;
        };
        let (mut depth, mut at_start) = (0, true);
        for (at, c) in list.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => at_start = true,
                _ if at_start && !c.is_whitespace() => {
                    found.push(&list[at..at + name(&list[at..])]);
                    at_start = false;
                }
                _ => {}
            }
        }
    }
    found
}

#[test]
fn uses_are_found_in_braces_and_after_tests() {
    let text = "use crate::a::{x, y};\nuse crate::{\n    b::{u, v},\n    c,\n};\n// crate::no\n#[cfg(test)]\nmod tests {\n    \
                use crate::no;\n    fn f() {\n    }\n}\n#[cfg(test)]\nmod more;\nfn g() { crate::d::h() }\n";
    assert_eq!(uses(&code_of(text), "crate::"), ["a", "b", "c", "d"]);
    assert_eq!(uses("use proto::{metapb::Store, pdpb as wire};", "proto::"), ["metapb", "pdpb"]);
}

#[test]
fn the_planner_links_nothing_that_waits_or_talks() -> Result<()> {
    let tree = cargo(&["tree", "-p", "scheduler", "-e", "normal", "--prefix", "none", "--format", "{p}"])?;
    let used: BTreeSet<&str> = tree.lines().filter_map(|line| line.split_whitespace().next()).collect();
    ensure!(used.contains("scheduler") && used.contains("bytes"), "`cargo tree` is not understood:\n{tree}");
    let foreign: Vec<&&str> = used.iter().filter(|name| NOT_IN_THE_PLANNER.contains(name)).collect();
    ensure!(foreign.is_empty(), "scheduler links {foreign:?}:\n{tree}");
    Ok(())
}

#[test]
fn clippy_keeps_clocks_chance_and_hash_order_out_of_the_planner() -> Result<()> {
    let config = read_toml("scheduler/clippy.toml")?;
    let methods = disallowed(&config, "disallowed-methods")?;
    let types = disallowed(&config, "disallowed-types")?;
    for path in FORBIDDEN_METHODS {
        ensure!(methods.contains(path), "disallowed-methods lacks {path}");
    }
    for path in FORBIDDEN_TYPES {
        ensure!(types.contains(path), "disallowed-types lacks {path}");
    }
    // Tests may start threads, because several threads read the planner's data.
    let sources = rust_files(&root().join("scheduler/src"))?;
    for source in sources.into_iter().filter(|path| !path.ends_with("tests.rs")) {
        let text = fs::read_to_string(&source)?;
        let lifted =
            ["allow(clippy::disallowed", "expect(clippy::disallowed"].iter().any(|lift| text.contains(lift));
        ensure!(!lifted, "{} lifts the ban", source.display());
    }
    Ok(())
}

#[test]
fn every_crate_obeys_the_lints_of_the_workspace() -> Result<()> {
    for (name, _) in LAYERS {
        let manifest = read_toml(&format!("{name}/Cargo.toml"))?;
        let inherited = manifest.get("lints").and_then(|lints| lints.get("workspace"));
        ensure!(inherited.and_then(toml::Value::as_bool) == Some(true), "{name} has lints of its own");
    }
    Ok(())
}

fn wrong_arrows(arrows: &[Arrow]) -> Vec<Arrow> {
    let layers: BTreeMap<&str, u8> = LAYERS.into_iter().collect();
    let points_down = |arrow: &Arrow| match (layers.get(arrow.from.as_str()), layers.get(arrow.to.as_str())) {
        (Some(from), Some(to)) => from > to,
        _ => false,
    };
    arrows.iter().filter(|arrow| !points_down(arrow)).cloned().collect()
}

/// Returns the dependencies between crates of the workspace.
fn arrows(metadata: &Value) -> Result<Vec<Arrow>> {
    let packages = packages(metadata)?;
    let mut arrows = Vec::new();
    for (from, package) in &packages {
        for dependency in package["dependencies"].as_array().context("dependencies")? {
            let to = dependency["name"].as_str().context("a dependency's name")?;
            // A crate may depend on itself in its tests. This does not count.
            if packages.contains_key(to) && to != from {
                let kind = dependency["kind"].as_str().unwrap_or("normal");
                arrows.push(Arrow { from: from.clone(), to: to.to_string(), kind: kind.to_string() });
            }
        }
    }
    Ok(arrows)
}

fn packages(metadata: &Value) -> Result<BTreeMap<String, &Value>> {
    let list = metadata["packages"].as_array().context("packages")?;
    list.iter().map(|package| Ok((package["name"].as_str().context("name")?.to_string(), package))).collect()
}

fn metadata() -> Result<Value> {
    Ok(serde_json::from_str(&cargo(&["metadata", "--no-deps", "--format-version", "1"])?)?)
}

fn cargo(arguments: &[&str]) -> Result<String> {
    let program = std::env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let output = Command::new(program).args(arguments).arg("--offline").current_dir(root()).output()?;
    if !output.status.success() {
        bail!("cargo {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8(output.stdout)?)
}

fn disallowed(config: &toml::Value, key: &str) -> Result<BTreeSet<String>> {
    let entries = config.get(key).and_then(toml::Value::as_array).with_context(|| format!("no {key}"))?;
    let path = |entry: &toml::Value| {
        let table = entry.get("path").unwrap_or(entry);
        table.as_str().map(str::to_string).with_context(|| format!("{key}: {entry}"))
    };
    entries.iter().map(path).collect()
}

fn read_toml(path: &str) -> Result<toml::Value> {
    let text = fs::read_to_string(root().join(path)).with_context(|| path.to_string())?;
    Ok(toml::Value::Table(toml::from_str(&text).with_context(|| path.to_string())?))
}

fn rust_files(folder: &Path) -> Result<Vec<std::path::PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(rust_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(files)
}

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}
