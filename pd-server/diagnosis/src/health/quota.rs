//! The checks of the quota for PD's keys and their history.

use api::{Check, Code, Step};
use input::number_text::bytes;
use pd_kv::redaction::user_data;
use pd_kv::state::Quota;

use super::constructors::single;
use super::parts::MemberPart;

pub(super) fn check(member: &MemberPart) -> Option<Check> {
    let Quota { used, limit, is_lowered } = member.quota;
    let (code, effect) = match member.quota.is_exceeded() {
        true => (Code::QuotaExceeded, ", so other programs cannot write keys"),
        false if member.quota.is_low() => (Code::QuotaLow, ""),
        false => return None,
    };
    let source =
        if is_lowered { format!("the disk of {}", member.name) } else { "quota-backend-bytes".into() };
    let mut summary = format!(
        "keys and their history take {} of the {} that {source} allows{effect}",
        bytes(used),
        bytes(limit)
    );
    summary.extend(member.largest_prefix.as_ref().map(|(prefix, size)| {
        format!(
            "; those with the prefix {} take {}",
            user_data(&prefix.escape_ascii().to_string()),
            bytes(*size)
        )
    }));
    Some(single(code, summary, Step::words("check the program that writes those keys")))
}
