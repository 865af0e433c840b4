use super::{Typed, find_command, parse};
use crate::catalog::ROOT;
use crate::failure::Failure;

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

fn parsed(line: &str) -> Result<Typed, Failure> {
    parse(&ROOT, &words(line)).map_err(|(_, failure)| failure)
}

/// The path, the arguments and the flags of a line.
fn described(line: &str) -> String {
    let Typed { path, args, .. } = parsed(line).unwrap();
    let flags: Vec<String> = args.flags.iter().map(|(name, value)| format!("{name}={value}")).collect();
    format!("{}|{}|{}", path.join(" "), args.words.join(" "), flags.join(" "))
}

#[test]
fn every_command_and_flag_of_tikv_pd_is_accepted_or_refused_with_a_reason() {
    let lines = include_str!("tikv_pd_commands.txt").lines();
    let mut wrong = Vec::new();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(line) = line.strip_prefix("unsupported: ") {
            let advice = parsed(line).unwrap_err().advice.unwrap_or_default();
            assert!(advice.contains("not supported here: "), "{line}: {advice}");
            continue;
        }
        let (flags, path): (Vec<&str>, Vec<&str>) = line.split(' ').partition(|word| word.starts_with('-'));
        let (command, flags) = (path.join(" "), flags.join(" "));
        let separate = flags.replace('=', " ");
        for line in
            [format!("{command} {flags}"), format!("{flags} {command}"), format!("{separate} {command}")]
        {
            match parsed(&line) {
                Ok(typed) if typed.path == path && typed.args.words.is_empty() && ROOT.at(&path).runs() => {}
                other => wrong.push(format!("{line}: {other:?}")),
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn flags_are_read_in_every_place_and_form() {
    for (line, expected) in [
        ("keyspace range --raw id 0", "keyspace range id|0|raw="),
        ("--type leader region store 1", "region store|1|type=leader"),
        ("region --no-forward store 1", "region store|1|no-forward= type=all"),
        ("-u store store", "store||pd=store"),
        ("-ua:1 store -u=b:2", "store||pd=b:2"),
        ("store --jq -1", "store||jq=-1"),
        ("store --jq=a=b", "store||jq=a=b"),
        ("store --state Up --state=Offline", "store||state=Up,Offline"),
        ("store label 1 -fr a=b", "store label|1 a=b|force= rewrite="),
        ("store label -d 1 a", "store label|1 a|delete="),
        ("store label 1 a=b --rewrite=true --force=false", "store label|1 a=b|rewrite="),
        ("store label 1 a=b -r -r=0", "store label|1 a=b|"),
        ("-d store", "store||detach="),
        ("config show --from_api_server", "config show||from_pd="),
        ("member leader_priority pd -- -1", "member leader_priority|pd -1|"),
        ("store -- delete -", "store|delete -|"),
        ("region keys a z -1", "region keys|a z -1|format=hex"),
    ] {
        assert_eq!(described(line), expected, "{line}");
    }
    assert!(parsed("-h store").unwrap().help && !parsed("store --help=false").unwrap().help);
}

#[test]
fn a_flag_that_the_command_would_ignore_is_refused() {
    for (line, expected) in [
        ("store --state Up check up", "unknown flag: --state\n"),
        ("store --wait 4", "unknown flag: --wait\n"),
        ("--bogus value store", "unknown flag: --bogus\n"),
        ("-i store", "unknown shorthand flag: 'i' in -i\n"),
        ("store limit 1 -5", "unknown shorthand flag: '5' in -5\n"),
        ("store -\u{fc}x", "unknown shorthand flag: '\u{fc}' in -\u{fc}x\n"),
        ("store --jq", "flag needs an argument: --jq\n"),
        ("store -u", "flag needs an argument: 'u' in -u\n"),
        ("scheduler show -t=x", "invalid argument \"x\" for \"--timestamp\" flag: expected true or false\n"),
    ] {
        assert_eq!(parsed(line).unwrap_err().words, expected, "{line}");
    }
}

#[test]
fn a_command_without_its_group_is_found() {
    let advice = |line: &str| parsed(line).unwrap_err().advice.unwrap();
    for name in ["placement-rules", "region-label"] {
        assert_eq!(advice(name), format!("did you mean `pd-ctl config {name}`?"));
    }
    assert_eq!(advice("stor"), "did you mean `pd-ctl store`?");
    assert_eq!(advice("config placement-rule"), "did you mean `pd-ctl config placement-rules`?");
}

#[test]
fn a_suggested_command_can_be_pasted_with_its_purpose() {
    for command in ["store", "why store zone=z1", "store delete 4 --lost"] {
        let line = api::Step::command(format!("pd-ctl {command}"), "show the state").to_string();
        assert!(line.contains('#'), "{line}");
        assert_eq!(described(line.strip_prefix("next: pd-ctl ").unwrap()), described(command));
    }
    assert_eq!(parsed("region keys # z").unwrap().args.words, ["#", "z"]);
}

#[test]
fn a_command_of_other_tools_leads_to_ours() {
    for (line, ours) in [
        ("store list", "`pd-ctl -o table store`"),
        ("member list", "`pd-ctl -o table member`"),
        ("store drain 4", "`pd-ctl store delete ID`"),
        ("config get max-replicas", "`pd-ctl config show NAME`"),
    ] {
        assert!(parsed(line).unwrap_err().advice.unwrap().contains(ours), "{line}");
    }
}

#[test]
fn the_path_ends_where_a_word_is_no_command() {
    let path = |line: &str| find_command(&ROOT, &words(line)).0.join(" ");
    assert_eq!(path("hot store"), "hot store");
    assert_eq!(path("plugin load x"), "");
    assert_eq!(path("-u http://h:1 scheduler add bogus config"), "scheduler add");
    assert_eq!(path("--pd=http://h:1 config show nope"), "config show");
    assert_eq!(path("-u store region check bogus"), "region check");
    assert_eq!(path("-i config set label-property x"), "config set label-property");
}
