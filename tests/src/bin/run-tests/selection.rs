//! Which tests run, and in which order. The lists here hold the beginnings of full test names.

use anyhow::{Result, ensure};

use crate::build::Test;

/// `make check` leaves these out. They start whole clusters, or take long for another reason.
const SLOW: &[&str] = &[
    "sim/seeds::drill",
    "sim/seeds::members",
    "sim/seeds::stores",
    "tests/deploy::",
    "tests/group::",
    "tests/interfaces::",
    "tests/stores::",
    "tests/repository::simulate::",
    "pd-server/services::connections::silent_connections_do_not_lock_others_out",
    "pd-server/services::boot::a_new_leader_omits_a_stored_heartbeat_time_that_may_be_outdated",
];

/// The tests that take longest. They start first, so that none of them runs alone at the end.
const LONGEST: &[&str] = &[
    "tests/interfaces::browser::",
    "tests/group::power_cuts::",
    "tests/deploy::package::",
    "tests/replays::tidb::",
    "tests/repository::coverage::",
];

pub enum Selection {
    All,
    /// The tests of `make check`.
    Quick,
    /// The tests with exactly this name, even if they are ignored. If there are none, those whose name contains it, and
    /// of these either the ignored ones or the others.
    Named {
        name: String,
        ignored: bool,
    },
}

impl Selection {
    /// Returns the selected tests in the order in which they start.
    pub fn apply(&self, mut tests: Vec<Test>) -> Result<Vec<Test>> {
        match self {
            Selection::All => {
                ensure_lists_are_current(&tests)?;
                tests.retain(|test| !test.is_ignored);
            }
            Selection::Quick => {
                ensure_lists_are_current(&tests)?;
                tests.retain(|test| !test.is_ignored && position(SLOW, test).is_none());
            }
            Selection::Named { name, ignored } => {
                let has_name = |test: &Test| test.name == *name || test.name.ends_with(&format!("::{name}"));
                if tests.iter().any(has_name) {
                    tests.retain(has_name);
                } else {
                    tests.retain(|test| test.name.contains(name));
                    ensure!(!tests.is_empty(), "no test has {name:?} in its name");
                    tests.retain(|test| test.is_ignored == *ignored);
                    let (kind, change) = if *ignored { ("no", "without") } else { ("every", "with") };
                    ensure!(
                        !tests.is_empty(),
                        "{kind} such test is ignored. Repeat this {change} ARGS=--ignored"
                    );
                }
            }
        }
        tests.sort_by_cached_key(|test| {
            let is_quick = position(SLOW, test).is_none();
            (position(LONGEST, test).unwrap_or(usize::MAX), is_quick, test.name.clone())
        });
        Ok(tests)
    }
}

fn position(list: &[&str], test: &Test) -> Option<usize> {
    list.iter().position(|beginning| test.name.starts_with(beginning))
}

/// Without this check, a slow test that is renamed would return to `make check` unnoticed.
fn ensure_lists_are_current(tests: &[Test]) -> Result<()> {
    for beginning in SLOW.iter().chain(LONGEST) {
        let exists = tests.iter().any(|test| test.name.starts_with(beginning));
        ensure!(exists, "{} lists {beginning:?}, but no test has such a name", file!());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test(name: &str) -> Test {
        Test { name: name.to_owned(), is_ignored: name.contains("ignored"), ..Test::default() }
    }

    fn selected(selection: Selection) -> Result<Vec<String>> {
        let own = ["disk::map::opens", "disk::map::opens_again", "disk::map::ignored_soak"];
        let tests = own.iter().chain(SLOW).chain(LONGEST).map(|name| test(name)).collect();
        Ok(selection.apply(tests)?.into_iter().map(|test| test.name).collect())
    }

    #[test]
    fn the_quick_check_leaves_out_slow_tests_and_the_full_one_starts_with_them() {
        let quick = selected(Selection::Quick).unwrap();
        assert!(quick.contains(&"disk::map::opens".to_owned()), "{quick:?}");
        assert!(SLOW.iter().all(|slow| !quick.contains(&(*slow).to_owned())), "{quick:?}");
        let all = selected(Selection::All).unwrap();
        assert_eq!(all.len(), 2 + SLOW.len() + LONGEST.len());
        assert_eq!((all[0].as_str(), all[all.len() - 1].as_str()), (LONGEST[0], "disk::map::opens_again"));
    }

    #[test]
    fn an_exact_name_selects_one_test_and_a_part_selects_several() {
        let named = |name: &str| selected(Selection::Named { name: name.to_owned(), ignored: false });
        assert_eq!(named("opens").unwrap(), ["disk::map::opens"]);
        assert_eq!(named("disk::map").unwrap(), ["disk::map::opens", "disk::map::opens_again"]);
        assert_eq!(named("ignored_soak").unwrap(), ["disk::map::ignored_soak"]);
        let ignored = selected(Selection::Named { name: "disk::map".to_owned(), ignored: true });
        assert_eq!(ignored.unwrap(), ["disk::map::ignored_soak"]);
        assert!(named("soak").unwrap_err().to_string().contains("with ARGS=--ignored"));
        assert_eq!(named("opnes").unwrap_err().to_string(), "no test has \"opnes\" in its name");
    }

    #[test]
    fn a_listed_test_must_exist() {
        assert!(Selection::Quick.apply(vec![test("disk::map::opens")]).is_err());
    }
}
