//! An operator who sees only what `pd-ctl` prints, and follows it literally.
//!
//! They run every suggested command whose condition holds. Beyond that, they only supply what the status
//! names: they start or repair a store or member that it blames, and correct a mistake that it mentions.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{Check, Code, Subject};
use tokio::time::sleep;

use super::machines::{self, Defect, Machine, Power};
use super::safety;
use super::scene::{Layout, Scene, Status};
use crate::chance::millis;
use crate::report::{self, violation};

/// A step that has not helped is repeated only after this time.
const PATIENCE: Duration = Duration::from_secs(180);
const MACHINES_MAX: usize = 14;

pub struct Operator {
    scene: &'static Scene,
    /// When each step was last taken.
    taken: BTreeMap<String, Duration>,
    /// The output of the last preview, unless it has failed.
    preview: Option<String>,
}

impl Operator {
    pub fn new(scene: &'static Scene) -> Self {
        Self { scene, taken: BTreeMap::new(), preview: None }
    }

    pub async fn work(mut self) {
        loop {
            let status = self.scene.status().await;
            if !status.is_green {
                report::note("operator", format_args!("$ pd-ctl status --all\n{}", status.text));
                Box::pin(self.follow(&status)).await;
            }
            sleep(millis(8_000, 60_000)).await;
        }
    }

    async fn follow(&mut self, status: &Status) {
        let scene = self.scene;
        let mut read = status.text.clone();
        for line in status.text.lines().filter_map(|line| line.trim().strip_prefix("next: ")) {
            let (action, comment) = line.split_once("  # ").unwrap_or((line, ""));
            let command = action.strip_prefix("pd-ctl ");
            command.inspect(|command| safety::check_suggestion(scene, command));
            if let Some(condition) = comment.strip_prefix("only if ")
                && !Box::pin(self.holds(condition, action)).await
            {
                continue;
            }
            match command {
                Some(command) => read += &Box::pin(self.run(command)).await,
                None => self.act(action),
            }
        }

        status.health.checks.iter().for_each(|check| self.supply(check));
        let is_named = |names: &[String]| names.iter().any(|name| read.contains(name));
        let named = Vec::from_iter(
            scene.mistakes.borrow().iter().filter(|it| is_named(&it.names)).map(|it| it.correction.clone()),
        );
        for correction in named {
            Box::pin(self.run(&correction)).await;
        }
        if status.text.contains("restore a snapshot") && scene.group.is_empty.get() {
            Box::pin(scene.group.restore()).await;
            scene.note_change();
        }
    }

    /// Whether a step is new, or was last taken long enough ago.
    fn is_due(&mut self, step: &str) -> bool {
        let is_due = self.taken.get(step).is_none_or(|at| sim_os::now() - *at >= PATIENCE);
        if is_due {
            self.taken.insert(step.to_owned(), sim_os::now());
        }
        is_due
    }

    /// Returns the output.
    async fn run(&mut self, command: &str) -> String {
        let scene = self.scene;
        let command = &self.with_values(command);
        let is_preview = command.starts_with("plan ");
        if !is_preview && !self.is_due(command) {
            return String::new();
        }
        let result = scene.run(command).await;
        if is_preview {
            self.preview = result.clone().ok();
        }
        let output = result.as_ref().unwrap_or_else(|error| error).clone();
        if output.starts_with(['{', '[']) {
            scene.unreadable.borrow_mut().insert(command.clone());
        }

        let words = Vec::from_iter(command.split(' '));
        let changes = [
            "set",
            "delete",
            "delete-store",
            "cancel-delete",
            "resume",
            "label",
            "limit",
            "unhold",
            "add",
            "remove",
        ];
        if result.is_ok()
            && !is_preview
            && words[0] != "-o"
            && words.iter().any(|word| changes.contains(word))
        {
            scene.note_change();
            if let ["member", "delete", "name", name] = words[..] {
                scene.group.lost.borrow_mut().remove(name);
            }
        }
        output
    }

    /// Fills in the label of a store, which only a person knows.
    fn with_values(&self, command: &str) -> String {
        let ["store", "label", id, label] = command.split(' ').collect::<Vec<_>>()[..] else {
            return command.to_owned();
        };
        let right = id
            .parse()
            .ok()
            .and_then(|id| self.scene.machine(id))
            .map(|it| machines::labels(it.at, it.zone, self.scene.layout));
        let value = right.into_iter().flatten().find(|(key, _)| label == format!("{key}=VALUE"));
        value.map_or_else(|| command.to_owned(), |(_, value)| command.replace("VALUE", &value))
    }

    /// Judges the condition of a step, as a person who knows the machines would.
    async fn holds(&mut self, condition: &str, action: &str) -> bool {
        let (scene, has) = (self.scene, |words: &str| condition.contains(words));
        let store = numbers(action).next();
        let is_lost = |id: u64| {
            scene
                .machines_where(|it| it.id == id && it.power != Power::Gone || it.unmounted == Some(id))
                .is_empty()
        };

        if has("preview is right") {
            Box::pin(self.likes_preview()).await
        } else if action.contains("--force-new-cluster") {
            2 * scene.group.with_state().len() <= scene.world.plan.members && !scene.group.was_recovered.get()
        } else if action.contains("member delete") {
            !scene.group.with_state().iter().any(|member| action.ends_with(&member.name))
        } else if action.contains("unsafe recovery") {
            // No incident loses a majority for good.
            false
        } else if has("data is lost for good") || has("will not return") {
            store.is_some_and(is_lost)
        } else if has("stays away") || has("stay away") {
            !scene.machines_where(|it| it.power == Power::Gone).is_empty()
        } else if has("election") {
            scene.model.borrow().regions.iter().any(|region| region.is_hung)
        } else if ["can return", "no tool", "you do not need", "no longer", "still exists"]
            .into_iter()
            .any(has)
        {
            true
        } else if [
            "is planned",
            "you accept",
            "is private",
            "snapshots are lost",
            "want to keep",
            "should have this label",
        ]
        .into_iter()
        .any(has)
        {
            false
        } else {
            violation!("the operator cannot judge `{action}` by `{condition}`")
        }
    }

    /// A preview that removes replicas makes a person check `max-replicas`, as the runbook of a restore says.
    /// Moves that the loss has interrupted leave a few replicas that are right to remove.
    async fn likes_preview(&mut self) -> bool {
        let Some(preview) = self.preview.take() else { return false };
        let peers =
            self.scene.model.borrow().regions.iter().map(|it| it.meta.peers.len()).collect::<Vec<_>>();
        let surplus: usize = peers.iter().map(|peers| peers.saturating_sub(self.scene.replicas)).sum();
        let removed = preview.split_once("permanently removed").map(|(start, _)| numbers(start).last());
        let is_alarming = removed.is_some_and(|count| count.is_none_or(|count| count > surplus as u64));
        // If a mistake has removed the replicas, and its correction is lost, PD cannot know that the owner
        // wants more.
        let were_removed = self.scene.fewest_replicas.get() < self.scene.replicas
            && peers.iter().any(|peers| *peers < self.scene.replicas)
            && !self.scene.mistakes.borrow().iter().any(|it| it.correction.contains("max-replicas"));
        if is_alarming || were_removed && self.scene.group.was_recovered.get() {
            self.run(&format!("config set max-replicas {}", self.scene.replicas)).await;
        }
        !is_alarming && !preview.contains("incomplete")
    }

    /// Takes a step that is given in words.
    fn act(&mut self, action: &str) {
        let scene = self.scene;
        if action.contains("--force-new-cluster") {
            self.continue_from_survivor(action);
        } else if action.starts_with("pd-server ") && self.is_due(action) {
            let missing = scene.world.plan.members.saturating_sub(scene.group.all().len());
            (0..missing).for_each(|_| scene.group.add());
            scene.note_change();
        } else if action.starts_with("restart store") && self.is_due(action) {
            let named = numbers(action).take(1).filter_map(|id| scene.machine(id));
            named.for_each(|machine| scene.change(machine.at, Machine::restart));
        } else if action.starts_with("add a store")
            || action.ends_with("or add a store")
                && scene.machines_where(|it| matches!(it.defect, Some(Defect::Disk(_)))).is_empty()
        {
            self.add_store();
        }
    }

    /// The runbook's next step is to add members.
    fn continue_from_survivor(&mut self, advice: &str) {
        let group = &self.scene.group;
        let Some(survivor) =
            group.all().into_iter().find(|it| advice.contains(&format!("only {} ", it.name)))
        else {
            return;
        };
        let has_state = group.with_state().iter().any(|member| member.name == survivor.name);
        if !has_state {
            violation!("unsafe: PD suggests to continue from {}, which is empty", survivor.name);
        }
        group.force_new_cluster(survivor);
        // The new group can reach the same term again.
        self.scene.mistakes.borrow_mut().retain(|mistake| mistake.term.is_none());
        (group.all().len()..self.scene.world.plan.members).for_each(|_| group.add());
        self.scene.note_change();
    }

    /// Puts it where the fewest stores work.
    fn add_store(&mut self) {
        let scene = self.scene;
        let is_wish_wrong = scene.mistakes.borrow().iter().any(|it| it.is_harmful && !it.names.is_empty());
        if is_wish_wrong || scene.machines.borrow().len() >= MACHINES_MAX || !self.is_due("add a store") {
            return;
        }
        let works = |it: &Machine| it.is_registered && !scene.drained.borrow().contains(&it.id);
        let working = |zone| scene.machines_where(|it| it.zone == zone && works(it)).len();
        let zones = scene.machines_where(|_| true).into_iter().map(|it| it.zone);
        // The primary site has two voters.
        let need = |zone| {
            if scene.layout == Layout::TwoSites && zone == crate::site_stores::SITES[0] { 1 } else { 2 }
        };
        if let Some(zone) = zones.min_by_key(|zone| working(*zone) * need(*zone)) {
            scene.add_machine(zone);
        }
    }

    /// Supplies what a check names.
    fn supply(&mut self, check: &Check) {
        let scene = self.scene;
        let text = format!("{} {}", check.summary, check.outlook.as_deref().unwrap_or_default());
        let codes = [Some(check.code), check.cause.as_ref().map(|cause| cause.code)];
        let has = |code: Code| codes.contains(&Some(code));
        let is_silent = has(Code::StoreDown) || has(Code::StoreDisconnected) || has(Code::HoldExpiring);

        let is_named = |it: &Machine| {
            let names_all = is_silent && check.stores.is_empty();
            let by_address = text.contains(&format!(":{}", it.port));
            names_all || by_address || check.stores.iter().any(|id| *id == it.id || Some(*id) == it.unmounted)
        };
        // Without a leader, nobody tells PD which store is cut off. The logs to which the check points do.
        let names_logs =
            has(Code::RegionSilent) || check.next.iter().any(|it| it.contains("logs of the stores"));
        let is_in_logs = |it: &Machine| {
            names_logs && matches!(it.defect, Some(Defect::CutFromStores | Defect::WrongAddress))
        };
        for machine in scene.machines_where(|it| is_named(it) || is_in_logs(it)) {
            let is_explained = match machine.defect {
                _ if is_in_logs(&machine) => true,
                Some(Defect::Disk(_)) => has(Code::StoreFull) || has(Code::StoreLowSpace),
                Some(Defect::CutFromPd) => is_silent,
                Some(Defect::CutFromStores) => has(Code::PeerDown),
                Some(Defect::Flaps) => has(Code::StoreFlapping),
                Some(Defect::Slow) => has(Code::StoreSlow),
                Some(Defect::WrongAddress) => has(Code::StoreUnreachable) || has(Code::PeerDown),
                Some(Defect::Damaged) | None => false,
            };
            scene.change(machine.at, |it| {
                let before = it.clone();
                it.id = it.unmounted.take().unwrap_or(it.id);
                if it.is_rejected && text.contains("version") || has(Code::StoreUntested) {
                    it.version = store::STORE_VERSION;
                }
                if it.is_rejected
                    && has(Code::StoreRejected)
                    && text.contains("is the address of")
                    && it.starts == 0
                {
                    it.port = machines::port(it.at);
                }
                if it.is_rejected && text.contains("label") {
                    it.labels = machines::labels(it.at, it.zone, scene.layout);
                }
                let needs_restart = *it != before || is_explained && it.defect == Some(Defect::WrongAddress);
                if needs_restart || is_silent && it.power == Power::Off {
                    it.restart();
                }
                it.defect = it.defect.filter(|_| !is_explained);
            });
        }

        // After a restore, the runbook says to restart a store that PD lists with its old address.
        let holder = text.split_once("is the address of").and_then(|(_, rest)| numbers(rest).next());
        if let Some(holder) = holder.and_then(|id| scene.machine(id))
            && scene.group.was_recovered.get()
            && !text.contains(&format!(":{}", holder.port))
            && self.is_due(&format!("restart store {}", holder.id))
        {
            scene.change(holder.at, Machine::restart);
        }

        for member in scene.group.all() {
            let is_named = check.subjects.contains(&Subject::Member(member.name.clone()))
                || has(Code::NoLeader) && check.summary.contains(&format!("{} (", member.name));
            if is_named && scene.group.look_after(&member.name) {
                scene.note_change();
            }
        }
        let is_majority_lost = 2 * scene.group.with_state().len() <= scene.world.plan.members;
        if text.contains("--force-new-cluster") && is_majority_lost && !scene.group.was_recovered.get() {
            self.continue_from_survivor(&text);
        }
        if has(Code::RuleUnsatisfiable) || text.contains("restart or add one") {
            self.add_store();
        }
    }
}

fn numbers(text: &str) -> impl Iterator<Item = u64> + '_ {
    text.split([' ', ',']).filter_map(|word| word.parse().ok())
}
