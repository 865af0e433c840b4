//! The steps that several checks and explanations suggest.

use std::fmt::Display;

use api::{Code, Step};

pub fn show_stores() -> Step {
    Step::command("pd-ctl -o table store", "show the state of each store")
}

pub fn show_store(id: impl Display) -> Step {
    Step::command(format!("pd-ctl -o table store {id}"), "show its address and state")
}

pub fn show_members() -> Step {
    Step::command("pd-ctl -o table member", "show the state of each member")
}

/// Unlike [`show_members`], this works without a leader.
pub fn ping_members() -> Step {
    Step::command("pd-ctl -o table health", "show which members respond")
}

pub fn show_rules() -> Step {
    Step::command("pd-ctl rules", "show what the rules require")
}

pub fn show_label_rules() -> Step {
    Step::command("pd-ctl -o table config region-label show", "list the rules that pin regions")
}

pub fn show_recovery() -> Step {
    Step::command("pd-ctl -o table unsafe remove-failed-stores show", "show its progress")
}

pub fn oldest_transaction() -> Step {
    let query = "select * from information_schema.cluster_tidb_trx order by start_time limit 1";
    Step::command(query, "in TiDB: find the oldest transaction")
}

pub fn make_room() -> Step {
    Step::words("free disk space on those stores, or add a store")
}

pub fn restore_default(item: &str, value: impl Display) -> Step {
    Step::command(format!("pd-ctl config set {item} {value}"), "restore the default")
}

pub fn preview(item: &str, value: impl Display) -> Step {
    Step::command(format!("pd-ctl plan set {item} {value}"), "preview the effect")
}

/// A change that can move or remove many replicas, after its preview.
pub fn previewed_change(item: &str, value: impl Display) -> [Step; 2] {
    let change = Step::command(format!("pd-ctl config set {item} {value}"), "make the change");
    [preview(item, &value), change.only_if("the preview is right")]
}

/// PD does not know who has halted scheduling. After a restore, the old configuration can ask for fewer
/// replicas, and PD would remove the others immediately.
pub fn resume_scheduling() -> [Step; 2] {
    previewed_change("halt-scheduling", false)
}

pub fn resume_checker(checker: impl Display) -> Step {
    Step::command(format!("pd-ctl checker resume {checker}"), "let it work again")
}

pub fn mute(code: Code, time: &str, condition: &str) -> Step {
    Step::command(format!("pd-ctl mute {code} --for {time}"), "hide this problem").only_if(condition)
}

/// Keeps the first of equal steps.
pub fn unique(steps: impl IntoIterator<Item = Step>) -> Vec<Step> {
    let mut kept = Vec::new();
    for step in steps {
        if !kept.contains(&step) {
            kept.push(step);
        }
    }
    kept
}
