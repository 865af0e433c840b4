//! Tests of `pd-ctl` on real groups: the exit codes of `status`, one frame of `top` with and without a
//! terminal, a running `top` during a change of leader, and the shell with its history.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use testkit::cluster::binaries::{mute_reported_pauses, pd_ctl, run_pd_ctl};
use testkit::cluster::{Cluster, Setup, TIMEOUT, eventually, http, ports};
use testkit::external;
use tests::writes::{WritePlan, Writers};

/// Enough for Regions to move and members to elect a leader on a busy machine.
const SETTLED: Duration = TIMEOUT.saturating_mul(2);

/// Escape sequences that switch to the alternate screen of the terminal, and back.
const TAKES: &str = "\u{1b}[?1049h";
const LEAVES: &str = "\u{1b}[?1049l";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn why_balance_and_the_metrics_count_the_transfers_for_leader_counts() -> Result<()> {
    let cluster = Cluster::start(Setup::of_a_test(1, 3)).await?;
    let url = &cluster.endpoints()[0];
    // All new Regions have their leader on the same store.
    let writers =
        Writers::start(&cluster.endpoints(), WritePlan { writers: 1, keys_each: 200, value_size: 4 << 10 })
            .await?;
    writers.go_on(250).await?;
    writers.stop().await?;
    eventually("a transfer in the account", SETTLED, async || {
        let json = run_pd_ctl(&["-u", url, "-o", "json", "why", "balance"])?;
        let account: serde_json::Value = serde_json::from_slice(&json.stdout)?;
        let leaders = &account["periods"][0]["causes"][2];
        ensure!(leaders["cause"] == "leaders" && leaders["transfers"].as_u64() > Some(0), "{account}");
        let metrics = http::get(&format!("{url}/metrics")).await?;
        let sample = format!(
            "pd_balance_leader_transfers{{cause=\"leaders\",period=\"day\"}} {}\n",
            leaders["transfers"]
        );
        ensure!(text(&metrics).contains(&sample), "the metrics lack {sample}");
        Ok(())
    })
    .await?;
    let why = run_pd_ctl(&["-u", url, "why", "balance"])?;
    for part in ["balancing since this PD leader took over ", "\n  leaders  0 ", " target size"] {
        ensure!(why.status.success() && text(&why.stdout).contains(part), "{part}: {why:?}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_ends_with_0_1_2_and_3() -> Result<()> {
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let all = cluster.endpoints().join(",");
    ends_with(0, &all, "ok").await?;
    // The members are asked one after another, and the leader may change meanwhile.
    eventually("the same from every member", SETTLED, async || every_member_responds(&cluster)).await?;
    frame_ends_with(0, &all, "ok  live  leader").await?;
    let ids = run_pd_ctl(&["-u", &all, "store", "--jq=.stores[0].store.id"])?;
    let why = run_pd_ctl(&["-u", &all, "why", "store", text(&ids.stdout).trim()])?;
    ensure!(why.status.success() && text(&why.stdout).contains("add-peer: "), "{why:?}");
    let ids = run_pd_ctl(&["-u", &all, "region", "--jq=.regions[0].id"])?;
    let why = run_pd_ctl(&["-u", &all, "why", "region", text(&ids.stdout).trim()])?;
    ensure!(why.status.success() && text(&why.stdout).contains("on store "), "{why:?}");
    let store = run_pd_ctl(&["-u", &all, "store", "--jq=.stores[0].store.id"])?;
    let (region, store) = (text(&ids.stdout), text(&store.stdout));
    let not = run_pd_ctl(&["-u", &all, "why", "region", region.trim(), "--store", store.trim()])?;
    ensure!(not.status.success() && text(&not.stdout).contains("holds a replica"), "{not:?}");
    let address = run_pd_ctl(&["-u", &all, "store", store.trim(), "--jq=.store.address"])?;
    let address = text(&address.stdout).trim().replace('"', "");
    let why = run_pd_ctl(&["-u", &all, "why", "store", &address])?;
    ensure!(why.status.success() && text(&why.stdout).contains("add-peer: "), "{why:?}");
    let not = run_pd_ctl(&["-u", &all, "why", "region", region.trim(), "--store", &address])?;
    ensure!(not.status.success() && text(&not.stdout).contains("holds a replica"), "{not:?}");
    let why = run_pd_ctl(&["-u", &all, "why", "store", "999"])?;
    ensure!(why.status.code() == Some(1) && text(&why.stdout).contains("999"), "{why:?}");
    let unknown = run_pd_ctl(&["-u", &all, "region", "9999"])?;
    ensure!(unknown.status.code() == Some(1) && text(&unknown.stdout).contains("not found"), "{unknown:?}");

    cluster.store(0).kill()?;
    ends_with(1, &all, "degraded").await?;
    frame_ends_with(1, &all, "degraded").await?;
    cluster.store(0).start()?;
    ends_with(0, &all, "ok").await?;

    // Two of three members die. The last one knows that there is no leader.
    let leader = cluster.pd_leader().await?;
    let survivor = (leader + 1) % 3;
    cluster.member(leader).kill()?;
    cluster.member((leader + 2) % 3).kill()?;
    ends_with(2, &all, "down").await?;
    let data = run_pd_ctl(&["-u", &all, "-o", "json", "status"])?;
    let health: serde_json::Value = serde_json::from_slice(&data.stdout)?;
    ensure!(data.status.code() == Some(2) && health["leader"].is_null(), "{health}");

    cluster.member(survivor).kill()?;
    ends_with(3, &all, "no member responded").await?;
    let frame = run_pd_ctl(&["-u", &all, "top", "--once"])?;
    ensure!(frame.status.code() == Some(3) && text(&frame.stderr).contains("hint: "), "{frame:?}");

    cluster.start_members()?;
    ends_with(0, &all, "ok").await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn top_in_a_terminal() -> Result<()> {
    if !has_script()? {
        return Ok(());
    }
    let mut cluster = Cluster::start(Setup::of_a_test(3, 3)).await?;
    let all = cluster.endpoints().join(",");
    ends_with(0, &all, "ok").await?;

    let output = Terminal::start(&["-u", &all, "top", "--once"], &[])?.ended().await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(!output.text.contains('\u{1b}'), "a plain frame has no escapes: {:?}", output.text);
    let lines: Vec<&str> = output.text.lines().collect();
    ensure!(lines.len() <= 24 && lines.iter().all(|line| line.chars().count() <= 80), "{}", output.text);
    for part in ["leader pd-", "STORE STATE", "KEYS"] {
        ensure!(output.text.contains(part), "no {part:?} in {}", output.text);
    }
    let data = Terminal::start(&["-u", &all, "-o", "json", "top"], &[])?.ended().await?;
    let json: serde_json::Value = serde_json::from_str(&data.text)?;
    ensure!(json["stores"]["rows"].as_array().is_some_and(|rows| rows.len() == 3), "{json}");

    // `top` and `events --follow` keep running during a change of leader, and show it.
    let events = Terminal::start(&["-u", &all, "events", "--follow"], &[])?;
    events.shows("Z  ").await?;
    let mut top = Terminal::start(&["-u", &all, "top"], &[])?;
    top.shows("live").await?;
    let leader = cluster.pd_leader().await?;
    let old = cluster.members()[leader].name().to_owned();
    cluster.member(leader).kill()?;
    let new = cluster.wait_for_pd_leader().await?;
    let name = cluster.members()[new].name().to_owned();
    top.shows(&format!("leader {name}")).await?;
    top.shows(&format!("{name} became the leader")).await.with_context(|| format!("{old} died"))?;
    events.shows(&format!("instead of {old},")).await?;
    events.signal(Signal::TERM)?;
    let followed = events.ended().await?.text;
    let changes: Vec<&str> = followed.lines().filter(|line| line.contains("Z  leader")).collect();
    ensure!(changes.windows(2).all(|two| two[0] != two[1]), "an event is repeated: {followed}");
    top.types("gm")?;
    top.shows("MEMBER").await?;
    top.types("q")?;
    let output = top.ended().await?;
    ensure!(output.code == Some(0) && output.gave_back(), "{output:?}");

    // A signal ends `top`, too, and the terminal is restored.
    let top = Terminal::start(&["-u", &all, "top"], &[])?;
    top.shows("live").await?;
    top.signal(Signal::TERM)?;
    let output = top.ended().await?;
    ensure!(output.code == Some(143) && output.gave_back(), "{output:?}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shell_keeps_its_history_to_the_user() -> Result<()> {
    if !has_script()? {
        return Ok(());
    }
    let cluster = Cluster::start(Setup::of_a_test(1, 0)).await?;
    let all = cluster.endpoints().join(",");
    let state = tempfile::tempdir()?;
    let mut shell = Terminal::start(&["-u", &all, "-i"], &[("XDG_STATE_HOME", state.path())])?;
    shell.types_at_prompt("cluster\r").await?;
    shell.shows("max_peer_count").await?;
    shell.types_at_prompt("pd-ctl member leader show\r").await?;
    shell.shows("peer_urls").await?;
    shell.types_at_prompt("nope\r").await?;
    shell.shows("unknown command").await?;
    shell.types_at_prompt("config set isolation-level \"zone\r").await?;
    shell.shows("is not closed").await?;
    // Tab completes the command, and a configuration item that only the server knows.
    shell.types_at_prompt("conf\t set max-store-down\t 1h\r").await?;
    shell.shows("Success!").await?;
    shell.types_at_prompt("exit\r").await?;
    let output = shell.ended().await?;
    ensure!(output.code == Some(0), "{output:?}");
    let history = state.path().join("pd-ctl/history");
    ensure!(history.metadata()?.permissions().mode() & 0o777 == 0o600, "{history:?} may be read by others");
    let lines = std::fs::read_to_string(&history)?;
    for line in ["cluster", "config set max-store-down-time 1h"] {
        ensure!(lines.lines().any(|kept| kept == line), "{lines}");
    }
    cluster.passed()
}

/// Prints the completions that bash offers for the last argument, as after Tab.
const COMPLETE: &str = r#"
source "$0"
COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
_pd__ctl "$1" "${!#}" "${COMP_WORDS[COMP_CWORD - 1]}"
printf '%s\n' "${COMPREPLY[@]}"
"#;

#[test]
fn completions_are_scripts() -> Result<()> {
    for shell in ["bash", "zsh", "fish"] {
        let output = run_pd_ctl(&["completion", shell])?;
        let script = text(&output.stdout);
        ensure!(output.status.success() && script.contains("transfer-leader"), "{shell}: {output:?}");
        ensure!(
            script.contains("STORE_DOWN") && script.contains("max-store-down-time"),
            "{shell} lacks values"
        );
    }
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("pd-ctl.bash");
    std::fs::write(&file, run_pd_ctl(&["completion", "bash"])?.stdout)?;
    for (typed, offered) in [
        ("pd-ctl st", "store"),
        ("pd-ctl store de", "delete"),
        ("pd-ctl region check --j", "--jq"),
        ("pd-ctl store -o t", "table"),
        ("pd-ctl config set max-r", "max-replicas"),
        ("pd-ctl mute STORE_", "STORE_DOWN"),
        ("pd-ctl scheduler pause bal", "balance-leader-scheduler"),
    ] {
        let completed =
            Command::new("bash").args(["-c", COMPLETE]).arg(&file).args(typed.split(' ')).output()?;
        let words = text(&completed.stdout);
        ensure!(words.lines().any(|word| word == offered), "{typed}: {completed:?}");
    }
    Ok(())
}

#[test]
fn wrong_commands_end_with_an_error_status() -> Result<()> {
    for (words, said) in [
        (&["stor"][..], "did you mean `pd-ctl store`?"),
        (&["placement-rules"], "did you mean `pd-ctl config placement-rules`?"),
        (&["store", "delet", "1"], "did you mean `pd-ctl store delete`?"),
        (&["plan", "drain"], "name stores by ID, address"),
        (&["hot", "history"], "Usage:"),
        (&["region", "check"], "Usage:"),
        (&["store", "--no-such-flag"], "unknown flag: --no-such-flag"),
        (&["-u", "https://127.0.0.1:1", "store"], "https needs --cacert"),
        (&["--cacert", "no-such-file.pem", "store"], "--cacert: no-such-file.pem: No such file"),
        (&["--cert", "a.pem", "store"], "--cacert: it is missing"),
        (&["-o", "xml", "store"], "json or table"),
        (&["-u", "127.0.0.1:1", "store"], "no member responded"),
        (&["tso", "abc"], "should be a number"),
        (&["microservice", "primary"], "not supported here: pd-server runs all services"),
    ] {
        let output = run_pd_ctl(words)?;
        let all = format!("{}{}", text(&output.stdout), text(&output.stderr));
        ensure!(
            output.status.code() == Some(1) && all.contains(said),
            "{words:?}: {:?} {all}",
            output.status
        );
        ensure!(text(&output.stderr).contains("hint: "), "{words:?} does not say what to do: {all}");
    }
    Ok(())
}

#[test]
fn no_command_panics_whatever_is_typed() -> Result<()> {
    let nobody = ports::store_address(0)?;
    let mut groups = vec![Vec::<String>::new()];
    let mut tried = 0;
    while let Some(group) = groups.pop() {
        let typed: Vec<&str> = group.iter().map(String::as_str).collect();
        let help = run_pd_ctl(&[&typed[..], &["--help"]].concat())?;
        let help = text(&help.stdout);
        ensure!(help.contains("Usage:"), "{typed:?}: {help}");
        let sections = help.split("\n\n").filter_map(|part| part.split_once(" Commands:\n"));
        for line in sections.flat_map(|(_, listed)| listed.lines()) {
            let name = line.split_whitespace().next().context("a name")?.to_owned();
            groups.push([group.clone(), vec![name]].concat());
        }
        // The shell and the live screen wait for a person. Completions work without a server.
        if typed.is_empty() || typed == ["completion"] {
            continue;
        }
        for wrong in [&[][..], &["18446744073709551616"], &["\u{fc}", "", "-", "\n", "x", "y"]] {
            let output = run_pd_ctl(&[&["-u", nobody.as_str()], &typed[..], wrong].concat())?;
            let code = output.status.code().context("it ended by itself")?;
            ensure!([0, 1, 3].contains(&code), "{typed:?} {wrong:?}: {output:?}");
            tried += 1;
        }
    }
    ensure!(run_pd_ctl(&["-u", &nobody, "store", "delete", "--"])?.status.code() == Some(1));
    ensure!(tried > 300, "{tried}: are commands missing?");
    Ok(())
}

/// Checks that every member responds like the leader, and that a new log level reaches the members.
fn every_member_responds(cluster: &Cluster) -> Result<()> {
    let mut leaders = Vec::new();
    for url in cluster.members().iter().map(testkit::cluster::Member::client_url) {
        let leader = run_pd_ctl(&["-u", &url, "member", "leader", "show"])?;
        ensure!(leader.status.success(), "{url}: {leader:?}");
        leaders.push(text(&leader.stdout));
        let ids = run_pd_ctl(&["-u", &url, "store", "--jq=.stores|length"])?;
        ensure!(text(&ids.stdout) == "3\n\n", "{url}: {ids:?}");
        let table = run_pd_ctl(&["-u", &url, "-o", "table", "store"])?;
        ensure!(text(&table.stdout).lines().count() == 4, "{url}: {table:?}");
        let pages = run_pd_ctl(&["-u", &url, "region", "scan", "--jq=.count"])?;
        ensure!(pages.status.success() && text(&pages.stdout).trim() != "0", "{url}: {pages:?}");
    }
    ensure!(leaders.windows(2).all(|two| two[0] == two[1]), "{leaders:?}");
    for level in ["debug", "info"] {
        let reported = run_pd_ctl(&["-u", &cluster.members()[0].client_url(), "log", level])?;
        ensure!(text(&reported.stdout) == "Success!\n", "{reported:?}");
    }
    Ok(())
}

/// Waits until `status` has this exit code and text.
async fn ends_with(code: i32, endpoints: &str, said: &str) -> Result<()> {
    eventually(&format!("status {code}"), SETTLED, async || {
        let output = run_pd_ctl(&["-u", endpoints, "status"])?;
        let shown = text(&output.stdout);
        mute_reported_pauses(endpoints, &shown)?;
        ensure!(output.status.code() == Some(code) && shown.contains(said), "{:?}: {shown}", output.status);
        Ok(())
    })
    .await
}

/// Waits until one frame of `top` has this exit code and text.
async fn frame_ends_with(code: i32, endpoints: &str, said: &str) -> Result<()> {
    eventually(&format!("a frame that ends with {code}"), SETTLED, async || {
        let frame = run_pd_ctl(&["-u", endpoints, "top", "--once"])?;
        ensure!(frame.status.code() == Some(code) && text(&frame.stdout).contains(said), "{frame:?}");
        Ok(())
    })
    .await
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Whether `script` is installed, which provides a pseudo-terminal.
fn has_script() -> Result<bool> {
    external::has(&["script", "--version"], "bsdutils")
}

/// `pd-ctl` in a pseudo-terminal of 80 columns and 24 lines.
struct Terminal {
    script: Child,
    shown: Arc<Mutex<Vec<u8>>>,
}

/// Exit code and complete output of `pd-ctl`.
#[derive(Debug)]
struct Ended {
    code: Option<i32>,
    text: String,
}

impl Ended {
    /// Whether the terminal was switched to the alternate screen and back, and the cursor is visible again.
    fn gave_back(&self) -> bool {
        match (self.text.rfind(TAKES), self.text.rfind(LEAVES)) {
            (Some(taken), Some(left)) => taken < left && self.text[left..].contains("\u{1b}[?25h"),
            _ => false,
        }
    }
}

impl Terminal {
    fn start(words: &[&str], environment: &[(&str, &Path)]) -> Result<Terminal> {
        let typed: Vec<String> = words.iter().map(|word| format!("'{word}'")).collect();
        let line = format!("stty rows 24 cols 80; exec '{}' {}", pd_ctl()?.display(), typed.join(" "));
        let mut script = Command::new("script")
            .args(["--quiet", "--flush", "--return", "--command", &line, "/dev/null"])
            .envs(environment.iter().copied())
            .env_remove("PD_ADDR")
            .env("TERM", "xterm-256color")
            .env("LC_ALL", "C.UTF-8")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("script")?;
        let shown = Arc::new(Mutex::new(Vec::new()));
        let mut from = script.stdout.take().context("its output")?;
        let into = Arc::clone(&shown);
        std::thread::spawn(move || {
            let mut piece = [0; 4096];
            while let Ok(length @ 1..) = from.read(&mut piece) {
                into.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(&piece[..length]);
            }
        });
        Ok(Terminal { script, shown })
    }

    fn types(&mut self, keys: &str) -> Result<()> {
        let stdin = self.script.stdin.as_mut().context("its input")?;
        stdin.write_all(keys.as_bytes())?;
        Ok(stdin.flush()?)
    }

    /// Types when the shell waits for a line, as people do. Completion does not see keys that come earlier.
    async fn types_at_prompt(&mut self, keys: &str) -> Result<()> {
        let is_asked = async || {
            let text = self.text();
            ensure!(
                text.rsplit('\n').next().is_some_and(|line| line.contains('\u{bb}')),
                "no prompt: {text}"
            );
            Ok(())
        };
        eventually("a prompt", TIMEOUT, is_asked).await?;
        self.types(keys)
    }

    fn text(&self) -> String {
        text(&self.shown.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Waits until this text is on the screen or in the output so far.
    async fn shows(&self, words: &str) -> Result<()> {
        eventually(&format!("{words:?} on the screen"), TIMEOUT, async || {
            let (text, screen) = (self.text(), screen(&self.text()));
            ensure!(text.contains(words) || screen.contains(words), "{screen}");
            Ok(())
        })
        .await
    }

    /// Sends a signal to `pd-ctl`, which is the only child of `script`.
    fn signal(&self, signal: Signal) -> Result<()> {
        let script = self.script.id();
        let children = std::fs::read_to_string(format!("/proc/{script}/task/{script}/children"))?;
        let pid = children.split_whitespace().next().context("a child of script")?.parse()?;
        Ok(kill_process(Pid::from_raw(pid).context("its id")?, signal)?)
    }

    async fn ended(mut self) -> Result<Ended> {
        let code =
            eventually("the end of pd-ctl", TIMEOUT, async || self.script.try_wait()?.context("it runs"))
                .await;
        let text = self.text();
        match code {
            Ok(status) => Ok(Ended { code: status.code(), text }),
            Err(error) => {
                self.script.kill()?;
                Err(error.context(text))
            }
        }
    }
}

/// Returns the screen of a terminal after this output. `top` sends only characters that have changed, each
/// with its position.
fn screen(text: &str) -> String {
    let mut rows = vec![vec![' '; 80]; 24];
    let (mut row, mut column) = (0, 0);
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\u{1b}' => {
                if letters.next() != Some('[') {
                    continue;
                }
                let mut numbers = String::new();
                let end = letters.by_ref().find(|c| {
                    numbers.push(*c);
                    ('@'..='~').contains(c)
                });
                match end {
                    Some('H') => {
                        let place = numbers.trim_end_matches('H').split(';').map(|n| n.parse().unwrap_or(1));
                        let place: Vec<usize> = place.collect();
                        row = place.first().map_or(0, |row| row.saturating_sub(1));
                        column = place.get(1).map_or(0, |column| column.saturating_sub(1));
                    }
                    Some('J') => rows.iter_mut().flatten().for_each(|cell| *cell = ' '),
                    _ => {}
                }
            }
            '\r' => column = 0,
            '\n' => row += 1,
            letter => {
                if let Some(cell) = rows.get_mut(row).and_then(|cells| cells.get_mut(column)) {
                    *cell = letter;
                }
                column += 1;
            }
        }
    }
    rows.iter().map(|row| row.iter().collect::<String>().trim_end().to_owned() + "\n").collect()
}

#[test]
fn letters_land_at_their_places() {
    let shown = screen("\u{1b}[2J\u{1b}[1;1Hab\u{1b}[2;3H\u{1b}[1mx y\u{1b}[1;2Hc");
    assert!(shown.starts_with("ac\n  x y\n"), "{shown}");
}
