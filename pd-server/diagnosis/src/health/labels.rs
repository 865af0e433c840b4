//! The check for location labels that stores lack.

use api::{Check, Code, Step};
use pd_cluster::store_names;
use scheduler::LocationLabels;

use super::constructors::{bare, is_plain, of_stores};
use super::steps;

/// A step names at most this many labels of the stores.
const NAMED_MAX: usize = 8;

/// One check for each label.
pub fn checks(labels: &LocationLabels) -> impl Iterator<Item = Check> + '_ {
    labels.missing.iter().map(|(key, stores)| {
        let stores = Vec::from_iter(stores.iter().map(|store| store.0));
        let label = Step::command(
            format!("pd-ctl store label {} {key}=VALUE", stores[0]),
            "tell PD where the store is",
        );
        if labels.fitting.contains(key) {
            let (names, has) = (store_names(&stores), if stores.len() == 1 { "has" } else { "have" });
            let summary = format!(
                "{names} {has} no label {key}, so PD cannot keep the replicas there apart from others"
            );
            let check = of_stores(Code::LabelsMissing, summary, &stores, 0, 0);
            return Check { steps: vec![label], since_ms: None, oldest_ms: None, ..check };
        }

        let summary = format!("no store has the label {key}, which location-labels names");
        // To drop a key that was meant to be one of the others would give up that level.
        let mut steps = if labels.others.is_empty() {
            fit_setting(labels)
        } else {
            let all = Vec::from_iter(
                labels.fitting.iter().chain(&labels.others).take(NAMED_MAX).map(String::as_str),
            );
            vec![Step::words(format!(
                "correct location-labels; the stores have the labels {}",
                all.join(", ")
            ))]
        };
        steps.push(label.only_if("the stores should have this label"));
        Check { count: 1, steps, ..bare(Code::LabelsMissing, summary) }
    })
}

/// Sets `location-labels` to the labels that the stores have.
pub fn fit_setting(labels: &LocationLabels) -> Vec<Step> {
    if labels.fitting.is_empty() || !labels.fitting.iter().all(|label| is_plain(label)) {
        return Vec::new();
    }
    steps::previewed_change("location-labels", labels.fitting.join(",")).into()
}
