//! Says what a suggested command is for. A command that is not always right says when it is.

/// Commands and their purposes. `*` stands for one word and `..` for all the rest. The first match counts.
/// A purpose has no characters that a shell treats specially, because some shells do not know comments.
const PURPOSES: &[(&str, &str)] = &[
    ("pd-ctl status", "show all problems"),
    ("pd-ctl why store *", "explain the state and what PD does"),
    ("pd-ctl why region *", "explain the state of this region"),
    ("pd-ctl why ..", "explain the state"),
    ("pd-ctl health", "show which members respond"),
    ("pd-ctl -u * health", "show whether that PD responds"),
    ("pd-ctl events", "show what happened, and why"),
    ("pd-ctl heat", "find the tables with the most load"),
    ("pd-ctl member", "show the state of each member"),
    ("pd-ctl -o table member", "show the version of each member"),
    ("pd-ctl member leader resign", "let another member lead"),
    ("pd-ctl member delete ..", "only if you then rejoin it with an empty directory"),
    ("pd-ctl store", "show the state of each store"),
    ("pd-ctl -o table store", "compare the disks of the stores"),
    ("pd-ctl store *", "show its addresses and state"),
    ("pd-ctl store limit *", "show how fast replicas may move"),
    ("pd-ctl store limit ..", "restore the default speed of moves"),
    ("pd-ctl store label ..", "tell PD where the store is"),
    ("pd-ctl store delete * --lost", "only if its data is lost for good"),
    ("pd-ctl region range-holes", "list the keys without a region"),
    ("pd-ctl region *", "show its peers"),
    ("pd-ctl operator show", "list the running operators"),
    ("pd-ctl operator check *", "show the steps of its operator"),
    ("pd-ctl operator add split-region ..", "spread its load"),
    ("pd-ctl plan join ..", "preview the effect of new stores"),
    ("pd-ctl plan lose ..", "preview the repair of this loss"),
    ("pd-ctl plan ..", "preview the effect"),
    ("pd-ctl ok-to-stop ..", "check whether they may stop"),
    ("pd-ctl hold ..", "only if the stop is planned, as it delays repairs"),
    ("pd-ctl unhold ..", "end the hold once the stores are back"),
    ("pd-ctl mute OPEN_ACCESS ..", "only if the network is private"),
    ("pd-ctl mute ..", "only if you accept this problem"),
    ("pd-ctl config show ..", "show these settings"),
    ("pd-ctl config placement-rules show", "show what the rules require"),
    ("pd-ctl config region-label show", "list the rules that pin regions"),
    ("pd-ctl config set halt-scheduling false", "only if the preview is right"),
    ("pd-ctl config set location-labels ..", "only if the preview is right"),
    ("pd-ctl config set replication-mode ..", "only if you do not need this mode"),
    ("pd-ctl config set ..", "restore the default"),
    ("pd-ctl config delete ..", "only if you do not need this setting"),
    ("pd-ctl checker resume *", "resume repairs"),
    ("pd-ctl scheduler add *", "let it schedule again"),
    ("pd-ctl scheduler resume *", "let it schedule again"),
    ("pd-ctl scheduler remove *", "drop a scheduler that has no effect"),
    ("pd-ctl scheduler config * delete-store *", "only if no tool still needs it"),
    ("pd-ctl unsafe remove-failed-stores show", "show its progress"),
    ("pd-ctl gc-state all", "show what holds GC back"),
    ("pd-ctl service-gc-safepoint", "list the safe points of services"),
    ("pd-ctl shadow report", "show what a switch would change"),
    ("pd-ctl hand-back ..", "finish the return to tikv/pd"),
    ("pd-ctl adopt --abandon ..", "only if you want to stay with tikv/pd"),
    ("pd-ctl recover ..", "only if the old group and its snapshots are lost"),
    ("pd-ctl snapshot restore ..", "prepare the first member of the new group"),
    ("make simulate ..", "run the planner on this copy"),
    ("pd-server ..", "add a member"),
    ("store --pd ..", "start the first store"),
    ("tiup cluster patch ..", "install pd-rs again"),
    ("df ..", "show what is free"),
    ("select * from mysql.tidb ..", "in TiDB: show the state of GC"),
    ("select ..", "in TiDB: find the oldest transaction"),
];

/// The line that suggests a step. The purpose of a command follows as a comment, so that both can be pasted
/// into a shell. A step in words explains itself.
#[must_use]
pub fn next_line(step: &str) -> String {
    match PURPOSES.iter().find(|(pattern, _)| is_match(pattern, step)) {
        Some((_, purpose)) => format!("next: {step}  # {purpose}"),
        None => format!("next: {step}"),
    }
}

/// The words of a pasted command without its purpose, which zsh and pd-ctl's own shell pass on as arguments.
/// Any other `#` stays, because it can be a key.
#[must_use]
pub fn without_purpose(words: &[String]) -> &[String] {
    let is_purpose = |text: String| PURPOSES.iter().any(|(_, purpose)| *purpose == text);
    match words.iter().rposition(|word| word == "#") {
        Some(at) if is_purpose(words[at + 1..].join(" ")) => &words[..at],
        Some(_) | None => words,
    }
}

/// The patterns of the commands that are not always right, each with its condition. The web page shows these.
pub fn step_conditions() -> impl Iterator<Item = (&'static str, &'static str)> {
    PURPOSES.iter().copied().filter(|(_, purpose)| purpose.starts_with("only if "))
}

/// When this command is right, unless it always is.
#[must_use]
pub fn step_condition(step: &str) -> Option<&'static str> {
    step_conditions().find(|(pattern, _)| is_match(pattern, step)).map(|(_, condition)| condition)
}

fn is_match(pattern: &str, step: &str) -> bool {
    let mut words = step.split(' ');
    for wanted in pattern.split(' ') {
        if wanted == ".." {
            return true;
        }
        if words.next().is_none_or(|word| wanted != "*" && wanted != word) {
            return false;
        }
    }
    words.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_purpose_is_reachable_and_harmless_in_a_shell() {
        for (pattern, purpose) in PURPOSES {
            let step = pattern.replace('*', "4").replace("..", "a b");
            assert_eq!(next_line(&step), format!("next: {step}  # {purpose}"));
            assert_eq!(step_condition(&step), purpose.starts_with("only if ").then_some(*purpose));
            assert!(purpose.chars().all(|c| c.is_ascii_alphanumeric() || " ,:/-".contains(c)), "{purpose}");
        }
        assert_eq!(next_line("pd-ctl store delete 4"), "next: pd-ctl store delete 4");
    }
}
