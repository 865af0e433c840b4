//! Holds reserve stores for a stop. They are replicated, and each ends by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use formats::{Hold, HoldList, StopCheck};
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, Op, run_to_completion};
use pd_records::tso::WallClock;
use scheduler::{Planner, StoreId, Time};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::selector::of_ids;
use crate::{CallError, Cluster, LeaderSession};

/// The name of the record, a JSON list.
pub const HOLDS_RECORD: &str = "holds";
/// Most holds at the same time.
const HOLDS_MAX: usize = 128;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum HoldError {
    #[error("{}", .0.summary)]
    Unsafe(Box<StopCheck>),
    #[error("there are already {HOLDS_MAX} holds; end one with pd-ctl unhold")]
    Full,
    #[error("none of these stores is on hold")]
    NotHeld,
    #[error("these stores are held by {}; to end somebody's hold, name the holder with --by", .0.join(" and "))]
    HeldByOthers(Vec<String>),
    #[error(
        "{by}'s hold of these stores has already ended, and they stay on hold until {by}'s hold of {wider} ends"
    )]
    Repeated { by: String, wider: String },
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Whose holds a request ends.
#[derive(Debug)]
pub enum Holder {
    Named(String),
    /// This user's own, or else those that the user has requested for one other holder.
    User(String),
    /// Those of the only holder.
    Unnamed,
}

/// A hold as it is stored.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    #[serde(flatten)]
    hold: Hold,
    /// Stores that stayed in this hold when another hold of the same holder ended. They leave only when this
    /// one ends too, so that a repeated request does not take them out.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    kept: BTreeSet<u64>,
}

impl From<Hold> for Entry {
    fn from(hold: Hold) -> Self {
        Self { hold, kept: BTreeSet::new() }
    }
}

pub(crate) struct Holds {
    /// The group's clock, because a leader whose own clock is ahead would end holds early.
    clock: Arc<WallClock>,
    stored: ArcSwap<Vec<Entry>>,
    /// Held from the check of a change to its write, so that each check sees all earlier holds.
    pub changing: Arc<Mutex<()>>,
}

impl Holds {
    pub fn load(kv: &Kv, keys: &Keys, clock: Arc<WallClock>) -> Result<Self, KvError> {
        let found = kv.get(&keys.health(HOLDS_RECORD))?;
        let stored = found.and_then(|found| serde_json::from_slice(&found.value).ok()).unwrap_or_default();
        Ok(Self { clock, stored: ArcSwap::from_pointee(stored), changing: Arc::default() })
    }

    pub fn in_force(&self) -> Vec<Hold> {
        holds_of(&self.entries())
    }

    /// The entries of the holds in force.
    fn entries(&self) -> Vec<Entry> {
        let now_ms = self.clock.record_ms();
        self.stored.load().iter().filter(|it| it.hold.until_ms > now_ms).cloned().collect()
    }
}

fn holds_of(entries: &[Entry]) -> Vec<Hold> {
    entries.iter().map(|it| it.hold.clone()).collect()
}

/// The holds in a value of [`HOLDS_RECORD`], including expired ones.
pub fn decode_holds(value: &[u8]) -> Vec<Hold> {
    serde_json::from_slice(value).unwrap_or_default()
}

/// Replaces the holds of the planner. A store in several holds is held until the last one ends.
pub(crate) fn apply(planner: &mut Planner, now: Time, holds: &[Hold], now_ms: u64) {
    let mut ends = BTreeMap::new();
    for hold in holds {
        for store in &hold.stores {
            let end = ends.entry(StoreId(*store)).or_insert(now);
            *end = now.after_ms(hold.until_ms.saturating_sub(now_ms)).max(*end);
        }
    }
    planner.handle_holds(now, &ends);
}

/// The holds that remain once `holder` has released `stores`. If the holder has a hold of exactly these
/// stores, only that one ends, so that a host can be released within a zone that stays on hold.
fn release(mut entries: Vec<Entry>, stores: &[u64], holder: &Holder) -> Result<Vec<Entry>, HoldError> {
    let is_touched = |hold: &Hold| hold.stores.iter().any(|store| stores.contains(store));
    let holders = |is_meant: &dyn Fn(&Hold) -> bool| {
        let touched = entries.iter().map(|it| &it.hold).filter(|hold| is_touched(hold));
        Vec::from_iter(
            touched.filter(|hold| is_meant(hold)).map(|hold| hold.by.clone()).collect::<BTreeSet<_>>(),
        )
    };
    let all = holders(&|_| true);
    let meant = match holder {
        _ if all.is_empty() => return Err(HoldError::NotHeld),
        Holder::User(user) if !all.contains(user) => holders(&|hold| hold.user.as_ref() == Some(user)),
        Holder::Named(name) | Holder::User(name) => holders(&|hold| hold.by == *name),
        Holder::Unnamed => all.clone(),
    };
    let [by] = &meant[..] else { return Err(HoldError::HeldByOthers(all)) };
    let before = entries.clone();
    if let Some(exact) = entries.iter().position(|it| it.hold.by == *by && it.hold.stores == stores) {
        entries.remove(exact);
        for Entry { hold, kept } in entries.iter_mut().filter(|it| it.hold.by == *by) {
            kept.extend(hold.stores.iter().filter(|store| stores.contains(store)));
        }
        return Ok(entries);
    }
    entries.retain(|it| it.hold.by != *by || !it.hold.stores.iter().all(|store| stores.contains(store)));
    for Entry { hold, kept } in entries.iter_mut().filter(|it| it.hold.by == *by) {
        let had = hold.stores.len();
        hold.stores.retain(|store| !stores.contains(store) || kept.contains(store));
        if hold.stores.len() < had {
            hold.selector = of_ids(&hold.stores);
        }
    }
    match before.iter().map(|it| &it.hold).find(|hold| hold.by == *by && is_touched(hold)) {
        Some(wider) if entries == before => {
            Err(HoldError::Repeated { by: by.clone(), wider: wider.selector.clone() })
        }
        _ => Ok(entries),
    }
}

/// Whether the holder of `new` has all its stores on hold already. Somebody else's hold does not count,
/// because its stores may still be running. Nor does one that has ended by the group's clock, which a leader
/// with a slow clock still lists.
fn is_renewal(holds: &[Hold], new: &Hold) -> bool {
    let own = || holds.iter().filter(|known| known.by == new.by && known.until_ms > new.since_ms);
    new.stores.iter().all(|store| own().any(|known| known.stores.contains(store)))
}

/// Keeps removing expired holds from the record, so that its history gives them an event.
pub async fn expire_holds(session: &LeaderSession) {
    loop {
        tokio::time::sleep(EXPIRY_INTERVAL).await;
        if let Ok(cluster) = session.cluster()
            && let Err(error) = cluster.drop_expired_holds(session).await
        {
            tracing::debug!(%error, "expired holds were not removed; trying again");
        }
    }
}

impl Cluster {
    /// Adds a hold if its stores may stop, or if it is a renewal. It replaces the same person's hold of the
    /// same stores.
    pub async fn hold(self: Arc<Self>, session: Arc<LeaderSession>, mut hold: Hold) -> Result<(), HoldError> {
        let one = Arc::clone(&self.holds.changing).lock_owned().await;
        run_to_completion(async move {
            let _one = one;
            let safe = |check: StopCheck| {
                if check.ok || check.awaits_dr_state {
                    Ok(())
                } else {
                    Err(HoldError::Unsafe(Box::new(check)))
                }
            };
            let (stores, mut holds) = (hold.stores.clone(), self.holds.entries());
            let selector = hold.selector.clone();
            hold.failed = self.failed_among(&stores).await?;
            let is_renewal = is_renewal(&holds_of(&holds), &hold);
            holds.retain(|known| known.hold.stores != stores || known.hold.by != hold.by);
            if holds.len() >= HOLDS_MAX {
                return Err(HoldError::Full);
            }
            holds.push(hold.into());
            if is_renewal {
                // These stores may have stopped already, and must not lose their hold because of trouble
                // elsewhere.
                return self.save_holds(&session, Some(holds)).await;
            }
            safe(self.check_stop(&selector, &stores, None, self.limits.passes()).await?)?;
            // Operators went on during that check. From here on they respect the hold, so the second check
            // stays true.
            let (planned, clock) = (holds_of(&holds), Arc::clone(&self.wall));
            let reserve = self.plan(move |planner, now| {
                apply(planner, now, &planned, clock.record_ms());
                planner.serving(now)
            });
            let serving = reserve.await?.with_sites(self.sites());
            let is_safe =
                safe(self.judge_stop(serving, &selector, &stores, None, self.limits.passes()).await?);
            let saved = self.save_holds(&session, if is_safe.is_ok() { Some(holds) } else { None }).await;
            is_safe.and(saved)
        })
        .await
        .map_err(CallError::from)?
    }

    /// The silent ones, unless they have stopped under a hold.
    async fn failed_among(&self, stores: &[u64]) -> Result<Vec<u64>, CallError> {
        let holds = self.holds.in_force();
        let is_planned = |id: &u64| holds.iter().any(|it| it.stores.contains(id) && !it.failed.contains(id));
        let silent = self.summaries().await?.into_iter().filter(|it| it.health.is_silent());
        Ok(silent.map(|it| it.store.0).filter(|id| stores.contains(id) && !is_planned(id)).collect())
    }

    /// Takes these stores out of one holder's holds.
    pub async fn unhold(
        self: Arc<Self>,
        session: Arc<LeaderSession>,
        stores: Vec<u64>,
        holder: Holder,
    ) -> Result<(), HoldError> {
        let one = Arc::clone(&self.holds.changing).lock_owned().await;
        run_to_completion(async move {
            let _one = one;
            let holds = release(self.holds.entries(), &stores, &holder)?;
            self.save_holds(&session, Some(holds)).await
        })
        .await
        .map_err(CallError::from)?
    }

    pub fn holds_in_force(&self) -> Vec<Hold> {
        self.holds.in_force()
    }

    async fn drop_expired_holds(&self, session: &LeaderSession) -> Result<(), KvError> {
        // A change that is under way drops them too.
        let Ok(_one) = self.holds.changing.try_lock() else { return Ok(()) };
        let holds = self.holds.entries();
        if holds.len() < self.holds.stored.load().len() {
            self.write_holds(session, holds).await
        } else {
            Ok(())
        }
    }

    /// Writes `holds`, if there are any. In any case, the planner afterwards has the holds that are stored.
    async fn save_holds(&self, session: &LeaderSession, holds: Option<Vec<Entry>>) -> Result<(), HoldError> {
        let written = match holds {
            Some(holds) => self.write_holds(session, holds).await,
            None => Ok(()),
        };
        let (stored, clock) = (self.holds.in_force(), Arc::clone(&self.wall));
        self.plan(move |planner, now| apply(planner, now, &stored, clock.record_ms())).await?;
        Ok(written.map_err(CallError::from)?)
    }

    async fn write_holds(&self, session: &LeaderSession, holds: Vec<Entry>) -> Result<(), KvError> {
        let value = serde_json::to_vec(&holds).expect("plain fields are JSON");
        session.writer.run(vec![Op::put(session.keys.health(HOLDS_RECORD), value)]).await?;
        self.holds.stored.store(Arc::new(holds));
        Ok(())
    }

    pub async fn hold_list(&self) -> Result<HoldList, CallError> {
        let holds = self.holds.in_force();
        self.plan(move |planner, now| {
            let leaders_of = |hold: &Hold| {
                let stores =
                    hold.stores.iter().filter_map(|store| planner.store_summary(now, StoreId(*store)));
                stores.filter(|store| store.health.sends_heartbeats()).map(|store| store.leader_count).sum()
            };
            HoldList { leaders: holds.iter().map(leaders_of).collect(), holds }
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_holder_renews_a_hold_without_a_check() {
        let hold = |by: &str, stores: &[u64], since_ms| Hold {
            stores: stores.to_vec(),
            by: by.to_owned(),
            since_ms,
            until_ms: since_ms + 100,
            ..Hold::default()
        };
        let holds = [hold("alice", &[1], 0), hold("alice", &[2], 0), hold("bob", &[3], 0)];
        assert!(is_renewal(&holds, &hold("alice", &[1, 2], 50)));
        assert!(!is_renewal(&holds, &hold("bob", &[1], 50)));
        assert!(!is_renewal(&holds, &hold("alice", &[1, 3], 50)));
        assert!(!is_renewal(&holds, &hold("alice", &[1], 100)), "it has ended by the group's clock");
    }

    #[test]
    fn a_repeated_release_of_a_host_leaves_the_hold_of_its_zone_whole() {
        let hold = |selector: &str, stores: &[u64]| Hold {
            selector: selector.to_owned(),
            stores: stores.to_vec(),
            by: "alice".to_owned(),
            ..Hold::default()
        };
        let (zone, alice) = (hold("zone=z1", &[1, 4, 7]), Holder::Named("alice".to_owned()));
        let left = release(vec![zone.clone().into(), hold("host=h1", &[1]).into()], &[1], &alice).unwrap();
        // The request may be repeated at the next leader.
        let record = serde_json::to_vec(&left).unwrap();
        assert_eq!(decode_holds(&record), [zone]);
        let left: Vec<Entry> = serde_json::from_slice(&record).unwrap();
        let again = |stores: &[u64]| release(left.clone(), stores, &alice).map(|left| holds_of(&left));
        assert!(again(&[1]).unwrap_err().to_string().ends_with("until alice's hold of zone=z1 ends"));
        assert_eq!(again(&[4]).unwrap(), [hold("1,7", &[1, 7])]);
        assert_eq!(again(&[1, 4, 7]).unwrap(), []);
        assert_eq!(again(&[1, 2, 4, 7]).unwrap(), []);
    }

    #[test]
    fn a_release_ends_only_the_holds_of_one_holder() {
        let hold = |by: &str, user: Option<&str>, stores: &[u64]| Hold {
            selector: of_ids(stores),
            stores: stores.to_vec(),
            by: by.to_owned(),
            user: user.map(str::to_owned),
            ..Hold::default()
        };
        let holds = [hold("alice", None, &[1, 2]), hold("alice", None, &[2]), hold("bot", Some("bob"), &[1])];
        let left = |stores: &[u64], holder| match release(
            holds.clone().map(Entry::from).to_vec(),
            stores,
            &holder,
        ) {
            Ok(left) => holds_of(&left)
                .iter()
                .map(|it| format!("{} {}", it.by, it.selector))
                .collect::<Vec<_>>()
                .join("; "),
            Err(error) => error.to_string(),
        };
        let (user, named) = (|name: &str| Holder::User(name.into()), |name: &str| Holder::Named(name.into()));
        assert_eq!(left(&[1], user("alice")), "alice 2; alice 2; bot 1");
        assert_eq!(left(&[2], user("alice")), "alice 1,2; bot 1");
        assert_eq!(left(&[1], user("bob")), "alice 1,2; alice 2");
        assert_eq!(left(&[1], named("bot")), "alice 1,2; alice 2");
        assert_eq!(left(&[2], Holder::Unnamed), "alice 1,2; bot 1");
        for holder in [user("carol"), named("bob"), Holder::Unnamed] {
            assert!(left(&[1], holder).starts_with("these stores are held by alice and bot;"));
        }
        assert_eq!(left(&[3], user("alice")), "none of these stores is on hold");
    }
}
