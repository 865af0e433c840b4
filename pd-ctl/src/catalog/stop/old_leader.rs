//! Holds at a leader of 0.3, which does not know whose hold a request means.

use api::{Hold, HoldList};
use http::StatusCode;

use super::{HOLDS, stop_check};
use crate::failure::{Failure, FailureKind};
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::{units, why};

/// Whether the leader has rejected a request because it does not know this parameter or field.
pub fn lacks(name: &str, failure: &Failure) -> bool {
    let texts = [format!("there is no parameter {name:?}"), format!("unknown field {name:?}")];
    failure.kind == FailureKind::Refused(StatusCode::BAD_REQUEST)
        && texts.iter().any(|text| failure.words.contains(text))
}

/// Such a leader takes the stores out of all holds, so this sends the request only if that ends no more than
/// `by` means to.
pub async fn end_hold(session: &Session, selector: &str, by: &str) -> Result<HoldList, Failure> {
    let stores = stop_check(session, selector, "").await?.1.stores;
    let (_, HoldList { mut holds, .. }) = why::read(session, HOLDS.to_owned()).await?;
    holds.retain(|hold| hold.stores.iter().any(|store| stores.contains(store)));
    let is_exact = |hold: &Hold| hold.by == by && hold.stores == stores;
    let exact = holds.iter().find(|hold| is_exact(hold));
    if let Some(other) = holds.iter().find(|hold| hold.by != by || exact.is_some() && !is_exact(hold)) {
        let words = format!(
            "the leader runs an earlier version, which would also release these stores from {}'s hold of {}",
            other.by, other.selector
        );
        let advice = match exact {
            Some(_) => {
                "nothing was changed; to let only one hold expire, repeat its `pd-ctl hold` with --for 1s"
            }
            None => "nothing was changed; to end somebody's hold, name the holder with --by",
        };
        return Err(Failure::local(units::plain(&words) + "\n").advise(advice));
    }
    let request = ApiRequest::delete(format!("{HOLDS}?stores={}", escaped(selector)));
    Ok(why::read_response(session, &request.show(Show::Body)).await?.1)
}
