//! Reports members that protect their connections less than they should.

use std::collections::BTreeMap;

use api::{Check, Code, Subject};

use super::status::bare;

/// How a member protects its connections, as far as people should know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSecurity {
    allows_plain_text: bool,
    /// The problem with the member's TLS files, if there is one.
    problem: Option<String>,
    /// Every client that reaches the member may do everything.
    open_access: bool,
}

impl MemberSecurity {
    /// An empty `problem` means that there is none.
    pub fn new(allows_plain_text: bool, problem: &str) -> Self {
        let problem = Some(problem).filter(|problem| !problem.is_empty()).map(str::to_owned);
        Self { allows_plain_text, problem, open_access: false }
    }

    #[must_use]
    pub fn with_open_access(self, open_access: bool) -> Self {
        Self { open_access, ..self }
    }
}

/// One check for each kind of problem that the members have.
pub fn checks(members: &BTreeMap<String, MemberSecurity>) -> Vec<Check> {
    let open: Vec<&String> =
        members.iter().filter(|(_, it)| it.allows_plain_text).map(|(name, _)| name).collect();
    let broken: Vec<_> = members.iter().filter_map(|(name, it)| Some((name, it.problem.as_ref()?))).collect();
    let names = |names: &[&String]| names.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
    let verb = if open.len() == 1 { "accepts" } else { "accept" };
    let plain_text = about(&open, Code::PlainTextAllowed, || {
        let members = names(&open);
        let summary =
            format!("{members} {verb} connections without TLS, because security.allow-plain-text is set");
        (summary, format!("remove allow-plain-text from the configuration of {members}, and restart"))
    });
    let of_files: Vec<&String> = broken.iter().map(|(name, _)| *name).collect();
    let files = about(&of_files, Code::MemberCertificate, || {
        let reasons = broken
            .iter()
            .map(|(name, problem)| format!("{name} has a problem with its files for TLS: {problem}"));
        let next = format!("replace the certificate files of {}", names(&of_files));
        (reasons.collect::<Vec<_>>().join("; "), next)
    });
    let unguarded: Vec<&String> =
        members.iter().filter(|(_, it)| it.open_access).map(|(name, _)| name).collect();
    let open_access = about(&unguarded, Code::OpenAccess, || {
        let members = names(&unguarded);
        let summary = format!("whoever reaches {members} may change everything, because no roles are given");
        (summary, format!("name certificates in the section security.roles of {members}, and restart"))
    });
    files.into_iter().chain(plain_text).chain(open_access).collect()
}

/// A check about these members, if there are any. `text` returns the summary and the next step.
fn about(members: &[&String], code: Code, text: impl FnOnce() -> (String, String)) -> Option<Check> {
    if members.is_empty() {
        return None;
    }
    let (summary, next) = text();
    let subjects = members.iter().map(|name| Subject::Member((*name).clone())).collect();
    Some(Check { count: members.len() as u64, subjects, next: vec![next], ..bare(code, summary) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_with_a_problem_are_named() {
        let mut members = BTreeMap::from([("pd-1".to_owned(), MemberSecurity::default())]);
        assert!(checks(&members).is_empty());
        members.insert("pd-2".into(), MemberSecurity::new(true, ""));
        let broken = MemberSecurity::new(true, "/pd.pem: the certificate expires within 3 d");
        members.insert("pd-3".into(), broken);
        let found = checks(&members);
        let expected = [
            "pd-3 has a problem with its files for TLS: /pd.pem: the certificate expires within 3 d",
            "pd-2, pd-3 accept connections without TLS, because security.allow-plain-text is set",
        ];
        assert_eq!(found.iter().map(|check| check.summary.as_str()).collect::<Vec<_>>(), expected);
        assert_eq!(found.iter().map(|check| check.count).collect::<Vec<_>>(), [1, 2]);
    }
}
