//! Settings of the kernel.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::{Device, kernel_file};

/// Maximum number of settings. A machine has about a thousand, and some dozens more for each network
/// interface.
const SETTINGS_MAX: usize = 4_096;
/// Maximum number of bytes of a value. The rest is left out.
const VALUE_BYTES_MAX: usize = 1_024;
/// The permission of all users to read a file.
const READABLE_BY_ALL: u32 = 0o004;

pub fn settings() -> Vec<Device> {
    let values = sysctl(Path::new("/proc/sys"), SETTINGS_MAX);
    let mut devices = vec![Device { kind: "system", name: "sysctl".to_owned(), values }];
    let huge_pages = kernel_file("/sys/kernel/mm/transparent_hugepage/enabled");
    if !huge_pages.is_empty() {
        let value = huge_pages.trim().to_owned();
        devices.push(Device::new("system", "kernel", [("transparent_hugepage_enabled", value)]));
    }
    devices
}

/// The settings below a directory. Those that only root may read are left out, because some are secret keys.
/// If there are too many, those of single network interfaces are missing, which are the deepest.
fn sysctl(root: &Path, settings_max: usize) -> Vec<(String, String)> {
    let (mut directories, mut settings) = (VecDeque::from([root.to_path_buf()]), Vec::new());
    while let Some(directory) = directories.pop_front()
        && settings.len() < settings_max
    {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            if meta.is_dir() {
                directories.push_back(entry.path());
            } else if meta.mode() & READABLE_BY_ALL != 0 {
                settings.extend(setting(root, &entry.path()));
            }
        }
    }
    settings.truncate(settings_max);
    settings.sort_unstable();
    settings
}

/// Name and value of a setting. `None` if it cannot be read.
fn setting(root: &Path, path: &Path) -> Option<(String, String)> {
    let name = path.strip_prefix(root).ok()?.to_str()?.replace('/', ".");
    // The kernel gives a list of numbers only to the first read.
    let mut value = [0; VALUE_BYTES_MAX];
    let bytes = File::open(path).ok()?.read(&mut value).ok()?;
    Some((name, String::from_utf8_lossy(&value[..bytes]).trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn secret_settings_are_left_out_and_deep_ones_come_last() {
        let root = tempfile::tempdir().unwrap();
        for (path, value, mode) in [
            ("net/ipv4/conf/eth0/mtu", "1500\n", 0o644),
            ("net/ipv4/tcp_fastopen_key", "secret\n", 0o600),
            ("net/ipv4/tcp_rmem", "4096\t131072\t6291456\n", 0o644),
            ("vm/swappiness", "60\n", 0o644),
        ] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, value).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        }
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let mut expected = vec![
            pair("net.ipv4.conf.eth0.mtu", "1500"),
            pair("net.ipv4.tcp_rmem", "4096\t131072\t6291456"),
            pair("vm.swappiness", "60"),
        ];
        assert_eq!(sysctl(root.path(), 3), expected);
        expected.remove(0);
        assert_eq!(sysctl(root.path(), 2), expected);
    }

    #[test]
    fn this_kernel_has_settings() {
        let found = settings();
        let values = &found[0].values;
        assert!(values.iter().any(|(name, value)| name == "kernel.ostype" && value == "Linux"), "{values:?}");
    }
}
