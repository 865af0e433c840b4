//! Patterns for names and paths.

/// Whether `name` matches `pattern`, in which `*` matches any text.
pub fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = name.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(mut part) = parts.next() else { return rest.is_empty() };
    for next in parts {
        let Some((_, behind)) = rest.split_once(part) else { return false };
        (rest, part) = (behind, next);
    }
    rest.ends_with(part)
}

#[test]
fn a_star_stands_for_any_text() {
    assert!(matches("*/raft/*", "pd-1/raft/log/1.raftlog") && matches("*/raft/*", "pd-1/raft/"));
    assert!(matches("*/", "pd-1/") && !matches("*/", "pd-1/member.json"));
    assert!(matches("./", "./") && !matches("pd-1/", "pd-1/raft/") && !matches("a*b*c", "acb"));
}
