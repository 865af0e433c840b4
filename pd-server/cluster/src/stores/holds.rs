//! Holds reserve stores for a stop. They are replicated, and each ends by itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{Hold, HoldList, StopCheck};
use arc_swap::ArcSwap;
use pd_kv::keys::Keys;
use pd_kv::state::{Kv, KvError, Op, run_to_completion};
use pd_kv::wall_clock::now_ms;
use scheduler::{Planner, StoreId, Time};
use tokio::sync::Mutex;

use super::selector::of_ids;
use super::stop_check::judge;
use crate::{CallError, Cluster, LeaderSession};

/// The name of the record, a JSON list.
pub(crate) const RECORD: &str = "holds";
/// Most holds at the same time.
const HOLDS_MAX: usize = 128;

#[derive(Debug, thiserror::Error)]
pub enum HoldError {
    #[error("{}", .0.summary)]
    Unsafe(Box<StopCheck>),
    #[error("there are already {HOLDS_MAX} holds; end one with pd-ctl unhold")]
    Full,
    #[error("none of these stores is on hold")]
    NotHeld,
    #[error(transparent)]
    Call(#[from] CallError),
}

pub(crate) struct Holds {
    stored: ArcSwap<Vec<Hold>>,
    /// Held from the check of a change to its write, so that each check sees all earlier holds.
    changing: Mutex<()>,
}

impl Holds {
    pub fn load(kv: &Kv, keys: &Keys) -> Result<Self, KvError> {
        let stored = kv.get(&keys.health(RECORD))?.map(|found| decode(&found.value)).unwrap_or_default();
        Ok(Self { stored: ArcSwap::from_pointee(stored), changing: Mutex::default() })
    }

    pub fn in_force(&self) -> Vec<Hold> {
        let now_ms = now_ms();
        self.stored.load().iter().filter(|hold| hold.until_ms > now_ms).cloned().collect()
    }
}

pub(crate) fn decode(value: &[u8]) -> Vec<Hold> {
    serde_json::from_slice(value).unwrap_or_default()
}

/// Replaces the holds of the planner. A store in several holds is held until the last one ends.
pub(crate) fn apply(planner: &mut Planner, now: Time, holds: &[Hold]) {
    let (mut ends, now_ms) = (BTreeMap::new(), now_ms());
    for hold in holds {
        for store in &hold.stores {
            let end = ends.entry(StoreId(*store)).or_insert(now);
            *end = now.after_ms(hold.until_ms.saturating_sub(now_ms)).max(*end);
        }
    }
    planner.handle_holds(now, &ends);
}

impl Cluster {
    /// Adds a hold if its stores may stop. It replaces the same person's hold of the same stores.
    pub async fn hold(self: Arc<Self>, session: Arc<LeaderSession>, hold: Hold) -> Result<(), HoldError> {
        run_to_completion(async move {
            let _one = self.holds.changing.lock().await;
            let safe =
                |check: StopCheck| if check.ok { Ok(()) } else { Err(HoldError::Unsafe(Box::new(check))) };
            let (stores, mut holds) = (hold.stores.clone(), self.holds.in_force());
            let is_renewal =
                stores.iter().all(|store| holds.iter().any(|known| known.stores.contains(store)));
            holds.retain(|known| known.stores != stores || known.by != hold.by);
            if holds.len() >= HOLDS_MAX {
                return Err(HoldError::Full);
            }
            holds.push(hold);
            if is_renewal {
                // These stores may have stopped already, and must not lose their hold because of trouble elsewhere.
                return self.save_holds(&session, Some(holds)).await;
            }
            safe(self.check_stop(&stores, None).await?)?;
            // Operators went on during that check. From here on they respect the hold, so the second check stays true.
            let planned = holds.clone();
            let reserve = self.plan(move |planner, now| {
                apply(planner, now, &planned);
                planner.stop_input(now)
            });
            let is_safe = safe(judge(reserve.await?, &stores, None).await?);
            let saved = self.save_holds(&session, if is_safe.is_ok() { Some(holds) } else { None }).await;
            is_safe.and(saved)
        })
        .await
        .map_err(CallError::from)?
    }

    /// Takes these stores out of all holds.
    pub async fn unhold(
        self: Arc<Self>,
        session: Arc<LeaderSession>,
        stores: Vec<u64>,
    ) -> Result<(), HoldError> {
        run_to_completion(async move {
            let _one = self.holds.changing.lock().await;
            let before = self.holds.in_force();
            let without = |hold: &Hold| {
                let left: Vec<u64> =
                    hold.stores.iter().copied().filter(|store| !stores.contains(store)).collect();
                let selector = if left == hold.stores { hold.selector.clone() } else { of_ids(&left) };
                (!left.is_empty()).then(|| Hold { selector, stores: left, ..hold.clone() })
            };
            let holds: Vec<Hold> = before.iter().filter_map(without).collect();
            if holds == before {
                Err(HoldError::NotHeld)
            } else {
                self.save_holds(&session, Some(holds)).await
            }
        })
        .await
        .map_err(CallError::from)?
    }

    /// Writes `holds`, if there are any. In any case, the planner afterwards has the holds that are stored.
    async fn save_holds(&self, session: &LeaderSession, holds: Option<Vec<Hold>>) -> Result<(), HoldError> {
        let mut written = Ok(());
        if let Some(holds) = holds {
            let value = serde_json::to_vec(&holds).expect("plain fields are JSON");
            written = session.writer.run(vec![Op::put(session.keys.health(RECORD), value)]).await.map(drop);
            if written.is_ok() {
                self.holds.stored.store(Arc::new(holds));
            }
        }
        let stored = self.holds.in_force();
        self.plan(move |planner, now| apply(planner, now, &stored)).await?;
        Ok(written.map_err(CallError::from)?)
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
