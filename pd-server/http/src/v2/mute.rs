//! Mutes of checks. The leader sets and removes them, in the replicated state.

use api::{ApiError, Code, Mute, MuteList, MuteRequest, Subject};
use axum::extract::RawQuery;
use bytes::Bytes;
use dashboard::response;
use pd_cluster::LeaderSession;
use pd_diagnosis::health::mutes;
use pd_diagnosis::health::mutes::{MUTES_MAX, Unmutable};
use pd_front::Need::{Operate, Read};
use pd_front::Responder::Leader;
use pd_kv::redaction::user_data;
use pd_kv::state::{Compare, Op, Txn};
use pd_kv::wall_clock::now_ms;
use scheduler::RegionId;
use tracing::info;

use super::annotation;
use super::error_response::{ErrorResponse, V2Result};
use super::parameters::Parameters;
use crate::codec::json_body;
use crate::codec::json_body::Malformed;
use crate::routing::{Route, Session};

/// Attempts to write when others change mutes at the same time.
const TRIES: usize = 4;

pub fn routes() -> Vec<Route> {
    vec![
        Route::get("/pd/api/v2/health/mute", Read, Leader, list).documented(annotation!(list)),
        Route::post("/pd/api/v2/health/mute", Operate, Leader, mute).documented(annotation!(mute)),
        Route::delete("/pd/api/v2/health/mute", Operate, Leader, unmute).documented(annotation!(unmute)),
    ]
}

/// The mutes in force.
#[utoipa::path(
    get,
    path = "/pd/api/v2/health/mute",
    tag = "health",
    responses(
        (status = 200, description = "The mutes in force", body = MuteList),
        (status = 400, description = "A parameter is unknown", body = ApiError),
        (status = 503, description = "No leader", body = ApiError),
    )
)]
async fn list(session: Session, RawQuery(query): RawQuery) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let known = read(&session).await?.map(|value| mutes::decode(&value)).unwrap_or_default();
    Ok(response::json(&MuteList { mutes: mutes::in_force(&known, now_ms()) }))
}

/// Mutes checks for a while. They are still reported and counted, but do not affect the health status.
#[utoipa::path(
    post,
    path = "/pd/api/v2/health/mute",
    tag = "health",
    request_body = MuteRequest,
    responses(
        (status = 200, description = "All mutes in force, including the new one", body = MuteList),
        (status = 400, description = "A field is invalid, so nothing was changed", body = ApiError),
        (status = 404, description = "No such store, Region or member", body = ApiError),
        (status = 409, description = "There are 64 mutes already", body = ApiError),
        (status = 403, description = "The request comes from a web page, which may only read", body = ApiError),
        (status = 503, description = "No leader, or a concurrent change of the mutes", body = ApiError),
    )
)]
async fn mute(session: Session, RawQuery(query): RawQuery, body: Bytes) -> V2Result {
    Parameters::parse(query.as_deref(), &[])?;
    let malformed = |malformed: Malformed| ErrorResponse::parameter("body", malformed.text);
    let mut named: serde_json::Value = json_body::parse(&body).map_err(malformed)?;
    if let Some(known) = named["code"].as_str().map(code).transpose()? {
        named["code"] = known.word().into();
    }
    let request: MuteRequest = json_body::parse(named.to_string().as_bytes()).map_err(malformed)?;
    if let Some(subject) = &request.subject {
        known(&session, subject)?;
    }
    let all = change(&session, |all, now_ms| {
        mutes::with(all, &request, now_ms).map_err(|why| match why {
            Unmutable::Field(name, text) => ErrorResponse::parameter(name, text),
            Unmutable::Full => {
                ErrorResponse::full(format!("{MUTES_MAX} checks are muted already: unmute one"))
            }
        })
    });
    let mutes = all.await?;
    let MuteRequest { code, subject, for_s, by } = &request;
    info!(%code, subject = logged(subject.as_ref()), for_s, by, "a check is muted");
    Ok(response::json(&MuteList { mutes }))
}

/// Takes a mute back before it ends.
#[utoipa::path(
    delete,
    path = "/pd/api/v2/health/mute",
    tag = "health",
    params(
        ("code" = Code, Query, description = "The checks' code"),
        ("subject" = Option<String>, Query, description = "As it was muted: `store 4`, `region 7`, `member pd-1`, ..; \
          without it the mute of the whole code"),
    ),
    responses(
        (status = 200, description = "The remaining mutes", body = MuteList),
        (status = 400, description = "A parameter is unknown or invalid", body = ApiError),
        (status = 403, description = "The request comes from a web page, which may only read", body = ApiError),
        (status = 404, description = "There is no such mute", body = ApiError),
        (status = 503, description = "No leader, or a concurrent change of the mutes", body = ApiError),
    )
)]
async fn unmute(session: Session, RawQuery(query): RawQuery) -> V2Result {
    let parameters = Parameters::parse(query.as_deref(), &["code", "subject"])?;
    let code = code(parameters.get("code").unwrap_or_default())?;
    let subject = parameters.get("subject").map(subject).transpose()?;
    let all = change(&session, |all, now_ms| {
        let left = mutes::without(all, code, subject.as_ref(), now_ms);
        let was = mutes::in_force(all, now_ms).len();
        if left.len() == was { Err(ErrorResponse::not_muted(code)) } else { Ok(left) }
    });
    let mutes = all.await?;
    info!(%code, subject = logged(subject.as_ref()), "a check is unmuted");
    Ok(response::json(&MuteList { mutes }))
}

/// The subject of a mute in the form for the log. Empty if it is the whole code.
fn logged(subject: Option<&Subject>) -> String {
    match subject {
        Some(Subject::Range(range)) => format!("range {}", user_data(range)),
        Some(subject) => subject.to_string(),
        None => String::new(),
    }
}

fn code(named: &str) -> Result<Code, ErrorResponse> {
    input::find(named, Code::ALL, Code::word).ok_or_else(|| {
        let all = Code::ALL.iter().map(|code| code.word()).collect::<Vec<_>>().join(", ");
        ErrorResponse::parameter("code", format!("code is {named:?}, it must be one of {all}"))
    })
}

/// Checks that the subject exists. Otherwise a mute with a typing error would look as if it worked.
fn known(session: &Session, subject: &Subject) -> Result<(), ErrorResponse> {
    let cluster = session.cluster().ok();
    let (is_there, what, next) = match subject {
        Subject::Store(id) => {
            let is = cluster.is_some_and(|cluster| cluster.stores().table.contains_key(id));
            (is, format!("store {id}"), "pd-ctl store")
        }
        Subject::Region(id) => {
            let is = cluster.is_some_and(|cluster| cluster.regions().get_by_id(RegionId(*id)).is_some());
            (is, format!("region {id}"), "pd-ctl region")
        }
        Subject::Member(name) => {
            let is = session.members().list().iter().any(|member| member.name == *name);
            (is, format!("member {name}"), "pd-ctl member")
        }
        Subject::Rule(_) | Subject::Range(_) | Subject::Stores(_) => return Ok(()),
    };
    if is_there { Ok(()) } else { Err(ErrorResponse::unknown_subject(&what, next)) }
}

/// Reads `store 4` and similar subjects.
fn subject(text: &str) -> Result<Subject, ErrorResponse> {
    let wrong = || {
        let text =
            format!("subject is {text:?}, it must be like \"store 4\", \"region 7\" or \"member pd-1\"");
        ErrorResponse::parameter("subject", text)
    };
    let (kind, which) = text.split_once(' ').ok_or_else(wrong)?;
    match input::plain(kind).as_str() {
        "store" => which.parse().map(Subject::Store).map_err(|_| wrong()),
        "region" => which.parse().map(Subject::Region).map_err(|_| wrong()),
        "member" => Ok(Subject::Member(which.to_owned())),
        "rule" => Ok(Subject::Rule(which.to_owned())),
        "range" => Ok(Subject::Range(which.to_owned())),
        _ => Err(wrong()),
    }
}

/// Reads the mutes, changes them and writes them. Repeats this if another change came in between.
async fn change(
    session: &Session,
    change: impl Fn(&[Mute], u64) -> Result<Vec<Mute>, ErrorResponse>,
) -> Result<Vec<Mute>, ErrorResponse> {
    for _ in 0..TRIES {
        let seen = read(session).await?;
        let known = seen.as_ref().map(|value| mutes::decode(value)).unwrap_or_default();
        let now_ms = now_ms();
        let all = change(&known, now_ms)?;
        let key = session.keys.health_mutes();
        let write = match mutes::replace(seen.as_deref(), &all, now_ms) {
            Some(value) => Op::put(key.clone(), value),
            None => Op::delete(key.clone()),
        };
        let txn = Txn::of(vec![write]).when(Compare::unchanged(key, seen));
        let written = session.writer.txn(txn).await;
        let written = written.map_err(|error| match error.is_leadership_lost() {
            true => ErrorResponse::NotLeader,
            false => ErrorResponse::busy(format!("cannot write the mutes: {error}")),
        })?;
        if written.succeeded {
            return Ok(all);
        }
    }
    Err(ErrorResponse::busy("the mutes are being changed concurrently; try again".to_owned()))
}

async fn read(session: &LeaderSession) -> Result<Option<Bytes>, ErrorResponse> {
    let key = session.keys.health_mutes();
    let found = session.kv().off_thread(move |kv| kv.get(&key)).await;
    let found = found.map_err(|error| ErrorResponse::busy(format!("cannot read the mutes: {error}")))?;
    Ok(found.map(|found| found.value))
}
