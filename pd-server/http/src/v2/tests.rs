//! Compares the OpenAPI document with the routes.

use std::collections::BTreeSet;
use std::path::Path;

use super::*;

/// How a route is registered that does not come with its description.
const REGISTERED: &str = ".route(\"/pd/api/v2/";

#[test]
fn each_route_is_in_the_document_with_its_answers() {
    let (_, document) = described();
    let sources = [include_str!("../readiness.rs"), include_str!("../../../../dashboard/src/routes.rs")];
    let apart = sources.iter().flat_map(|source| source.split(REGISTERED).skip(1));
    let apart: BTreeSet<&str> = apart.filter_map(|rest| rest.split('"').next()).collect();
    assert!(apart.contains("readyz") && apart.contains("stores"), "{apart:?}");
    for name in apart {
        assert!(document.paths.paths.contains_key(&format!("/pd/api/v2/{name}")), "{name} is not described");
    }
    for (path, item) in &document.paths.paths {
        let get = item.get.as_ref().unwrap();
        assert!(get.responses.responses.contains_key("200"), "{path}");
        assert!(get.summary.is_some(), "{path} says what it is for");
    }
}

/// The test above reads only certain files, so no other file may register routes. Some of tikv/pd's own resources have this
/// prefix, too.
#[test]
fn no_other_file_registers_routes_of_this_api() {
    let others = [
        "readiness.rs",
        "v2/tests.rs",
        "http/affinity_groups.rs",
        "http/gc.rs",
        "http/keyspaces.rs",
        "http/maintenance.rs",
    ];
    let mut folders = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("src")];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if !others.iter().any(|other| path.ends_with(other)) {
                assert!(!std::fs::read_to_string(&path).unwrap_or_default().contains(REGISTERED), "{path:?}");
            }
        }
    }
}

#[test]
fn each_reference_in_the_document_can_be_followed() {
    let (_, document) = described();
    let text = serde_json::to_string(&document).unwrap();
    let schemas = &document.components.as_ref().unwrap().schemas;
    for reference in text.split("#/components/schemas/").skip(1) {
        let name = reference.split('"').next().unwrap();
        assert!(schemas.contains_key(name), "{name} is missing");
    }
    assert!(schemas.contains_key("Health") && schemas.contains_key("Why") && schemas.contains_key("KeyMap"));
}
