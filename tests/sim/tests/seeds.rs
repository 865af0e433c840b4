//! Checks the invariants in a few fixed seeds, and runs some of them twice to show that they repeat exactly.

#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

use std::path::Path;
use std::process::Command;

fn holds(arguments: &str, expected: &[&str]) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments.split(' ')).output().expect("sim runs");
    let (summary, errors) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{summary}{errors}");
    for kind in expected {
        assert!(summary.contains(&format!("  {kind}\n")), "the seeds had no {kind}:\n{summary}");
    }
}

#[test]
fn members_keep_their_promises() {
    // These seeds draw random faults, because the drills have their own tests, and none of them is a long run.
    holds(
        "--first 20 --seeds 5 --repeat-every 5 --jobs 1",
        &["timestamps", "IDs", "reads and writes", "snapshots", "log purges", "repeated runs"],
    );
}

#[test]
fn stores_keep_their_promises() {
    holds("--seeds 1 --jobs 1 --stores", &["store writes", "Region scans", "splits applied"]);
}

#[test]
fn stores_stop_safely_under_holds() {
    holds(
        "--seeds 2 --repeat-every 2 --jobs 1 --holds",
        &["holds granted", "holds rejected", "stop of a held store", "writes during stops", "repeated runs"],
    );
}

#[test]
fn stores_in_two_data_centres_keep_writing() {
    holds("--seeds 2 --jobs 1 --sites", &["claims of DR Auto-Sync"]);
}

#[test]
fn stores_keep_their_data_when_a_survivor_continues() {
    holds("--seeds 1 --jobs 1 --recovery", &["recoveries", "store writes"]);
}

macro_rules! incidents {
    ($($name:ident: $ingredients:literal => $code:literal,)*) => {$(
        #[test]
        fn $name() {
            holds(concat!("--seeds 1 --incidents --with ", $ingredients), &["incidents", concat!("reports of ", $code)]);
        }
    )*};
}

incidents! {
    incident_the_only_survivor_is_not_blamed: "two-members-lose-disks" => "NO_LEADER",
    incident_a_restore_removes_no_replica: "group-is-lost" => "SCHEDULING_HALTED",
    incident_stores_swap_their_addresses: "store-of-old-version,stores-swap-addresses" => "STORE_REJECTED",
    incident_a_store_loses_its_disk: "store-loses-disk,repairs-off" => "REPLACEMENT_BLOCKED",
    incident_a_store_has_wrong_labels: "store-with-wrong-labels,wrong-location-label" => "LABELS_MISSING",
    incident_regions_of_a_lost_store_elect_no_leader: "regions-elect-no-leader" => "STORE_DOWN",
    incident_a_drain_finds_only_full_disks: "disks-fill,drain" => "STORE_LOW_SPACE",
    incident_a_new_store_takes_an_address: "store-at-taken-address,too-few-replicas" => "NO_REDUNDANCY",
    incident_settings_are_mistyped: "wrong-cluster-version,long-down-time" => "CLUSTER_VERSION_AHEAD",
    incident_dr_is_lost: "dr-stops,forgotten-barrier" => "DR_OUT_OF_SYNC",
}

macro_rules! drills {
    ($($name:ident: $drill:literal,)*) => {$(
        #[test]
        fn $name() {
            holds(concat!("--seeds 1 --drill ", $drill), &["drills"]);
        }
    )*};
}

drills! {
    drill_stalls_of_3_s_pause_no_timestamp: "stalls",
    drill_a_leader_with_a_stuck_disk_is_replaced: "stuck-disk",
    drill_a_leader_that_cannot_apply_is_replaced: "stuck-state",
    drill_a_leader_with_a_slow_disk_is_replaced: "slow-disk",
    drill_a_killed_leader_is_replaced_quickly: "killed-leader",
    drill_a_frozen_leader_is_named: "frozen-leader",
    drill_a_pause_without_an_election_is_explained: "frozen-group",
    drill_a_lost_quorum_names_each_frozen_follower: "frozen-followers",
    drill_a_partitioned_leader_is_named: "partitioned-leader",
    drill_a_lost_follower_costs_nothing: "lost-follower",
    drill_a_transfer_counts_as_planned: "transfer",
    drill_a_failover_needs_no_dns: "silent-dns",
    drill_distant_members_serve_without_a_setting: "distance",
    drill_distant_members_elect_a_leader: "distant-failover",
    drill_restarted_followers_keep_their_promises: "restarted-followers",
    drill_starved_members_keep_their_leader: "starvation",
    drill_leadership_moves_to_where_the_clients_are: "cut-from-clients",
    drill_leadership_stays_when_all_clients_are_gone: "no-clients",
    drill_leadership_does_not_return_to_a_flapping_favourite: "flapping-favourite",
    drill_slow_members_write_and_are_ready: "slow-members",
    drill_a_distant_favourite_takes_over: "distant-favourite",
    drill_leadership_leaves_a_sick_link: "sick-link",
    drill_slow_voters_elect_a_leader: "slow-voters",
    drill_a_leader_can_resign_although_all_disks_are_slow: "slow-transfer",
    drill_slow_members_replace_a_leader_that_cannot_apply: "slow-and-stuck",
}

#[test]
fn the_deliberate_bugs_still_apply() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for patch in std::fs::read_dir(root.join("tests/sim/bugs")).unwrap() {
        let patch = patch.unwrap().path();
        let applied = Command::new("git").args(["apply", "--check"]).arg(&patch).current_dir(&root).status();
        assert!(applied.unwrap().success(), "adapt {} to the code", patch.display());
    }
}
