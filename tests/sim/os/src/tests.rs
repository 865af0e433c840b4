use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{ErrorKind, Write};
use std::net::Ipv4Addr;
use std::sync::mpsc;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::{Crash, End, Host, now, run};

const SECOND: Duration = Duration::from_secs(1);

fn server(drift_ppm: i64) -> Host {
    Host::new("server", Ipv4Addr::new(127, 0, 1, 1), drift_ppm)
}

/// Runs a process to its end, and returns its result.
fn on<T: Send + 'static>(host: Host, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, result) = mpsc::channel();
    host.start(move || sender.send(work()).map_err(|error| error.to_string()));
    let result = result.recv().unwrap();
    sleep(SECOND);
    result
}

#[test]
fn the_seed_decides_the_order_of_threads_and_all_random_numbers() {
    let history = |seed| {
        run(seed, || {
            let (sender, received) = mpsc::channel();
            for id in 0..8 {
                let sender = sender.clone();
                thread::spawn(move || {
                    sender.send((id, RandomState::new().hash_one(0), rand::random::<u64>(), now()))
                });
            }
            received.iter().take(8).collect::<Vec<_>>()
        })
    };
    assert_eq!(history(1), history(1));
    let order = |seed| history(seed).into_iter().map(|(id, ..)| id).collect::<Vec<_>>();
    assert_ne!(order(1), order(2));
}

#[test]
fn a_fast_clock_ends_a_sleep_of_a_day_early() {
    let (own, truly) = run(1, || {
        on(server(10_000), || {
            let (own, truly) = (Instant::now(), now());
            sleep(86_400 * SECOND);
            (own.elapsed().as_secs(), (now() - truly).as_secs())
        })
    });
    assert_eq!((own, truly), (86_400, 85_544));
}

#[test]
fn a_kill_keeps_unsynced_data_and_a_power_cut_only_what_was_synced() {
    let survivors = |crash| {
        let found = (0..20).map(|seed| {
            run(seed, move || {
                let host = server(0);
                on(host, || {
                    let mut file = File::create("/file").unwrap();
                    file.write_all(b"synced").unwrap();
                    file.sync_data().and(File::open("/").unwrap().sync_all()).unwrap();
                    file.write_all(b", not synced").unwrap();
                });
                host.crash(crash);
                on(host, || fs::read_to_string("/file").unwrap())
            })
        });
        found.collect::<Vec<_>>()
    };
    assert!(survivors(Crash::Kill).iter().all(|text| text == "synced, not synced"));
    let after_cuts = survivors(Crash::PowerCut);
    assert!(
        after_cuts.iter().all(|text| text.starts_with("synced")) && after_cuts.contains(&"synced".into())
    );
}

#[test]
fn a_full_disk_rejects_writes_and_real_files_are_out_of_reach() {
    run(1, || {
        Host::current().unwrap().fill_disk(Some(1500));
        fs::create_dir_all("/a/b").and(fs::write("/a/b/small", [1; 10])).unwrap();
        assert_eq!(fs::write("/a/large", [1]).unwrap_err().kind(), ErrorKind::StorageFull);
        fs::remove_dir_all("/a").and(fs::write("/large", [1])).unwrap();
        assert_eq!(fs::write("/large", [1; 1500]).unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(fs::read("/large").unwrap().len(), 1024, "a partial write ends with a block");
        assert_eq!(fs::read("/proc/self/status").unwrap_err().kind(), ErrorKind::NotFound);
    });
}

#[test]
fn a_partition_delays_bytes_and_a_killed_server_closes_its_connections() {
    run(1, || {
        let (host, clients) = (server(0), Host::current().unwrap());
        host.start(|| {
            Runtime::new().unwrap().block_on(async {
                let (mut stream, _) = TcpListener::bind("127.0.1.1:7").await.unwrap().accept().await.unwrap();
                let (mut from, mut to) = stream.split();
                tokio::io::copy(&mut from, &mut to).await.map(drop).map_err(|error| error.to_string())
            })
        });
        sleep(SECOND);
        Runtime::new().unwrap().block_on(async {
            let mut stream = TcpStream::connect("127.0.1.1:7").await.unwrap();
            host.change_link(clients, |link| link.blocks = 1);
            stream.write_u8(7).await.unwrap();
            assert!(timeout(10 * SECOND, stream.read_u8()).await.is_err());
            host.change_link(clients, |link| link.blocks = 0);
            assert_eq!(stream.read_u8().await.unwrap(), 7);
            host.crash(Crash::Kill);
            assert_eq!(stream.read_u8().await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
            assert_eq!(
                TcpStream::connect("127.0.1.1:7").await.unwrap_err().kind(),
                ErrorKind::ConnectionRefused
            );
        });
    });
}

#[test]
fn an_abort_ends_only_its_own_process() {
    let end = run(1, || {
        let host = server(0);
        host.start(|| std::process::abort());
        sleep(SECOND);
        host.end()
    });
    assert_eq!(end, Some(End::Aborted));
}
