//! Words of fixed lists. Letter case does not matter, and `-` and `_` mean the same.

/// The words that Go's tools accept for true and false. Users of tikv/pd write them.
const BOOLEANS: [(&str, bool); 6] =
    [("true", true), ("t", true), ("1", true), ("false", false), ("f", false), ("0", false)];

/// A word in lower case, with `-` instead of `_`. Use it for a `match` whose words are written like this.
#[must_use]
pub fn plain(typed: &str) -> String {
    typed.trim().to_ascii_lowercase().replace('_', "-")
}

/// Whether two words are the same, apart from letter case and from `-` or `_`.
#[must_use]
pub fn same(a: &str, b: &str) -> bool {
    plain(a) == plain(b)
}

/// The choice whose word was typed. `choices` has pairs of a word and its choice.
#[must_use]
pub fn choose<T: Copy>(typed: &str, choices: &[(&str, T)]) -> Option<T> {
    choices.iter().find(|(word, _)| same(word, typed)).map(|(_, choice)| *choice)
}

/// Like [`choose`], for choices that have a name of their own.
#[must_use]
pub fn find<T: Copy>(typed: &str, all: &[T], name: impl Fn(T) -> &'static str) -> Option<T> {
    all.iter().copied().find(|choice| same(name(*choice), typed))
}

/// Accepts `true`, `t` or `1`, and `false`, `f` or `0`, in any letter case.
#[must_use]
pub fn boolean(typed: &str) -> Option<bool> {
    choose(typed, &BOOLEANS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letter_case_and_joints_do_not_matter() {
        let choices = [("dr-auto-sync", 1), ("majority", 2)];
        for typed in ["dr-auto-sync", "DR-Auto-Sync", "dr_auto_sync", " dr-auto-sync "] {
            assert_eq!((choose(typed, &choices), plain(typed).as_str()), (Some(1), "dr-auto-sync"));
            assert_eq!(find(typed, &choices, |(word, _)| word), Some(choices[0]), "{typed}");
        }
        for typed in ["", "dr", "dr-auto-syncs", "dr auto sync"] {
            assert_eq!(choose(typed, &choices), None, "{typed}");
        }
    }

    #[test]
    fn booleans_are_those_of_go() {
        for (word, value) in BOOLEANS {
            assert_eq!([boolean(word), boolean(&word.to_uppercase())], [Some(value); 2], "{word}");
        }
        assert_eq!(["yes", "on", "", "2"].map(boolean), [None; 4]);
    }
}
