//! Names the cause of an election or a pause. These functions only judge what `inquiry` has found.

use std::time::Duration;

use proto::memberpb::{DelaysResponse, TransferMotive};
use raft_core::STALL_LIMIT;

/// A shorter freeze costs no lease.
const FROZEN_MS_MIN: u64 = 200;
/// A shorter wait for the disk costs neither the lease nor the leadership. The margin covers a write that was
/// waiting before it.
const DISK_MS_MIN: u64 = STALL_LIMIT.as_millis() as u64 - 500;

/// Why there was an election or a pause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// Completes the word "because".
    pub text: String,
    /// When the former leader says that it lost its office, in ms since 1970. A successor that was frozen has
    /// noticed it too late.
    pub deposed_at_ms: Option<u64>,
    /// Whether something has failed, unlike in a transfer that a user or a priority has asked for.
    pub is_failure: bool,
}

/// What a member says about itself, or why it says nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Report(DelaysResponse),
    /// Its host is up, and its process does not serve.
    Exited,
    /// Its host accepts connections, and its process does not respond.
    Silent,
    Unreachable {
        dns_ms: u64,
    },
    OlderVersion,
}

/// A member's name, and what was found about it.
pub(super) type Witness = (String, Finding);

impl Cause {
    pub(super) fn planned(text: String) -> Self {
        Self { text, deposed_at_ms: None, is_failure: false }
    }

    fn failure(text: String) -> Self {
        Self { is_failure: true, ..Self::planned(text) }
    }

    /// The former leader has told this member to take over.
    pub(super) fn of_transfer((former, finding): &Witness) -> Self {
        let report = match finding {
            Finding::Report(report) => *report,
            Finding::Exited => {
                DelaysResponse { motive: TransferMotive::Stop.into(), ..DelaysResponse::default() }
            }
            Finding::Silent | Finding::Unreachable { .. } | Finding::OlderVersion => {
                DelaysResponse::default()
            }
        };
        match report.motive() {
            TransferMotive::Stop => Self::planned(format!("of a planned transfer before {former} stopped")),
            TransferMotive::Priority => Self::planned("of a planned transfer to the higher priority".into()),
            TransferMotive::WrongUrl => {
                Self::failure(format!("{former} could not be reached at its advertised URL"))
            }
            TransferMotive::SlowLink => Self::failure(format!("the network of {former} was slow")),
            TransferMotive::CutOff => Self::failure(format!("the network had cut clients off from {former}")),
            TransferMotive::Request if report.disk_full => {
                Self::failure(format!("the disk of {former} was full"))
            }
            TransferMotive::Request if report.disk_ms >= DISK_MS_MIN => {
                Self::failure(stalled(former, report.disk_ms))
            }
            TransferMotive::Request => Self::planned("of a planned transfer".into()),
        }
    }

    /// A leader has lost its lease or its office, after `silence` without a quorum. It comes first among the
    /// witnesses.
    pub(super) fn of_outage(witnesses: &[Witness], silence: Duration, round_trip: Duration) -> Self {
        let silence = seconds(millis(silence));
        let mut faults = witnesses.iter().map(|witness| own_fault(witness, &silence));
        // A sound leader may have lost its quorum to several faults.
        let text = faults
            .next()
            .flatten()
            .or_else(|| faults.flatten().reduce(|all, next| format!("{all}, and {next}")));
        Self::failure(text.unwrap_or_else(|| {
            let mut text = format!(
                "the network lost or delayed messages for {silence} (round trip: {} ms)",
                round_trip.as_millis()
            );
            let dns_ms = |(name, finding): &Witness| match finding {
                Finding::Report(report) if report.dns_ms > 0 => Some((name.clone(), report.dns_ms)),
                _ => None,
            };
            let dns = witnesses.iter().find_map(dns_ms);
            text.extend(
                dns.map(|(name, ms)| format!(", and DNS had not responded to {name} for {}", seconds(ms))),
            );
            text
        }))
    }
}

fn own_fault((name, finding): &Witness, silence: &str) -> Option<String> {
    Some(match finding {
        Finding::Exited | Finding::Report(DelaysResponse { has_restarted: true, .. }) => {
            format!("the process of {name} had exited")
        }
        Finding::Silent => {
            format!("the process of {name} had been frozen or without CPU for at least {silence}")
        }
        Finding::Unreachable { dns_ms: 0 } => {
            format!("the network or the host of {name} had been down for at least {silence}")
        }
        Finding::Unreachable { dns_ms } => {
            format!("{name} was unreachable, and DNS had not responded for {}", seconds(*dns_ms))
        }
        Finding::OlderVersion => format!("{name} was silent, and its version does not report why"),
        Finding::Report(report) if report.disk_ms >= DISK_MS_MIN.max(report.frozen_ms) => {
            stalled(name, report.disk_ms)
        }
        Finding::Report(report) if report.frozen_ms >= FROZEN_MS_MIN => {
            format!("the process of {name} was frozen or without CPU for {}", seconds(report.frozen_ms))
        }
        Finding::Report(_) => return None,
    })
}

fn stalled(name: &str, ms: u64) -> String {
    format!("the disk of {name} stalled for {}", seconds(ms))
}

pub fn millis(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a short time with one decimal, such as `0.4 s`, and a longer one as usual.
pub fn seconds(ms: u64) -> String {
    if ms < 60_000 { format!("{:.1} s", ms as f64 / 1e3) } else { input::number_text::duration(ms) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(disk_ms: u64, frozen_ms: u64, dns_ms: u64) -> Finding {
        Finding::Report(DelaysResponse { disk_ms, frozen_ms, dns_ms, ..DelaysResponse::default() })
    }

    #[test]
    fn an_outage_is_blamed_on_the_first_member_with_a_fault_and_otherwise_on_the_network() {
        let sound = || report(3_000, 100, 0);
        let network = "the network lost or delayed messages for 0.5 s (round trip: 2 ms)";
        let cases = [
            (report(4_300, 300, 0), report(0, 900, 0), "the disk of a stalled for 4.3 s"),
            (report(1_000, 2_000, 0), sound(), "the process of a was frozen or without CPU for 2.0 s"),
            (sound(), report(5_000, 0, 0), "the disk of b stalled for 5.0 s"),
            (Finding::Exited, report(0, 0, 9_000), "the process of a had exited"),
            (Finding::Silent, sound(), "the process of a had been frozen or without CPU for at least 0.5 s"),
            (
                Finding::Unreachable { dns_ms: 0 },
                sound(),
                "the network or the host of a had been down for at least 0.5 s",
            ),
            (
                Finding::Unreachable { dns_ms: 90_000 },
                sound(),
                "a was unreachable, and DNS had not responded for 1 m 30 s",
            ),
            (sound(), sound(), network),
            (sound(), report(0, 0, 9_000), &format!("{network}, and DNS had not responded to b for 9.0 s")),
        ];
        for (a, b, expected) in cases {
            let witnesses = [("a".to_owned(), a), ("b".to_owned(), b)];
            let cause = Cause::of_outage(&witnesses, Duration::from_millis(480), Duration::from_millis(2));
            assert_eq!((cause.text.as_str(), cause.is_failure), (expected, true));
        }
    }

    #[test]
    fn a_lost_quorum_is_blamed_on_all_members_with_a_fault() {
        let witnesses = [("a", report(0, 0, 0)), ("b", Finding::Exited), ("c", report(5_000, 0, 0))];
        let witnesses = witnesses.map(|(name, finding)| (name.to_owned(), finding));
        let cause = Cause::of_outage(&witnesses, Duration::ZERO, Duration::ZERO);
        assert_eq!(cause.text, "the process of b had exited, and the disk of c stalled for 5.0 s");
    }

    #[test]
    fn a_transfer_is_planned_unless_the_leader_was_unfit() {
        let cut_off = DelaysResponse { motive: TransferMotive::CutOff.into(), ..DelaysResponse::default() };
        let cases = [
            (report(3_000, 500, 0), "of a planned transfer", false),
            (Finding::Exited, "of a planned transfer before a stopped", false),
            (report(4_000, 0, 0), "the disk of a stalled for 4.0 s", true),
            (Finding::Report(cut_off), "the network had cut clients off from a", true),
        ];
        for (finding, text, is_failure) in cases {
            let cause = Cause::of_transfer(&("a".to_owned(), finding));
            assert_eq!((cause.text.as_str(), cause.is_failure), (text, is_failure));
        }
    }
}
