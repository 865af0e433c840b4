//! Remembers which calls have recently failed at this member for a reason that only an operator can remove.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::access::CallerRole;

/// Beyond this number, the rarest call is forgotten, so a scan cannot displace a client that keeps failing.
const CALLS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 100;
/// Longer than the 10 min between two rounds of TiDB's slowest background jobs.
const KEPT: Duration = Duration::from_secs(15 * 60);
/// A person who mistypes a call repeats it less often.
const TIMES_MIN: u64 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallFailure {
    /// This version has no such method or route.
    Unserved,
    /// The certificate with this common name would need this role.
    LacksRole { certificate: String, role: CallerRole },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedCall {
    /// The method or route. That of an unserved call is text from the client.
    pub name: String,
    pub host: IpAddr,
    pub failure: CallFailure,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepeatedCall {
    pub call: FailedCall,
    pub first_ago: Duration,
    pub last_ago: Duration,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct FailedCalls(Arc<Mutex<Vec<Noted>>>);

struct Noted {
    call: FailedCall,
    times: u64,
    first: Instant,
    last: Instant,
}

impl FailedCalls {
    pub fn note(&self, mut call: FailedCall, now: Instant) {
        shorten(&mut call.name);
        if let CallFailure::LacksRole { certificate, .. } = &mut call.failure {
            shorten(certificate);
        }
        let mut all = self.0.lock();
        all.retain(|it| now - it.last < KEPT);
        if let Some(known) = all.iter_mut().find(|it| it.call == call) {
            known.times += 1;
            known.last = now;
            return;
        }
        if all.len() >= CALLS_MAX
            && let Some(rarest) = (0..all.len()).min_by_key(|at| (all[*at].times, all[*at].last))
        {
            all.swap_remove(rarest);
        }
        all.push(Noted { call, times: 1, first: now, last: now });
    }

    /// The calls that keep failing.
    pub fn repeated(&self, now: Instant) -> Vec<RepeatedCall> {
        let all = self.0.lock();
        let repeated = all.iter().filter(|it| it.times >= TIMES_MIN && now - it.last < KEPT);
        repeated
            .map(|it| RepeatedCall {
                call: it.call.clone(),
                first_ago: now - it.first,
                last_ago: now - it.last,
            })
            .collect()
    }
}

fn shorten(text: &mut String) {
    *text = text[..text.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_reported_from_its_third_failure_until_it_expires_and_outlasts_a_scan() {
        let (calls, now) = (FailedCalls::default(), Instant::now());
        let note = |name: String| {
            calls.note(FailedCall { name, host: [10, 0, 0, 1].into(), failure: CallFailure::Unserved }, now);
        };
        for reported in [0, 0, 1] {
            note("é".repeat(5_000));
            assert_eq!(calls.repeated(now).len(), reported);
        }
        (0..4 * CALLS_MAX).for_each(|n| note(n.to_string()));
        assert_eq!(calls.0.lock().len(), CALLS_MAX);
        assert_eq!(calls.repeated(now + KEPT / 2)[0].call.name.len(), NAME_BYTES_MAX);
        assert_eq!(calls.repeated(now + KEPT), []);
    }
}
