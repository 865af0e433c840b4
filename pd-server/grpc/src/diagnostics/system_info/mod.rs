//! The machine of this member: its hardware, its load, and the settings of its kernel. Kinds and names are
//! those of tikv/pd, because people query them in tables of TiDB. A value that the kernel does not give is
//! missing.

mod hardware;
mod load;
mod settings;

pub use self::hardware::hardware;
pub use self::load::load;
pub use self::settings::settings;

/// Maximum number of devices of a kind. A machine with many containers has thousands of network interfaces.
const DEVICES_MAX: usize = 256;

/// A part of the machine, with its values by name.
#[derive(Debug, PartialEq, Eq)]
pub struct Device {
    /// `cpu`, `memory`, `disk`, `net`, `io` or `system`.
    pub kind: &'static str,
    pub name: String,
    pub values: Vec<(String, String)>,
}

impl Device {
    fn new(kind: &'static str, name: &str, values: impl IntoIterator<Item = (&'static str, String)>) -> Self {
        let values = values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Self { kind, name: name.to_owned(), values }
    }
}

/// A file in which the kernel describes the machine. Empty if it does not exist.
fn kernel_file(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// The value in the first line `name: value`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(found, _)| found.trim() == name).map(|(_, value)| value.trim())
}

/// A size in `/proc/meminfo` in bytes.
fn memory_bytes(meminfo: &str, name: &str) -> u64 {
    let kib = field(meminfo, name).and_then(|size| size.strip_suffix(" kB")?.parse::<u64>().ok());
    kib.unwrap_or(0).saturating_mul(1_024)
}

/// A part of a whole, from 0 to 1.
fn share(part: u64, whole: u64) -> String {
    format!("{:.2}", part as f64 / whole.max(1) as f64)
}

/// The value with this name of the only device with that name.
#[cfg(test)]
fn value<'a>(devices: &'a [Device], device: &str, name: &str) -> &'a str {
    let device = devices.iter().find(|found| found.name == device).unwrap();
    device.values.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str()).unwrap()
}
