//! The examples in the help texts.

use crate::command::Command;
use crate::parser;

/// Each command line, and what it does.
const EXAMPLES: &[(&str, &str)] = &[
    ("status", "show the problems, and what to do about them"),
    ("status --jq .verdict", "print only the health status"),
    ("top --once", "print one frame"),
    ("why store zone=z1", "explain the state of all stores in a zone"),
    ("why region 7 --store 4", "explain why store 4 gets no replica of region 7"),
    ("why table shop.orders", "show where a table is and how busy it is"),
    ("why balance", "show whether balancing has helped"),
    ("events --since 2d --store 4", "show what has happened to a store"),
    ("events --around 02:30", "show what happened at about that time in UTC"),
    ("-o table store", "list the stores and their states"),
    ("-o table store zone=z1", "list the stores of a zone"),
    ("store --jq .stores[].store.address", "print only the addresses"),
    ("store delete 4 --wait", "drain a store, and show the progress"),
    ("store delete 10.0.0.7", "drain all stores on a host"),
    ("store cancel-delete 4", "keep a store that is being drained"),
    ("store label 4 zone=z1 host=h4", "tell PD where a store is"),
    ("store weight 4 0.5 1", "give a store half as many leaders"),
    ("-o table store limit", "show how fast replicas may move"),
    ("store limit zone=z1 30 add-peer", "let each store of a zone receive 30 replicas per minute"),
    ("-o table store check disconnected", "list the stores that have missed their heartbeats"),
    ("-o table region 7", "show a region"),
    ("-o table region store 4", "list the regions of a store"),
    ("-o table region check miss-peer", "list the regions that lack a replica"),
    ("-o table member", "list the members and their states"),
    ("member leader transfer pd-2", "make another member the leader"),
    ("member delete name pd-3", "remove a member from the group"),
    ("config show max-replicas", "show one setting"),
    ("config set max-store-down-time 1h", "change a setting"),
    ("ok-to-stop zone=z1", "check whether a whole zone may stop"),
    ("hold 4 --for 2h", "reserve a store for a restart"),
    ("unhold 4", "end the hold once the store is back"),
    ("plan drain 4", "preview the removal of a store"),
    ("plan set max-replicas 5", "preview a change of a setting"),
    ("loss store zone=z1", "show what the loss of a zone would mean"),
    ("mute STORE_SLOW --store 4 --for 2h", "hide a known problem of one store"),
    ("unmute STORE_SLOW --store 4", "count that problem again"),
    ("scheduler add evict-leader-scheduler 10.0.0.7", "move all leaders off a host"),
    ("-o table operator show", "list the running operators"),
];

/// The section of a command's help. A group shows the examples of its subcommands.
pub fn of(root: &Command, path: &[&str]) -> String {
    let is_group = !path.is_empty() && !root.at(path).runs();
    let belongs = |line: &str| {
        let typed = parser::parse(root, &words(line));
        typed.is_ok_and(|typed| typed.path == path || (is_group && typed.path.starts_with(path)))
    };
    // Shells would expand the brackets of a filter.
    let quoted = |word: String| if word.contains('[') { format!("'{word}'") } else { word };
    let example = |(line, purpose): &(&str, &str)| {
        let line: Vec<String> = words(line).into_iter().map(quoted).collect();
        format!("  # {purpose}\n  {} {}\n", root.name, line.join(" "))
    };
    let text: String = EXAMPLES.iter().filter(|(line, _)| belongs(line)).map(example).collect();
    if text.is_empty() { text } else { format!("\nExamples:\n{text}") }
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::{EXAMPLES, words};
    use crate::catalog::ROOT;
    use crate::failure::FailureKind;
    use crate::{help, parser, run};

    /// Each command checks its arguments, and only then finds that no member responds.
    #[tokio::test]
    async fn every_example_is_a_valid_command() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let nobody = listener.local_addr().unwrap();
        drop(listener);
        for (line, _) in EXAMPLES {
            let typed = parser::parse(&ROOT, &words(&format!("-u {nobody} {line}"))).unwrap();
            assert!(help::of(&ROOT, &typed.path).replace('\'', "").contains(&format!("\n  pd-ctl {line}\n")));
            let form = run::form(&typed, None).unwrap();
            let failure = run::respond(typed, form).await.unwrap_err();
            assert_eq!(failure.kind, FailureKind::NoEndpoint, "{line}: {failure:?}");
        }
    }

    #[test]
    fn every_everyday_command_has_an_example() {
        for command in ROOT.children.iter().filter(|command| command.section == "Everyday") {
            assert!(help::of(&ROOT, &[command.name]).contains("\nExamples:\n"), "{}", command.name);
        }
    }
}
