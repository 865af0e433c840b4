//! Checks which rules apply to which keys, and which rules are refused.

use bytes::Bytes;

use super::*;
use crate::config::KeyRange;
use crate::model::StoreLabel;
use crate::operator::TargetRole;

fn rule(name: &str, range: (&str, &str)) -> PlacementRule {
    let (group, id) = name.split_once('/').unwrap();
    PlacementRule {
        start_key: Bytes::copy_from_slice(range.0.as_bytes()),
        end_key: Bytes::copy_from_slice(range.1.as_bytes()),
        ..PlacementRule::new(group, id, TargetRole::Voter, 3)
    }
}

fn overriding(name: &str, range: (&str, &str)) -> PlacementRule {
    PlacementRule { is_override: true, ..rule(name, range) }
}

fn group(id: &str, index: i64, is_override: bool) -> RuleGroup {
    RuleGroup { id: id.to_owned(), index, is_override }
}

/// The names of the rules that apply to the key.
fn applied(rules: &PlacementRules, key: &str) -> String {
    let end = format!("{key}\0");
    let names = rules.applied_to(key.as_bytes(), end.as_bytes()).unwrap().into_iter().map(|rule| rule.name());
    names.map(|name| name.to_string()).collect::<Vec<_>>().join(" ")
}

fn refused(rule: PlacementRule) -> String {
    PlacementRules::new(vec![rule], Vec::new()).unwrap_err().to_string()
}

#[test]
fn the_key_space_is_cut_at_each_boundary() {
    let all = [rule("pd/default", ("", "")), rule("t/1", ("b", "d")), rule("t/2", ("c", "f"))];
    let rules = PlacementRules::new(all.into(), Vec::new()).unwrap();
    assert_eq!(applied(&rules, ""), "pd/default");
    assert_eq!(applied(&rules, "b"), "pd/default t/1");
    assert_eq!(applied(&rules, "c"), "pd/default t/1 t/2");
    assert_eq!(applied(&rules, "d"), "pd/default t/2");
    assert_eq!(applied(&rules, "f"), "pd/default");
    let keys = |start: &str, end: &str| {
        rules.split_keys(start.as_bytes(), end.as_bytes()).map(Bytes::copy_from_slice).collect::<Vec<_>>()
    };
    assert_eq!(keys("", ""), ["b", "c", "d", "f"]);
    assert_eq!(keys("b", "d"), ["c"]);
    assert_eq!(keys("c", "d"), Vec::<Bytes>::new());
    assert_eq!(rules.applied_to(b"b", b"d"), None, "it must be split first");
    assert_eq!(rules.applied_to(b"f", b"").map(|rules| rules.len()), Some(1));
}

#[test]
fn equal_rule_lists_are_stored_once() {
    let table = |n: u32| rule(&format!("t/{n}"), (&format!("t{n:04}"), &format!("t{:04}", n + 1)));
    let all = std::iter::once(rule("pd/default", ("", ""))).chain((0..1_000).map(table));
    let rules = PlacementRules::new(all.collect(), Vec::new()).unwrap();
    assert_eq!(rules.lists().count(), 2);
    assert_eq!(rules.list_at(b"t0007"), rules.list_at(b"t0999"));
    assert_ne!(rules.list_at(b"t0007"), rules.list_at(b"t1000"));
    assert_eq!(applied(&rules, "t0007"), "pd/default t/7");
}

#[test]
fn a_rule_overrides_the_earlier_ones_of_its_group() {
    let late = PlacementRule { index: 5, ..rule("b/0", ("", "")) };
    let all = vec![
        rule("a/1", ("", "")),
        rule("b/1", ("", "")),
        overriding("b/2", ("k", "")),
        rule("b/3", ("", "")),
        late,
    ];
    let rules = PlacementRules::new(all, Vec::new()).unwrap();
    assert_eq!(applied(&rules, "a"), "a/1 b/1 b/3 b/0");
    assert_eq!(applied(&rules, "k"), "a/1 b/2 b/3 b/0");
}

#[test]
fn a_group_overrides_the_earlier_groups_where_it_has_rules() {
    let all =
        vec![rule("a/1", ("", "")), rule("b/1", ("k", "m")), rule("c/1", ("", "")), rule("z/1", ("", ""))];
    let groups =
        vec![group("b", 2, true), group("a", 1, true), group("z", -1, false), group("unused", 7, true)];
    let rules = PlacementRules::new(all, groups).unwrap();
    assert_eq!(applied(&rules, "a"), "a/1", "group a comes after groups c and z");
    assert_eq!(applied(&rules, "k"), "b/1");
    assert_eq!(applied(&rules, "m"), "a/1");
    let order: Vec<_> = rules.rules().into_iter().map(|rule| rule.group_id).collect();
    assert_eq!(order, ["z", "c", "a", "b"]);
}

#[test]
fn a_wrong_rule_is_refused_with_its_name_and_field() {
    let base = || rule("g/r", ("", ""));
    let of = |role, count| PlacementRule { role, count, ..base() };
    assert_eq!(
        refused(rule("g/r", ("b", "b"))),
        "placement rule g/r: end_key must be greater than start_key"
    );
    assert_eq!(refused(rule("/r", ("", ""))), "placement rule /r: group_id must not be empty");
    assert_eq!(refused(rule("g/", ("", ""))), "placement rule g/: id must not be empty");
    assert_eq!(refused(of(TargetRole::Voter, 0)), "placement rule g/r: count is 0, it must be at least 1");
    assert_eq!(
        refused(of(TargetRole::Leader, 2)),
        "placement rule g/r: count is 2, but a region has one leader"
    );
    let label_constraints = vec![LabelConstraint::is("engine", "tiflash")];
    let witness = PlacementRule { is_witness: true, label_constraints, ..base() };
    assert_eq!(refused(witness), "placement rule g/r: is_witness cannot be combined with engine = tiflash");
    assert_eq!(PlacementRules::new(vec![base(), base()], Vec::new()), Err(RuleError::Twice(base().name())));
    assert_eq!(PlacementRules::new(Vec::new(), Vec::new()), Err(RuleError::NoRule));
    let witnesses = PlacementRule { is_witness: true, count: 2, ..base() };
    assert_eq!(witnesses.check_witnesses(5), Ok(()));
    let few = witnesses.check_witnesses(3).unwrap_err().to_string();
    assert_eq!(few, "placement rule g/r: count is 2, at most 1 replicas may be witnesses");
}

#[test]
fn each_range_needs_a_voter_and_at_most_one_leader() {
    let with = |role, range| PlacementRule { role, count: 1, ..rule("g/x", range) };
    let refused = |rules| PlacementRules::new(rules, Vec::new()).unwrap_err().to_string();
    let followers = with(TargetRole::Follower, ("", ""));
    assert_eq!(
        refused(vec![followers]),
        "keys from \"\" to \"\": no rule asks for a leader or a voter (g/x)"
    );
    let leader = PlacementRule { id: "y".to_owned(), ..with(TargetRole::Leader, ("", "n")) };
    let leaders = vec![leader, with(TargetRole::Leader, ("k", ""))];
    assert_eq!(refused(leaders), "keys from 6B to 6E: the rules ask for more than one leader (g/x, g/y)");
    let gap = vec![rule("g/1", ("", "b")), rule("g/2", ("c", ""))];
    assert_eq!(refused(gap), "keys from 62 to 63: no rule applies");
    let end = vec![rule("g/1", ("", "b"))];
    assert_eq!(refused(end.clone()), "keys from 62 to \"\": no rule applies");
    let hidden = PlacementRules::new(end, Vec::new()).unwrap_err().text(|_| "?".to_owned());
    assert_eq!(hidden, "keys from ? to \"\": no rule applies");
    let late = PlacementRules::new(vec![rule("g/1", ("b", ""))], Vec::new()).unwrap();
    assert_eq!(applied(&late, "a"), "", "tikv/pd accepts this");
}

#[test]
fn keys_of_tables_must_be_encoded() {
    let check = |key: &[u8]| {
        let start_key = Bytes::copy_from_slice(key);
        KeyRange { start_key, end_key: Bytes::new() }.check_encoding().is_ok()
    };
    assert!(check(b""));
    assert!(check(b"t\0\0\0\0\0\0\0\xf8"));
    assert!(check(b"12345678\xff\0\0\0\0\0\0\0\0\xf7"));
    assert!(!check(b"t"));
    assert!(!check(b"12345678\xff"), "a group is missing");
    assert!(!check(b"t\0\0\0\0\0\0\x01\xf8"), "the padding is not zero");
    assert!(!check(b"t\0\0\0\0\0\0\0\x01"), "there is no such marker");
    let range = KeyRange { start_key: Bytes::new(), end_key: Bytes::from_static(b"t") };
    assert_eq!(range.check_encoding(), Err(("end_key", &range.end_key)));
}

#[test]
fn constraints_match_labels_as_in_tikv_pd() {
    let matches = |labels: &[(&str, &str)], constraints: &[(&str, ConstraintOp, &[&str])]| {
        let label = |(key, value): &(&str, &str)| StoreLabel { key: (*key).into(), value: (*value).into() };
        let constraint = |(key, op, values): &(&str, ConstraintOp, &[&str])| {
            let values = values.iter().map(|value| (*value).to_owned()).collect();
            LabelConstraint { key: (*key).into(), op: *op, values }
        };
        let labels: Vec<_> = labels.iter().map(label).collect();
        matches_all(&labels, &constraints.iter().map(constraint).collect::<Vec<_>>())
    };
    use ConstraintOp::{Exists, In, NotExists, NotIn};
    let zone = [("zone", "z1")];
    assert!(matches(&zone, &[("zone", In, &["z1", "z2"])]) && matches(&zone, &[("ZONE", In, &["z1"])]));
    assert!(!matches(&zone, &[("zone", In, &["Z1"])]), "values are compared exactly");
    assert!(!matches(&zone, &[("zone", NotIn, &["z1"])]) && matches(&zone, &[("host", NotIn, &["z1"])]));
    assert!(matches(&zone, &[("zone", Exists, &[])]) && !matches(&zone, &[("zone", NotExists, &[])]));
    assert!(!matches(&[("zone", "")], &[("zone", Exists, &[])]), "an empty value is no label");
    for key in ["engine", "exclusive", "$mode"] {
        let store = [("zone", "z1"), (key, "x")];
        assert!(!matches(&store, &[]) && !matches(&store, &[("zone", In, &["z1"])]), "{key}");
        assert!(matches(&store, &[(key, In, &["x"])]) && matches(&store, &[(key, Exists, &[])]), "{key}");
        assert!(matches(&zone, &[(key, NotIn, &["x"])]), "{key}");
    }
}

#[test]
fn operations_have_the_names_of_tikv_pd() {
    for op in ConstraintOp::ALL {
        assert_eq!(ConstraintOp::of_name(op.name()), Some(op));
    }
    assert_eq!(ConstraintOp::of_name("notin"), None);
}

#[test]
fn only_the_keys_of_changed_rules_are_checked_again() {
    let rules = |more: Vec<PlacementRule>| {
        PlacementRules::new([vec![rule("pd/default", ("", ""))], more].concat(), Vec::new()).unwrap()
    };
    let changed = |new: &PlacementRules, old: &PlacementRules| {
        let text = |key: &Bytes| String::from_utf8(key.to_vec()).unwrap();
        let ranges = new.changed_since(old).into_iter();
        ranges
            .map(|range| format!("{}..{}", text(&range.start_key), text(&range.end_key)))
            .collect::<Vec<_>>()
    };
    let one = rules(vec![rule("t/1", ("b", "d"))]);
    assert_eq!(changed(&one, &PlacementRules::default()), [".."]);
    assert_eq!(changed(&one, &rules(Vec::new())), ["b..d"]);
    assert_eq!(changed(&rules(Vec::new()), &one), ["b..d"]);
    assert_eq!(changed(&rules(vec![rule("t/1", ("b", "d")), rule("t/2", ("x", "z"))]), &one), ["x..z"]);
    let halves = rules(vec![rule("t/1", ("b", "c")), rule("t/2", ("c", "d"))]);
    assert_eq!(changed(&halves, &one), ["c..c"], "one Region must be split");
    assert_eq!(changed(&rules(vec![rule("t/renamed", ("b", "d"))]), &one), Vec::<String>::new());
}
