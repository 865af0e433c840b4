//! Allocation of timestamps, with a lease that the test controls.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;

use super::clock::wall_ms;
use super::*;

struct Bench {
    tso: TsoHandle,
    lease: Arc<AtomicBool>,
    thread: TsoThread,
}

fn bench() -> Bench {
    let lease = Arc::new(AtomicBool::new(true));
    let holds = Arc::clone(&lease);
    let (tso, thread) =
        start(Arc::default(), Box::new(move |term, _| term == 1 && holds.load(Ordering::SeqCst))).unwrap();
    Bench { tso, lease, thread }
}

fn window(length_ms: i64) -> TsoState {
    let start_ms = wall_ms();
    TsoState::Serving(TimestampWindow { term: 1, start_ms, bound_ms: start_ms + length_ms })
}

/// All replies to requests that were taken together. After an error, also returns the number of replies
/// before it.
async fn all(tso: &TsoHandle, counts: &[u32]) -> Result<Vec<TimestampReply>, (usize, TsoError)> {
    let mut replies = Vec::new();
    while replies.len() < counts.len() {
        let (before, waiting) = (replies.len(), &counts[replies.len()..]);
        let given = tso.serve(BootTime::now(), waiting, &mut replies).await;
        let given = given.map_err(|error| (before, error))?;
        assert!(given > 0);
        assert_eq!(replies.len(), before + given);
    }
    Ok(replies)
}

#[tokio::test]
async fn each_request_gets_its_reply_in_order() {
    let bench = bench();
    bench.tso.set_state(1, window(60_000));
    let counts: Vec<u32> = (0..20_000).map(|i| 1 + i % 7).collect();
    let replies = all(&bench.tso, &counts).await.unwrap();
    assert_eq!(replies.iter().map(|reply| reply.count).collect::<Vec<_>>(), counts);
    let mut last = Timestamp::default();
    for reply in &replies {
        let first = Timestamp { logical: reply.timestamp.logical - reply.count + 1, ..reply.timestamp };
        assert!(first > last, "{first:?} after {last:?}");
        last = reply.timestamp;
    }
    let counters = bench.tso.counters();
    assert_eq!(counters.requests.load(Ordering::Relaxed), 20_000);
    assert_eq!(
        counters.timestamps.load(Ordering::Relaxed),
        counts.iter().map(|count| u64::from(*count)).sum::<u64>()
    );
    assert_eq!(counters.physical_ms.load(Ordering::Relaxed), u64::try_from(last.physical_ms).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_two_streams_get_the_same() {
    let bench = bench();
    bench.tso.set_state(1, window(60_000));
    let mut tasks = Vec::new();
    for _ in 0..8 {
        let tso = bench.tso.clone();
        tasks.push(tokio::spawn(async move {
            let mut mine = Vec::new();
            for _ in 0..500 {
                mine.push(tso.request(3).await.unwrap());
            }
            mine
        }));
    }
    let mut all = BTreeSet::new();
    for task in tasks {
        for reply in task.await.unwrap() {
            for back in 0..reply.count {
                let timestamp = Timestamp { logical: reply.timestamp.logical - back, ..reply.timestamp };
                assert!(all.insert(timestamp), "{timestamp:?} twice");
            }
        }
    }
    assert_eq!(all.len(), 8 * 500 * 3);
}

#[tokio::test]
async fn a_member_that_does_not_lead_rejects_immediately_and_a_new_leader_holds() {
    let bench = bench();
    assert_eq!(bench.tso.request(1).await, Err(TsoError::NotLeader));
    bench.tso.set_state(1, TsoState::Preparing);
    {
        let mut held = std::pin::pin!(bench.tso.request(5));
        assert!(futures::poll!(&mut held).is_pending());
        bench.tso.set_state(1, window(60_000));
        assert_eq!(held.await.unwrap().count, 5);
    }
    // The member does not become ready in time, so the request is rejected.
    bench.tso.set_state(1, TsoState::Preparing);
    assert_eq!(bench.tso.request(1).await, Err(TsoError::NotLeader));
    // When the member loses leadership, waiting requests are rejected immediately.
    let mut held = std::pin::pin!(bench.tso.request(1));
    assert!(futures::poll!(&mut held).is_pending());
    bench.tso.set_state(1, TsoState::Following);
    assert_eq!(held.now_or_never(), Some(Err(TsoError::NotLeader)));
    let counters = bench.tso.counters();
    assert_eq!(counters.refused_not_leading.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn late_states_of_a_lost_term_are_ignored() {
    let bench = bench();
    bench.tso.set_state(1, window(60_000));
    bench.tso.set_state(1, TsoState::Following);
    for late in [TsoState::Preparing, window(60_000)] {
        bench.tso.set_state(1, late);
        assert_eq!(bench.tso.request(1).now_or_never(), Some(Err(TsoError::NotLeader)), "it is held");
    }
    bench.tso.set_state(2, TsoState::Preparing);
    bench.tso.set_state(1, TsoState::Following);
    let mut held = std::pin::pin!(bench.tso.request(1));
    assert!(futures::poll!(&mut held).is_pending(), "it leads again");
}

#[tokio::test]
async fn nothing_is_given_without_the_lease() {
    let bench = bench();
    bench.tso.set_state(1, window(60_000));
    bench.tso.request(1).await.unwrap();
    bench.lease.store(false, Ordering::SeqCst);
    assert_eq!(bench.tso.request(1).await, Err(TsoError::NotLeader));
    let given = bench.tso.counters().timestamps.load(Ordering::Relaxed);
    // Several requests wait. They are woken together, although only the lease changes.
    let mut held = std::pin::pin!(futures::future::join(bench.tso.request(1), bench.tso.request(2)));
    assert!(futures::poll!(&mut held).is_pending());
    assert_eq!(bench.tso.counters().timestamps.load(Ordering::Relaxed), given);
    bench.lease.store(true, Ordering::SeqCst);
    let (one, two) = held.await;
    assert_eq!((one.unwrap().count, two.unwrap().count), (1, 2), "earned again within the second");
}

#[tokio::test]
async fn a_reached_bound_waits_for_a_higher_one() {
    let bench = bench();
    let start_ms = wall_ms();
    let narrow = TimestampWindow { term: 1, start_ms, bound_ms: start_ms + 1 };
    bench.tso.set_state(1, TsoState::Serving(narrow));
    let counts = [LOGICAL_END - 1, 1, 1];
    let mut replies = Vec::new();
    // Requests that fit below the bound do not wait for the others.
    assert_eq!(bench.tso.serve(BootTime::now(), &counts, &mut replies).await, Ok(1));
    bench.tso.bound_wanted().await;
    {
        let mut held = std::pin::pin!(bench.tso.serve(BootTime::now(), &counts[1..], &mut replies));
        assert!(futures::poll!(&mut held).is_pending());
        bench.tso.set_state(1, TsoState::Serving(TimestampWindow { bound_ms: start_ms + 10_000, ..narrow }));
        assert_eq!(held.await, Ok(2));
    }
    assert!(replies[1].timestamp.physical_ms > start_ms);
    // If nobody raises the bound, the wait ends with an error of its own.
    bench.tso.set_state(1, TsoState::Serving(narrow));
    assert_eq!(bench.tso.request(1).await, Err(TsoError::BoundReached));
    assert_eq!(bench.tso.counters().refused_bound.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn counts_that_no_millisecond_holds_are_rejected() {
    let bench = bench();
    bench.tso.set_state(1, window(60_000));
    for count in [0, LOGICAL_END, u32::MAX] {
        assert_eq!(bench.tso.request(count).await, Err(TsoError::Count(count)));
    }
    let refused = all(&bench.tso, &[2, 3, 0, 4]).await;
    assert_eq!(refused, Err((2, TsoError::Count(0))), "those before are served");
    assert_eq!(TsoError::Count(0).to_string(), "tso count must be between 1 and 262143, not 0");
}

#[tokio::test]
async fn when_it_stops_everyone_is_rejected() {
    let Bench { tso, thread, .. } = bench();
    tso.set_state(1, TsoState::Preparing);
    let mut held = std::pin::pin!(tso.request(1));
    assert!(futures::poll!(&mut held).is_pending());
    drop(thread);
    assert_eq!(held.now_or_never(), Some(Err(TsoError::NotLeader)));
    tso.set_state(1, window(60_000));
    assert_eq!(tso.request(1).await, Err(TsoError::NotLeader), "for good");
}
