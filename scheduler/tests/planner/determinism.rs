//! The planner gives the same effects for the same inputs in two processes, byte for byte.

#![expect(clippy::disallowed_methods, reason = "the second process is the subject of this test")]

use std::io::Write;
use std::process::Command;

use crate::simulated::SimCluster;
use scheduler::{
    CheckerName, Config, Input, NodeState, OperatorRequest, RegionEpoch, RegionId, SchedulerName, StoreId,
    StoreWeights, TargetRole, Weight,
};

const SECOND_PROCESS: &str = "SCHEDULER_TEST_SECOND_PROCESS";
const SEED: u64 = 42;

/// A few minutes of a small cluster: it grows, gets a new store, drains one and loses one. Users also send
/// requests.
fn effects() -> String {
    let mut cluster = SimCluster::new(Config::default(), SEED, 4);
    cluster.send(Input::Config(Config { max_store_down_time_ms: 40_000, ..Config::default() }));
    let placements: Vec<_> =
        (0..40u64).map(|n| (vec![n % 3 + 1, (n + 1) % 3 + 1], 5 + n * 13 % 90)).collect();
    cluster.add_regions(&placements);
    cluster.run(20_000);
    cluster.add_store(5);
    cluster.run(10_000);
    cluster.set_state(2, NodeState::Removing);
    // Wait until no Region would lose its majority with the next store.
    cluster.run(30_000);
    cluster.kill(3);
    let epoch = RegionEpoch { conf_ver: 999, version: 1 };
    cluster.send(Input::SplitRequest { region: RegionId(7), epoch, count: 2 });
    cluster.send(Input::AddOperator(OperatorRequest::TransferLeader { region: RegionId(9), to: StoreId(9) }));
    cluster.send(Input::CancelOperator(RegionId(11)));
    let weights = StoreWeights { leader: Weight(2_000), region: Weight(500) };
    cluster.send(Input::StoreWeights { store: StoreId(1), weights });
    cluster.send(Input::PauseScheduler { scheduler: SchedulerName::BalanceRegion, for_ms: 7_000 });
    cluster.send(Input::PauseChecker { checker: CheckerName::Rule, for_ms: 3_000 });
    let targets = vec![
        (StoreId(1), TargetRole::Voter),
        (StoreId(4), TargetRole::Leader),
        (StoreId(5), TargetRole::Voter),
    ];
    cluster.send(Input::AddOperator(OperatorRequest::TransferRegion { region: RegionId(13), targets }));
    cluster.run(2_000);
    cluster.send(Input::CancelAllOperators);
    cluster.run(150_000);
    format!("{:?} {:?}", cluster.effects, cluster.planner.next_wakeup())
}

/// The test starts itself again, and the second process only prints its effects.
#[test]
fn the_same_inputs_give_the_same_effects_in_two_processes() {
    let effects = effects();
    if std::env::var_os(SECOND_PROCESS).is_some() {
        return writeln!(std::io::stdout(), "{effects}").unwrap();
    }
    let name = "determinism::the_same_inputs_give_the_same_effects_in_two_processes";
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output = command.args(["--exact", name, "--nocapture"]).env(SECOND_PROCESS, "1").output().unwrap();
    assert!(String::from_utf8(output.stdout).unwrap().contains(&effects), "the two processes differ");
    for expected in [
        "AdminMoveRegion",
        "EnterJoint",
        "LeaveJoint",
        "TransferLeader",
        "TombstoneDue",
        "BalanceSize",
        "ReplaceDownPeer",
    ] {
        assert!(effects.contains(expected), "the scenario produces no {expected}");
    }
}
