//! Checks keys and values of labels, for stores and for the configuration. The rules are tikv/pd's, with a
//! limit for the length.

/// Longest key or value, in bytes. Most labels come from Kubernetes, where the longest has about 300.
const BYTES_MAX: usize = 512;

/// A key has letters, digits and `-_./`. It starts and ends with a letter or digit. A `$` can precede it.
pub fn check_key(key: &str) -> Result<(), String> {
    check_length("key", key)?;
    let bare = key.strip_prefix('$').unwrap_or(key);
    let ends = |end: Option<char>| end.is_some_and(|c| c.is_ascii_alphanumeric());
    if bare.chars().all(is_inner) && ends(bare.chars().next()) && ends(bare.chars().last()) {
        return Ok(());
    }
    Err(format!("{key} does not match format \"^[$]?[A-Za-z0-9]([-A-Za-z0-9_./]*[A-Za-z0-9])?$\""))
}

/// A value has letters, digits and `-_./`. It can be empty.
pub fn check_value(value: &str) -> Result<(), String> {
    check_length("value", value)?;
    if value.chars().all(is_inner) {
        return Ok(());
    }
    Err(format!("{value} does not match format \"^[-A-Za-z0-9_./]*$\""))
}

fn check_length(what: &str, text: &str) -> Result<(), String> {
    if text.len() <= BYTES_MAX {
        return Ok(());
    }
    Err(format!("the {what} of a label has at most {BYTES_MAX} bytes, not {}", text.len()))
}

fn is_inner(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_forms_are_refused() {
        for good in ["zone", "$zone", "a", "topology.kubernetes.io/zone", "a-b_c"] {
            assert_eq!(check_key(good), Ok(()), "{good}");
        }
        for bad in ["", "$", "-a", "a-", "a b", "ä", "zone;", &"k".repeat(513)] {
            assert!(check_key(bad).is_err(), "{bad}");
        }
        assert_eq!([check_value(""), check_value("-z1/")], [Ok(()), Ok(())]);
        assert!(check_value("a b").is_err() && check_value(&"v".repeat(513)).is_err());
    }
}
