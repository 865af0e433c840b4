use super::*;

fn at(second: u64) -> Now {
    Now { steady: Duration::from_secs(second), wall_ms: second * 1_000 }
}

/// Member 1 leads, and all are healthy voters with these priorities.
fn group(priorities: &[i32]) -> Group {
    let healthy = Candidate { votes: true, is_heard: true, is_ready: true, ..Candidate::default() };
    let mut all =
        (1..).zip(priorities).map(|(id, priority)| Candidate { id, priority: *priority, ..healthy });
    Group { leader: all.next().unwrap(), others: all.collect(), served_hosts: 1 }
}

fn elected(former: Option<Predecessor>, saved: Probations, second: u64) -> Choice {
    let mut choice = Choice::default();
    choice.handle_election(1, former, saved, at(second));
    choice
}

/// The transfer that begins in this second, once all is saved.
fn transfer(choice: &mut Choice, group: &Group, second: u64) -> Option<(u64, Motive)> {
    loop {
        match choice.next(group, at(second)) {
            Step::Save(probations) => choice.handle_saved(probations),
            Step::Transfer(Transfer { to, motive }) => return Some((to, motive)),
            Step::Wait | Step::Measure => return None,
        }
    }
}

#[test]
fn urls_outweigh_clients_priorities_and_distances_in_this_order() {
    let wanted = |priorities: &[i32], change: fn(&mut Group)| {
        let mut group = group(priorities);
        change(&mut group);
        transfer(&mut elected(None, Probations::default(), 0), &group, 3)
    };
    fn slow(group: &mut Group) {
        group.leader.round_trip = Some(Duration::from_millis(800));
        group.others[0].round_trip = Some(Duration::from_millis(200));
        group.others[1].round_trip = Some(Duration::from_millis(201));
    }
    assert_eq!(wanted(&[3, 3, 0], |_| {}), None);
    assert_eq!(wanted(&[0, 2, 1], |_| {}), Some((2, Motive::Priority)));
    assert_eq!(wanted(&[0, 2, 1], |it| it.others[0].is_ready = false), Some((3, Motive::Priority)));
    assert_eq!(wanted(&[0, 2, 0], |it| it.others[0].votes = false), None);
    assert_eq!(wanted(&[0, 2, 0], |it| it.others[0].has_wrong_url = true), None);
    assert_eq!(wanted(&[0, 0, 0], slow), Some((2, Motive::SlowLink)));
    assert_eq!(wanted(&[0, -1, 0], slow), None);
    assert_eq!(wanted(&[0, 0, 1], slow), Some((3, Motive::Priority)));
    assert_eq!(wanted(&[5, 0, 9], |it| it.others[0].gained_hosts = 2), Some((2, Motive::CutOff)));
    assert_eq!(wanted(&[9, 1, 0], |it| it.leader.has_wrong_url = true), Some((2, Motive::WrongUrl)));
}

#[test]
fn a_member_needs_unbroken_contact_for_longer_after_each_failure() {
    let mut saved = Probations::default();
    let mut returns_at = |failed: u64, breaks_at| {
        let mut choice = elected(Some(Predecessor { id: 2, has_transferred: false }), saved.clone(), failed);
        let mut group = group(&[0, 1]);
        let second = (failed..).find(|second| {
            group.others[0].is_heard = *second != breaks_at;
            transfer(&mut choice, &group, *second).is_some()
        });
        saved = choice.saved;
        second.unwrap()
    };
    assert_eq!([returns_at(0, 20), returns_at(100, 0), returns_at(200, 0)], [50, 160, 320]);
    assert_eq!(returns_at(4_000, 0), 4_030);
}

#[test]
fn a_transfer_counts_as_a_failure_only_if_the_former_leader_was_unfit() {
    let returns_at = [false, true].map(|was_unfit| {
        let mut choice =
            elected(Some(Predecessor { id: 2, has_transferred: true }), Probations::default(), 0);
        let mut group = group(&[0, 1]);
        (0..).find(|second| {
            group.others[0].is_unfit = was_unfit && *second == 1;
            transfer(&mut choice, &group, *second).is_some()
        })
    });
    assert_eq!(returns_at, [Some(3), Some(31)]);
}

#[test]
fn the_pause_doubles_up_to_a_limit_but_delays_no_more_urgent_transfer() {
    let (mut choice, mut group) = (elected(None, Probations::default(), 0), group(&[0, 1]));
    let mut attempts = Vec::new();
    for second in (10..1_010).chain(2_000..2_020) {
        group.leader.has_wrong_url = second > 2_005;
        if let Some((_, motive)) = transfer(&mut choice, &group, second) {
            attempts.push(second);
            choice.handle_transfer(motive, Some("no response".into()), at(second).steady);
        }
    }
    assert_eq!(attempts, [10, 15, 25, 45, 85, 165, 325, 645, 965, 2_000, 2_005, 2_006, 2_011]);
    assert_eq!(choice.failed_transfers(at(2_020).steady).map(|it| it.count), Some(2));
    assert_eq!(choice.failed_transfers(at(2_040).steady), None);
}

#[test]
fn the_record_of_version_1_1_is_read_and_written() {
    let record = r#"{"7":{"failed_ms":5,"length_s":60,"has_passed":false}}"#;
    let probations: Probations = serde_json::from_str(record).unwrap();
    assert!(probations.is_running(7));
    assert_eq!(serde_json::to_string(&probations).unwrap(), record);
}
