//! How busy the machine is.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{DEVICES_MAX, Device, kernel_file, memory_bytes, share};

/// Time in which the use of processors and disks is measured.
const MEASURED_FOR: Duration = Duration::from_secs(1);

/// Names of the times in the first line of `/proc/stat`.
const CPU_TIMES: [&str; 10] =
    ["user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal", "guest", "guest_nice"];
/// Number of [`CPU_TIMES`] that add up to the total. The last two are already included in the first two.
const SEPARATE_CPU_TIMES: usize = 8;

/// Counters with their columns in `/proc/net/dev`.
const TRAFFIC: [(&str, usize); 10] = [
    ("bytes-recv", 0),
    ("packets-recv", 1),
    ("errin", 2),
    ("dropin", 3),
    ("fifoin", 4),
    ("bytes-sent", 8),
    ("packets-sent", 9),
    ("errout", 10),
    ("dropout", 11),
    ("fifoout", 12),
];

/// Bytes of a sector in `/proc/diskstats`, whatever the disk.
const SECTOR: f64 = 512.0;
/// Rates with their columns after the name in `/proc/diskstats`, and the unit of these.
const DISK_RATES: [(&str, usize, f64); 6] = [
    ("read_count/s", 0, 1.0),
    ("merged_read_count/s", 1, 1.0),
    ("read_bytes/s", 2, SECTOR),
    ("write_count/s", 4, 1.0),
    ("merged_write_count/s", 5, 1.0),
    ("write_bytes/s", 6, SECTOR),
];

/// Blocks for [`MEASURED_FOR`].
pub fn load() -> Vec<Device> {
    let read = || (kernel_file("/proc/stat"), kernel_file("/proc/diskstats"));
    let (began, (stat, diskstats)) = (Instant::now(), read());
    sleep(MEASURED_FOR);
    let (took, (stat_now, diskstats_now)) = (began.elapsed(), read());
    let mut devices = vec![averages(&kernel_file("/proc/loadavg")), cpu_usage(&stat, &stat_now)];
    devices.extend(memory(&kernel_file("/proc/meminfo")));
    devices.extend(interfaces(&kernel_file("/proc/net/dev")));
    devices.extend(disks(&diskstats, &diskstats_now, took));
    devices
}

/// The mean number of processes that could run.
fn averages(loadavg: &str) -> Device {
    let averages = loadavg.split_whitespace().map(str::to_owned);
    Device::new("cpu", "cpu", ["load1", "load5", "load15"].into_iter().zip(averages))
}

/// The usage of all processors between two readings of `/proc/stat`.
fn cpu_usage(before: &str, now: &str) -> Device {
    let times = |stat: &str| {
        let all = stat.lines().next().unwrap_or_default().split_whitespace().skip(1);
        all.filter_map(|ticks| ticks.parse().ok()).collect::<Vec<u64>>()
    };
    let (before, now) = (times(before), times(now));
    let spent: Vec<u64> = now.iter().zip(&before).map(|(now, before)| now.saturating_sub(*before)).collect();
    let total: u64 = spent.iter().take(SEPARATE_CPU_TIMES).sum();
    Device::new("cpu", "usage", CPU_TIMES.into_iter().zip(spent.iter().map(|spent| share(*spent, total))))
}

fn memory(meminfo: &str) -> [Device; 2] {
    let device = |name: &str, total: &str, free: &str| {
        let (total, free) = (memory_bytes(meminfo, total), memory_bytes(meminfo, free));
        let used = total.saturating_sub(free);
        let values = [
            ("total", total.to_string()),
            ("used", used.to_string()),
            ("free", free.to_string()),
            ("used-percent", share(used, total)),
            ("free-percent", share(free, total)),
        ];
        Device::new("memory", name, values)
    };
    [device("virtual", "MemTotal", "MemAvailable"), device("swap", "SwapTotal", "SwapFree")]
}

/// The traffic of each network interface since the machine was started.
fn interfaces(net_dev: &str) -> Vec<Device> {
    let device = |line: &str| {
        let (name, counters) = line.split_once(':')?;
        let counters: Vec<&str> = counters.split_whitespace().collect();
        let values = TRAFFIC.into_iter().filter_map(|(name, column)| {
            let counter = counters.get(column)?;
            Some((name, (*counter).to_owned()))
        });
        Some(Device::new("net", name.trim(), values))
    };
    net_dev.lines().filter_map(device).take(DEVICES_MAX).collect()
}

/// The I/O rates of each disk and partition between two readings of `/proc/diskstats`.
fn disks(before: &str, now: &str, took: Duration) -> Vec<Device> {
    let before = disk_counters(before);
    let disks = disk_counters(now).into_iter().filter_map(|(name, now)| {
        let before = before.get(name)?;
        let values = DISK_RATES.into_iter().filter_map(|(rate, column, unit)| {
            let count = now.get(column)?.saturating_sub(*before.get(column)?);
            Some((rate, format!("{:.2}", count as f64 * unit / took.as_secs_f64())))
        });
        Some(Device::new("io", name, values))
    });
    disks.take(DEVICES_MAX).collect()
}

fn disk_counters(diskstats: &str) -> BTreeMap<&str, Vec<u64>> {
    let disks = diskstats.lines().filter_map(|line| {
        // Skips the major and minor number of the device.
        let mut words = line.split_whitespace().skip(2);
        let name = words.next()?;
        Some((name, words.filter_map(|counter| counter.parse().ok()).collect::<Vec<u64>>()))
    });
    disks.collect()
}

#[cfg(test)]
mod tests {
    use super::super::value;
    use super::*;

    #[test]
    fn processors_and_memory_have_shares() {
        let found =
            [cpu_usage("cpu  100 0 50 800 0 0 0 0 7 0\ncpu0 1\n", "cpu  150 0 75 825 0 0 0 0 57 0\n")];
        let shares = ["user", "system", "idle", "guest", "steal"].map(|name| value(&found, "usage", name));
        assert_eq!(shares, ["0.50", "0.25", "0.25", "0.50", "0.00"]);
        let found = memory("MemTotal:  4000 kB\nMemFree:  5 kB\nMemAvailable:  1000 kB\nSwapTotal:  0 kB\n");
        let names = ["total", "used", "free", "used-percent", "free-percent"];
        let of = |device| names.map(|name| value(&found, device, name));
        assert_eq!(of("virtual"), ["4096000", "3072000", "1024000", "0.75", "0.25"]);
        assert_eq!(of("swap"), ["0", "0", "0", "0.00", "0.00"], "a machine without swap");
        let found = [averages("0.10 0.20 0.30 1/234 567\n")];
        assert_eq!(["load1", "load15"].map(|name| value(&found, "cpu", name)), ["0.10", "0.30"]);
    }

    #[test]
    fn interfaces_have_totals_and_disks_have_rates() {
        let text = "Inter-|   Receive  |  Transmit\n face |bytes packets|bytes\n\
                    \x20 eth0: 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16\n";
        let found = interfaces(text);
        assert_eq!(found.len(), 1);
        let names = ["bytes-recv", "errin", "bytes-sent", "fifoout"];
        assert_eq!(names.map(|name| value(&found, "eth0", name)), ["1", "3", "9", "13"]);
        let (before, now) = (
            "   8       0 sda 10 0 100 5 20 1 200 5 0 0 0\n",
            "   8       0 sda 30 0 108 5 20 5 216 5 0 0 0\n   8      16 new 1 1 1 1 1 1 1 1\n",
        );
        let found = disks(before, now, Duration::from_secs(2));
        let names = ["read_count/s", "read_bytes/s", "merged_write_count/s", "write_bytes/s"];
        assert_eq!(names.map(|name| value(&found, "sda", name)), ["10.00", "2048.00", "2.00", "4096.00"]);
        assert_eq!(found.len(), 1, "a disk that was just added has no rates yet");
    }
}
