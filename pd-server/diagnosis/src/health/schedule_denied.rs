//! The check for label rules that keep Regions where they are.

use api::{Check, Code};
use input::number_text::count;

use super::constructors::bare;
use super::steps;

/// One check for all of these rules. It names the first one.
pub fn check(rules: &[String]) -> Option<Check> {
    let first = rules.first()?;
    let all = rules.len() as u64;
    let rules = match all {
        1 => format!("label rule {first} keeps its regions"),
        _ => format!("label rule {first} and {} keep their regions", count(all - 1, "other rule")),
    };
    let summary = format!("{rules} in place, so they are repaired, but neither balanced nor merged");
    let steps = vec![steps::show_label_rules()];
    Some(Check { count: all, steps, ..bare(Code::ScheduleDenied, summary) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_named_with_the_number_of_others() {
        let summary = |rules: &[&str]| {
            let rules: Vec<String> = rules.iter().map(|rule| (*rule).to_owned()).collect();
            check(&rules).map(|check| check.summary).unwrap_or_default()
        };
        assert_eq!(summary(&[]), "");
        assert!(summary(&["br"]).starts_with("label rule br keeps its regions in place, so "));
        let several = "label rule br and 2 other rules keep their regions in place, so ";
        assert!(summary(&["br", "a", "b"]).starts_with(several));
    }
}
