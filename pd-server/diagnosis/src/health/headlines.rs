//! Gives all checks with one cause the same short headline, by which `pd-ctl` and the web page join them into
//! one entry.

use std::collections::{BTreeMap, BTreeSet};

use api::{Check, Code, Subject};
use input::number_text::count;
use pd_cluster::store_names;

const CHARS_MAX: usize = 80;

/// The stores and members of the checks that share a template.
#[derive(Default)]
struct Named {
    stores: BTreeSet<u64>,
    members: BTreeSet<String>,
    without_quorum: u64,
}

/// Turns each `headline` from a template into its text. In a template, `{}` stands for the stores or members
/// of all checks that have this template.
pub fn fill(checks: &mut [Check]) {
    let is_of_members = |check: &Check| matches!(check.subjects.first(), Some(Subject::Member(_)));
    let key = |check: &Check| (check.headline.clone(), is_of_members(check), check.muted_until_ms.is_some());
    let mut named: BTreeMap<_, Named> = BTreeMap::new();
    for check in &*checks {
        named.entry(key(check)).or_default().add(check);
    }
    let texts: BTreeMap<_, _> = named.iter().map(|(key, named)| (key, named.text(&key.0))).collect();
    for check in checks {
        // If the stores that cause a problem are muted, its group names none.
        let has_names = !named[&key(check)].is_empty() || !check.headline.contains("{}");
        check.headline = if has_names {
            texts[&key(check)].clone()
        } else {
            check.code.headline().replace("{}", "a store")
        };
    }
}

impl Named {
    fn add(&mut self, check: &Check) {
        let is_silence =
            [Code::StoreDown, Code::StoreDisconnected].iter().any(|it| it.headline() == check.headline);
        match check.cause.as_ref().and_then(|cause| cause.subject.as_ref()) {
            // A quorum takes several stores to lose.
            _ if is_silence && check.code == Code::RegionNoQuorum => self.stores.extend(&check.stores),
            // Its other stores may be missing for another reason.
            Some(Subject::Store(store)) => self.stores.extend([*store]),
            _ => self.stores.extend(&check.stores),
        }
        let member = |it: &Subject| if let Subject::Member(name) = it { Some(name.clone()) } else { None };
        self.members.extend(check.subjects.iter().filter_map(member));
        if check.code == Code::RegionNoQuorum && check.cause.is_some() {
            self.without_quorum += check.count;
        }
    }

    fn is_empty(&self) -> bool {
        self.stores.is_empty() && self.members.is_empty()
    }

    fn text(&self, template: &str) -> String {
        let names = match (self.members.len(), self.members.first()) {
            (_, None) => store_names(&Vec::from_iter(self.stores.iter().copied())),
            (1, Some(name)) => format!("PD member {name}"),
            (members, _) => count(members as u64, "PD member"),
        };
        let mut text = template.to_owned();
        if self.stores.len() + self.members.len() > 1 && text.starts_with("{}") {
            text = text.replace("{} is", "{} are").replace("{} has", "{} have");
        }
        let names = if text.starts_with("{}") { capitalized(&names) } else { names };
        text = text.replacen("{}", &names, 1);
        if self.without_quorum > 0 {
            let is = if self.without_quorum == 1 { "is" } else { "are" };
            text += &format!(", and {} {is} unavailable", count(self.without_quorum, "region"));
        }
        shortened(text)
    }
}

pub fn capitalized(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().into_iter().flat_map(char::to_uppercase).chain(chars).collect()
}

/// Leaves out the middle, where the long names of users are.
fn shortened(text: String) -> String {
    let chars: Vec<char> = text.chars().collect();
    if chars.len() <= CHARS_MAX {
        return text;
    }
    let (start, end) = (&chars[..CHARS_MAX / 2 - 1], &chars[chars.len() - CHARS_MAX / 2..]);
    start.iter().chain(&['…']).chain(end).collect()
}

#[cfg(test)]
mod tests {
    use super::super::constructors::{bare, of_members};
    use super::*;

    fn headlines(mut checks: Vec<Check>) -> Vec<String> {
        fill(&mut checks);
        checks.into_iter().map(|check| check.headline).collect()
    }

    fn of_stores(code: Code, stores: &[u64]) -> Check {
        Check { stores: stores.to_vec(), ..bare(code, String::new()) }
    }

    #[test]
    fn checks_with_one_template_name_all_their_stores() {
        let checks = vec![of_stores(Code::StoreLowSpace, &[1, 2]), of_stores(Code::StoreFilling, &[2, 5])];
        assert_eq!(headlines(checks), ["Stores 1, 2 and 5 are running low on disk space"; 2]);
        assert_eq!(
            headlines(vec![of_stores(Code::DrainBlocked, &[1, 2])]),
            ["The drain of stores 1 and 2 is stuck"]
        );
    }

    #[test]
    fn a_muted_store_has_its_own_headline() {
        let muted = Check { muted_until_ms: Some(1), ..of_stores(Code::StoreDown, &[1]) };
        assert_eq!(
            headlines(vec![muted, of_stores(Code::StoreDown, &[4])]),
            ["Store 1 is down", "Store 4 is down"]
        );
    }

    #[test]
    fn a_member_shares_no_entry_with_a_store_and_its_name_cannot_lengthen_the_headline() {
        let member = |name: &str| {
            of_members(Code::MemberDiskFull, String::new(), [&name.to_owned()], api::Step::default()).unwrap()
        };
        let full = ["Store 4 is out of disk space", "PD member pd-1 is out of disk space"];
        assert_eq!(headlines(vec![of_stores(Code::StoreFull, &[4]), member("pd-1")]), full);
        let long = headlines(vec![member(&"é".repeat(200))]).remove(0);
        assert!(long.chars().count() == 80 && long.ends_with("é is out of disk space"), "{long}");
    }
}
