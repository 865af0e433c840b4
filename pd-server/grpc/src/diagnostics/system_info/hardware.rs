//! CPUs, memory, disks and network interfaces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::thread::available_parallelism;

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use rustix::fs::statvfs;

use super::{DEVICES_MAX, Device, field, kernel_file, memory_bytes, share};

/// Maximum number of addresses of a network interface. The one for services of Kubernetes has thousands.
const ADDRESSES_MAX: usize = 16;

/// Blocks on the disks, which can hang.
pub fn hardware() -> Vec<Device> {
    let capacity = memory_bytes(&kernel_file("/proc/meminfo"), "MemTotal").to_string();
    let mut devices = vec![
        cpu(
            &kernel_file("/proc/cpuinfo"),
            &kernel_file("/sys/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq"),
        ),
        Device::new("memory", "memory", [("capacity", capacity)]),
    ];
    devices.extend(mounts(&kernel_file("/proc/self/mounts")).iter().filter_map(disk));
    devices.extend(interfaces());
    devices
}

/// `max_khz` is empty on most virtual machines.
fn cpu(cpuinfo: &str, max_khz: &str) -> Device {
    let logical = available_parallelism().map_or(1, usize::from);
    // Each thread of a core has an entry.
    let core = |cpu| Some((field(cpu, "physical id")?, field(cpu, "core id")?));
    let cores: BTreeSet<(&str, &str)> = cpuinfo.split("\n\n").filter_map(core).collect();
    // ARM does not number its cores.
    let physical = if cores.is_empty() { logical } else { cores.len() };
    let max_mhz = max_khz.trim().parse::<f64>().ok().map(|khz| khz / 1_000.0);
    let mhz = max_mhz.or_else(|| field(cpuinfo, "cpu MHz")?.parse().ok());
    let cache_kib = field(cpuinfo, "cache size").and_then(|size| size.strip_suffix(" KB"));
    let values = [
        ("cpu-arch", Some(arch().to_owned())),
        ("cpu-logical-cores", Some(logical.to_string())),
        ("cpu-physical-cores", Some(physical.to_string())),
        ("cpu-frequency", mhz.map(|mhz| format!("{mhz:.2}MHz"))),
        ("cache", cache_kib.map(str::to_owned)),
    ];
    Device::new("cpu", "cpu", values.into_iter().filter_map(|(name, value)| Some((name, value?))))
}

/// The architecture, as Go names it.
fn arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// A file system on a disk of this machine.
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    /// The disk, without `/dev/`.
    disk: String,
    path: String,
    file_system: String,
    options: String,
}

/// The first mount of each disk, because containers mount parts of a disk in many places. File systems of
/// other machines are left out. They could hang.
fn mounts(text: &str) -> Vec<Mount> {
    let mut seen = BTreeSet::new();
    let mount = |line: &str| {
        let mut words = line.split(' ').map(unescaped);
        let disk = words.next()?.strip_prefix("/dev/")?.to_owned();
        let (path, file_system, options) = (words.next()?, words.next()?, words.next()?);
        seen.insert(disk.clone()).then_some(Mount { disk, path, file_system, options })
    };
    text.lines().filter_map(mount).take(DEVICES_MAX).collect()
}

/// The kernel writes white space and backslashes as octal numbers.
fn unescaped(word: &str) -> String {
    word.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\")
}

fn disk(mount: &Mount) -> Option<Device> {
    let found = statvfs(mount.path.as_str()).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    let (total, free) = (bytes(found.f_blocks), bytes(found.f_bavail));
    let used = bytes(found.f_blocks.saturating_sub(found.f_bfree));
    // The blocks that are reserved for root are neither free nor used.
    let usable = used.saturating_add(free);
    let values = [
        ("fstype", mount.file_system.clone()),
        ("opts", mount.options.clone()),
        ("path", mount.path.clone()),
        ("total", total.to_string()),
        ("free", free.to_string()),
        ("used", used.to_string()),
        ("free-percent", share(free, usable)),
        ("used-percent", share(used, usable)),
    ];
    Some(Device::new("disk", &mount.disk, values))
}

struct Interface {
    flags: InterfaceFlags,
    mac: String,
    addresses: Vec<String>,
}

fn interfaces() -> Vec<Device> {
    let mut interfaces = BTreeMap::new();
    // An interface has an entry for each of its addresses.
    for entry in getifaddrs().into_iter().flatten() {
        let flags = entry.flags;
        let new = || Interface { flags, mac: String::new(), addresses: Vec::new() };
        let interface = interfaces.entry(entry.interface_name).or_insert_with(new);
        if let Some(mac) = entry.address.as_ref().and_then(SockaddrStorage::as_link_addr) {
            interface.mac = mac.to_string();
        }
        let ips = (entry.address.as_ref().and_then(ip), entry.netmask.as_ref().and_then(ip));
        if let (Some(ip), Some(mask)) = ips
            && interface.addresses.len() < ADDRESSES_MAX
        {
            interface.addresses.push(format!("{ip}/{}", prefix_bits(mask)));
        }
    }
    let device = |(name, Interface { flags, mac, addresses }): (String, Interface)| {
        let has = |flag| flags.contains(flag).to_string();
        let values = [
            ("mac", mac),
            ("is-up", has(InterfaceFlags::IFF_UP)),
            ("is-broadcast", has(InterfaceFlags::IFF_BROADCAST)),
            ("is-multicast", has(InterfaceFlags::IFF_MULTICAST)),
            ("is-loopback", has(InterfaceFlags::IFF_LOOPBACK)),
            ("is-point-to-point", has(InterfaceFlags::IFF_POINTOPOINT)),
            ("addresses", addresses.join(",")),
        ];
        Device::new("net", &name, values)
    };
    interfaces.into_iter().map(device).take(DEVICES_MAX).collect()
}

fn ip(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|address| IpAddr::from(address.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::from(address.ip())))
}

fn prefix_bits(mask: IpAddr) -> u32 {
    match mask {
        IpAddr::V4(mask) => mask.to_bits().count_ones(),
        IpAddr::V6(mask) => mask.to_bits().count_ones(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::value;
    use super::*;

    #[test]
    fn cores_are_counted_once_and_unknown_values_are_missing() {
        let thread = |core: u32| {
            let common = "processor\t: 0\ncpu MHz\t\t: 1995.311\ncache size\t: 36608 KB\nphysical id\t: 0\n";
            format!("{common}core id\t\t: {core}\n")
        };
        let found = [cpu(&[thread(0), thread(0), thread(1)].join("\n"), "")];
        let names = ["cpu-physical-cores", "cpu-frequency", "cache"];
        assert_eq!(names.map(|name| value(&found, "cpu", name)), ["2", "1995.31MHz", "36608"]);
        let arm = [cpu("processor\t: 0\nBogoMIPS\t: 50.00\n", "2600000\n")];
        assert_eq!(value(&arm, "cpu", "cpu-frequency"), "2600.00MHz");
        assert_eq!(value(&arm, "cpu", "cpu-physical-cores"), value(&arm, "cpu", "cpu-logical-cores"));
        assert!(arm[0].values.iter().all(|(name, _)| name != "cache"), "{arm:?}");
    }

    #[test]
    fn each_disk_of_this_machine_is_listed_once() {
        let text = "proc /proc proc rw 0 0\n\
                    /dev/sda1 /my\\040data\\134x ext4 rw,relatime 0 0\n\
                    /dev/sda1 /etc/hosts ext4 rw 0 0\n\
                    nas:/dev/share /mnt nfs rw 0 0\n\
                    /dev/mapper/a-b /b xfs ro 0 0\n\
                    /dev/cut\n";
        let found = mounts(text);
        let disks: Vec<_> = found.iter().map(|mount| (mount.disk.as_str(), mount.path.as_str())).collect();
        assert_eq!(disks, [("sda1", "/my data\\x"), ("mapper/a-b", "/b")]);
        assert_eq!((found[0].file_system.as_str(), found[0].options.as_str()), ("ext4", "rw,relatime"));
    }

    #[test]
    fn this_machine_has_memory_and_a_loopback_interface() {
        let found = hardware();
        assert_ne!(value(&found, "memory", "capacity"), "0");
        assert_eq!(value(&found, "lo", "is-loopback"), "true");
        let root = Mount { disk: "x".into(), path: "/".into(), file_system: "y".into(), options: "z".into() };
        assert_ne!(value(&[disk(&root).unwrap()], "x", "total"), "0");
    }
}
