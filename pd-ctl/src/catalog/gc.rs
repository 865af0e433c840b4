//! Garbage collection: `service-gc-safepoint` over HTTP, and `gc-state` over gRPC, as in tikv/pd.

use std::time::Duration;

use pd_client::{Client, Options};
use proto::pdpb::{GcState, GlobalGcBarrierInfo, keyspace_scope::Keyspace};
use serde::Serialize;

use super::keyspace_range::KEYSPACE_MAX;
use super::number;
use crate::client::nobody;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::table::{GC_STATES, SERVICE_SAFE_POINTS};

/// The ID that stands for no keyspace.
pub const NO_KEYSPACE: u32 = u32::MAX;

pub fn service_safe_points() -> Command {
    Command::new(
        "service-gc-safepoint",
        "",
        "show the safe points with which services hold back garbage collection",
        Work::Ask(show),
    )
    .with(vec![
        Command::new("delete", "<service ID>", "delete a service gc safepoint", Work::Ask(delete))
            .flag(Flag::text("keyspace-id", None, "delete it in this keyspace, which has its own GC")),
    ])
}

pub fn states() -> Command {
    let flags = |command: Command| {
        command
            .flag(Flag::switch("include-expired", None, "include expired barriers"))
            .flag(Flag::switch(
                "exclude-global-barriers",
                None,
                "omit the global barriers, which apply to all keyspaces",
            ))
            .flag(Flag::text("timeout", Some("30s"), "how long to wait for the response"))
    };
    let one = Work::Flow(|session, args| Box::pin(of_keyspace(session, args)));
    let all = Work::Flow(|session, args| Box::pin(of_all(session, args)));
    Command::group(
        "gc-state",
        "show keyspace GC state and barriers",
        vec![
            flags(Command::new("keyspace", "<keyspace-id>", "show one keyspace's effective GC state", one)),
            flags(Command::new("all", "", "show all keyspace GC states and global barriers", all)),
        ],
    )
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let get = ApiRequest::get("/pd/api/v1/gc/safepoint").show(Show::Trimmed).layout(&SERVICE_SAFE_POINTS);
    Ok(get.with_error_prefix("Failed to get service GC safepoint: "))
}

fn delete(args: &Args) -> Result<ApiRequest, Failure> {
    let [service] = args.exactly()?;
    let delete = ApiRequest::delete(match args.flag("keyspace-id") {
        Some(id) => format!("/pd/api/v2/gc/safepoint/{}/{}", escaped(id), escaped(service)),
        None => format!("/pd/api/v1/gc/safepoint/{}", escaped(service)),
    });
    Ok(delete.show(Show::Trimmed).with_error_prefix("Failed to delete service GC safepoint: "))
}

#[derive(Debug, Serialize)]
struct BarrierView {
    barrier_id: String,
    barrier_ts: u64,
    ttl_seconds: i64,
}

#[derive(Debug, Serialize)]
struct StateView {
    keyspace_id: u32,
    is_keyspace_level_gc: bool,
    txn_safe_point: u64,
    gc_safe_point: u64,
    gc_barriers: Vec<BarrierView>,
}

#[derive(Debug, Serialize)]
struct KeyspaceView {
    requested_keyspace_id: u32,
    effective_keyspace_id: u32,
    is_keyspace_level_gc: bool,
    txn_safe_point: u64,
    gc_safe_point: u64,
    gc_barriers: Vec<BarrierView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    global_gc_barriers: Option<Vec<BarrierView>>,
}

#[derive(Debug, Serialize)]
struct AllView {
    gc_states: Vec<StateView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    global_gc_barriers: Option<Vec<BarrierView>>,
}

async fn of_keyspace(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [id] = args.exactly()?;
    let id = match u32::try_from(number(id)?) {
        Ok(id) if id == NO_KEYSPACE || u64::from(id) <= KEYSPACE_MAX => id,
        _ => {
            let text =
                format!("invalid keyspace ID {id:?}: expected 0 through {KEYSPACE_MAX} or {NO_KEYSPACE}\n");
            return Err(Failure::typed(text));
        }
    };
    let client = connect(&session, &args).await?;
    let state = client.get_gc_state(id).await.map_err(|error| failed(&error))?;
    let StateView { keyspace_id, is_keyspace_level_gc, txn_safe_point, gc_safe_point, gc_barriers } =
        view(state, args.is_set("include-expired"));
    let global_gc_barriers = if args.is_set("exclude-global-barriers") {
        None
    } else {
        let (_, global) = client.get_all_gc_states().await.map_err(|error| failed(&error))?;
        Some(global_view(global, args.is_set("include-expired")))
    };
    shown(&KeyspaceView {
        requested_keyspace_id: id,
        effective_keyspace_id: keyspace_id,
        is_keyspace_level_gc,
        txn_safe_point,
        gc_safe_point,
        gc_barriers,
        global_gc_barriers,
    })
}

async fn of_all(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let client = connect(&session, &args).await?;
    let (states, global) = client.get_all_gc_states().await.map_err(|error| failed(&error))?;
    let with_expired = args.is_set("include-expired");
    let mut gc_states: Vec<StateView> = states
        .into_iter()
        .map(|state| view(state, with_expired))
        // The other keyspaces have no state of their own.
        .filter(|state| state.is_keyspace_level_gc || state.keyspace_id == NO_KEYSPACE)
        .collect();
    gc_states.sort_by_key(|state| state.keyspace_id);
    let global_gc_barriers =
        (!args.is_set("exclude-global-barriers")).then(|| global_view(global, with_expired));
    shown(&AllView { gc_states, global_gc_barriers })
}

async fn connect(session: &Session, args: &Args) -> Result<Client, Failure> {
    let timeout = args.flag("timeout").unwrap_or("30s");
    let Some(call_timeout) = humantime::parse_duration(timeout).ok().filter(|timeout| !timeout.is_zero())
    else {
        return Err(Failure::typed(format!(
            "--timeout: {timeout:?} is not a positive duration, such as 30s\n"
        )));
    };
    let options = Options { call_timeout: call_timeout.max(Duration::from_millis(1)), ..Options::default() };
    let tls = session.http.tls().clone();
    let credentials = session.http.credentials().clone();
    let connected = Client::connect_as(session.http.endpoints(), options, tls, credentials).await;
    connected.map_err(|error| nobody(&[error.to_string()]))
}

fn failed(error: &pd_client::Error) -> Failure {
    Failure::local(format!("Failed to get the GC state: {error}\n"))
        .advise("`pd-ctl health` shows the members")
}

fn shown(view: &impl Serialize) -> Result<CommandOutput, Failure> {
    let text = serde_json::to_string_pretty(view).map_err(|error| Failure::local(format!("{error}\n")))?;
    Ok(CommandOutput::json_trimmed(text, Some(&GC_STATES)))
}

fn view(state: GcState, with_expired: bool) -> StateView {
    let keyspace_id = match state.keyspace_scope.and_then(|scope| scope.keyspace) {
        Some(Keyspace::KeyspaceId(id)) => id,
        Some(Keyspace::KeyspaceIdentity(identity)) => identity.keyspace_id,
        None => 0,
    };
    let barriers = state.gc_barriers.into_iter();
    let barriers = barriers.map(|barrier| (barrier.barrier_id, barrier.barrier_ts, barrier.ttl_seconds));
    StateView {
        keyspace_id,
        is_keyspace_level_gc: state.is_keyspace_level_gc,
        txn_safe_point: state.txn_safe_point,
        gc_safe_point: state.gc_safe_point,
        gc_barriers: sorted(barriers, with_expired),
    }
}

fn global_view(barriers: Vec<GlobalGcBarrierInfo>, with_expired: bool) -> Vec<BarrierView> {
    let barriers = barriers.into_iter();
    sorted(
        barriers.map(|barrier| (barrier.barrier_id, barrier.barrier_ts, barrier.ttl_seconds)),
        with_expired,
    )
}

/// Sorts barriers by their timestamps, the one that blocks first.
fn sorted(barriers: impl Iterator<Item = (String, u64, i64)>, with_expired: bool) -> Vec<BarrierView> {
    let mut barriers: Vec<BarrierView> = barriers
        .filter(|(_, _, ttl_seconds)| with_expired || *ttl_seconds > 0)
        .map(|(barrier_id, barrier_ts, ttl_seconds)| BarrierView { barrier_id, barrier_ts, ttl_seconds })
        .collect();
    barriers.sort_by(|a, b| (a.barrier_ts, &a.barrier_id).cmp(&(b.barrier_ts, &b.barrier_id)));
    barriers
}

#[cfg(test)]
mod tests {
    use super::sorted;

    #[test]
    fn the_barrier_that_blocks_comes_first_and_expired_ones_are_hidden() {
        let barriers =
            || [("b", 7, 1), ("a", 7, 60), ("old", 1, 0)].map(|(id, ts, ttl)| (id.to_owned(), ts, ttl));
        let names = |with_expired| -> Vec<String> {
            sorted(barriers().into_iter(), with_expired)
                .into_iter()
                .map(|barrier| barrier.barrier_id)
                .collect()
        };
        assert_eq!(names(false), ["a", "b"]);
        assert_eq!(names(true), ["old", "a", "b"]);
    }
}
