//! Reports members that protect their connections less than they should.

use std::collections::BTreeMap;

use api::{Check, Code, Step};

use super::constructors::of_members;
use super::steps;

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
    let with = |has: fn(&MemberSecurity) -> bool| -> Vec<String> {
        members.iter().filter(|(_, it)| has(it)).map(|(name, _)| name.clone()).collect()
    };
    let (broken, plain, open) =
        (with(|it| it.problem.is_some()), with(|it| it.allows_plain_text), with(|it| it.open_access));

    let problem = |(name, it): (&String, &MemberSecurity)| {
        Some(format!("{name} has a problem with its TLS files: {}", it.problem.as_ref()?))
    };
    let summary = members.iter().filter_map(problem).collect::<Vec<_>>().join("; ");
    let next = format!("replace the certificate files of {}", broken.join(", "));
    let files = of_members(Code::MemberCertificate, summary, &broken, Step::words(next));

    let (names, accept) = (plain.join(", "), if plain.len() == 1 { "accepts" } else { "accept" });
    let summary =
        format!("{names} {accept} connections without TLS, because security.allow-plain-text is set");
    let next = format!("remove allow-plain-text from the configuration of {names}, and restart");
    let plain_text = of_members(Code::PlainTextAllowed, summary, &plain, Step::words(next));

    let names = open.join(", ");
    let summary =
        format!("anyone who can connect to {names} has full access, because no roles are configured");
    let next = format!("assign roles to certificates in security.roles of {names}, and restart");
    let open_access = of_members(Code::OpenAccess, summary, &open, Step::words(next)).map(|mut check| {
        check.steps.push(steps::mute(Code::OpenAccess, "365d", "the network is private"));
        check
    });

    [files, plain_text, open_access].into_iter().flatten().collect()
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
            "pd-3 has a problem with its TLS files: /pd.pem: the certificate expires within 3 d",
            "pd-2, pd-3 accept connections without TLS, because security.allow-plain-text is set",
        ];
        assert_eq!(found.iter().map(|check| check.summary.as_str()).collect::<Vec<_>>(), expected);
        assert_eq!(found.iter().map(|check| check.count).collect::<Vec<_>>(), [1, 2]);
    }
}
