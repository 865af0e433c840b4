//! The values that completion offers for arguments and flags.

use api::Code;

use crate::command::Command;

/// A script cannot ask a cluster, so it knows the settings of this version.
const SETTINGS: &str = include_str!("settings.txt");

/// The values of the first argument of the command at `path`.
pub fn of_argument(root: &Command, path: &[&str]) -> Vec<&'static str> {
    match path {
        ["config", "set" | "show"] | ["plan", "set"] => SETTINGS.lines().collect(),
        ["mute" | "unmute"] => Code::ALL.iter().map(|code| code.word()).collect(),
        ["scheduler", "remove" | "pause" | "resume"] => {
            let schedulers = root.at(&["scheduler", "add"]).children.iter();
            schedulers.filter(|it| it.deprecated.is_none()).map(|it| it.name).collect()
        }
        _ => Vec::new(),
    }
}

pub fn of_flag(name: &str) -> &'static [&'static str] {
    if name == "output" { &["json", "table"] } else { &[] }
}

#[cfg(test)]
mod tests {
    /// pd-ctl does not link the server's definitions, so the names come from the page that those generate.
    #[test]
    fn generated_names_of_settings_are_current() {
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/configuration.md"));
        let page = page.unwrap();
        let section = page.split("\n## ").find(|section| section.starts_with("Cluster settings")).unwrap();
        let mut made = String::new();
        for row in section.lines().filter(|row| row.starts_with("| `")) {
            let name = row.split('`').nth(1).unwrap();
            let short =
                ["schedule.", "replication.", "pd-server."].iter().find_map(|it| name.strip_prefix(it));
            made += &format!("{}\n", short.unwrap_or(name));
        }
        if std::env::var_os("UPDATE").is_some() {
            let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/completion/settings.txt");
            return std::fs::write(path, made).unwrap();
        }
        assert_eq!(made, super::SETTINGS, "settings.txt is outdated, run `make generate`");
    }
}
