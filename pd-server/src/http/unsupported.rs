//! Names of tikv/pd that this server does not have. The refusal lists the names that exist, so that nobody searches for
//! a typing error.

use scheduler::SchedulerName;

/// Operators that exist here.
const OPERATORS: &str = "transfer-leader, transfer-region, transfer-peer, add-peer, add-learner, remove-peer, \
                         merge-region, split-region, scatter-region";
/// Operators of tikv/pd that do not exist here.
const OPERATORS_MISSING: [&str; 1] = ["scatter-regions"];

/// The refusal for an operator that only tikv/pd has. `None` for other names.
pub fn operator(name: &str) -> Option<String> {
    OPERATORS_MISSING.contains(&name).then(|| refusal(name, OPERATORS))
}

/// The refusal for an unknown scheduler.
pub fn no_scheduler(name: &str) -> String {
    let exist: Vec<&str> = SchedulerName::ALL.iter().map(|scheduler| scheduler.name()).collect();
    refusal(name, &exist.join(", "))
}

fn refusal(name: &str, exist: &str) -> String {
    format!("{name} does not exist here; those that exist: {exist}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_that_only_tikv_pd_has_is_refused_with_the_others() {
        assert!(operator("scatter-regions").unwrap().contains("transfer-peer"));
        assert_eq!((operator("transfer-peer"), operator("merge-region")), (None, None));
        assert!(OPERATORS_MISSING.iter().all(|name| !OPERATORS.contains(name)));
    }
}
