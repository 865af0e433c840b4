//! The check for label rules that keep Regions where they are.

use api::{Check, Code};
use input::number_text::count;
use pd_cluster::Cluster;

use super::constructors::bare;
use super::steps;

/// The label rules that keep Regions where they are.
#[derive(Clone, Debug)]
pub struct Denials {
    /// The ID of the first one.
    pub first: String,
    pub count: u64,
}

/// Leaves out the rules that expire. Imports and restores deny scheduling for a limited time, which needs
/// nobody's attention.
pub fn find(cluster: &Cluster) -> Option<Denials> {
    let labels = cluster.region_labels();
    let expires = |id: &str| {
        labels.set.rule(id).is_some_and(|rule| rule.labels.iter().all(|label| !label.ttl.is_empty()))
    };
    let mut denying = labels.compiled.limiting_rules().into_iter().filter(|rule| !expires(&rule.id));
    Some(Denials { first: denying.next()?.id.to_string(), count: 1 + denying.count() as u64 })
}

/// One check for all of these rules. It names the first one.
pub fn check(rules: &Denials) -> Check {
    let (first, all) = (&rules.first, rules.count);
    let rules = match all {
        1 => format!("label rule {first} keeps its regions"),
        _ => format!("label rule {first} and {} keep their regions", count(all - 1, "other rule")),
    };
    let summary = format!("{rules} in place, so they are repaired, but neither balanced nor merged");
    let steps = vec![steps::show_label_rules()];
    Check { count: all, steps, ..bare(Code::ScheduleDenied, summary) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_named_with_the_number_of_others() {
        let summary = |count| check(&Denials { first: "br".to_owned(), count }).summary;
        assert!(summary(1).starts_with("label rule br keeps its regions in place, so "));
        let several = "label rule br and 2 other rules keep their regions in place, so ";
        assert!(summary(3).starts_with(several));
    }
}
