#![allow(rustdoc::broken_intra_doc_links, reason = "the comments are the text of --help")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;
use input::Generate;
use proto::metapb::StoreLabel;

use super::{ConfigError, FileConfig, NodeConfig, StoreConfig, Tuning, parse_duration, parse_size};

/// A TiKV-style store that replicates Regions with Raft, serves the raw key-value API, and is scheduled by
/// PD.
///
/// To run several stores in one process, pass comma-separated lists to --addr, --data-dir and similar flags,
/// or add [[store]] sections to the configuration file. Flags override the file.
#[derive(Clone, Debug, Default, Parser)]
#[command(name = "store", version)]
pub struct Flags {
    /// Print the manual page or the completions for a shell, and exit
    #[arg(long, value_name = "KIND", ignore_case = true)]
    pub generate: Option<Generate>,
    /// TOML file with the sections pd, server, storage, coprocessor, raftstore, security and [[store]]
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Validate the flags and the configuration file, and exit
    #[arg(long)]
    pub config_check: bool,
    /// Client addresses of PD, separated by commas [default: 127.0.0.1:2379]
    #[arg(long, value_name = "ADDR,..", value_delimiter = ',', visible_alias = "pd-endpoints")]
    pub pd: Vec<String>,
    /// Address to listen on for clients and other stores [default: 127.0.0.1:20160]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    pub addr: Vec<String>,
    /// Address at which others reach this store [default: --addr, unless that is 0.0.0.0]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    pub advertise_addr: Vec<String>,
    /// HTTP address for /ready, /status, /metrics, /regions and /config [default: none]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    pub status_addr: Vec<String>,
    /// For debugging: show all stored keys and values at the status address, below /kv. If the file gives
    /// roles, only clients with the role read see them
    #[arg(long)]
    pub status_data: bool,
    /// Data directory, which is created if it is missing [default: ./store-data]
    #[arg(long, value_name = "DIR,..", value_delimiter = ',')]
    pub data_dir: Vec<PathBuf>,
    /// Labels by which PD places replicas, e.g. zone=z1,host=h1; the same for all stores of the process
    #[arg(long, value_name = "KEY=VALUE,..", value_delimiter = ',')]
    pub labels: Vec<String>,
    /// Capacity of a store, e.g. 100GiB [default: the size of its disk]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub capacity: Option<u64>,
    /// Size of a Region after a split [default: 256MiB]. A Region splits at 1.5 times this size
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub region_split_size: Option<u64>,
    /// Keys in a Region after a split [default: 2560000]. A Region splits at 1.5 times this number
    #[arg(long, value_name = "N")]
    pub region_split_keys: Option<u64>,
    /// Interval of store heartbeats [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub store_heartbeat_interval: Option<Duration>,
    /// Interval of Region heartbeats [default: 60s]. A change of peers, range or leader is reported
    /// immediately
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub region_heartbeat_interval: Option<Duration>,
    /// A peer that is silent for this long is reported to PD as down [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub max_peer_down_duration: Option<Duration>,
    /// Log filter, e.g. info or store=debug [default: info]
    #[arg(long, value_name = "FILTER", env = "STORE_LOG", default_value = "info")]
    pub log_level: String,
}

impl Flags {
    /// Reads the file, if one is named. Flags override its values.
    pub fn config(&self) -> Result<NodeConfig, ConfigError> {
        let file = match &self.config {
            Some(path) => read(path)?,
            None => FileConfig::default(),
        };
        self.over(&file)
    }

    fn over(&self, file: &FileConfig) -> Result<NodeConfig, ConfigError> {
        let mut tuning = Tuning::default();
        file.tune(&mut tuning);
        self.tune(&mut tuning);
        let pd_endpoints = match (self.pd.is_empty(), file.pd.endpoints.is_empty()) {
            (false, _) => self.pd.clone(),
            (true, false) => file.pd.endpoints.clone(),
            (true, true) => vec!["127.0.0.1:2379".into()],
        };
        let tls = file.security.tls()?;
        tuning.roles = file.security.roles(&tls)?;
        let config = NodeConfig { pd_endpoints, stores: self.stores(file)?, tuning, tls };
        config.validate()?;
        Ok(config)
    }

    fn tune(&self, tuning: &mut Tuning) {
        let t = &mut tuning.thresholds;
        if let Some(bytes) = self.region_split_size {
            (t.split_bytes, t.max_bytes) = (bytes, bytes.saturating_add(bytes / 2));
        }
        if let Some(keys) = self.region_split_keys {
            (t.split_keys, t.max_keys) = (keys, keys.saturating_add(keys / 2));
        }
        tuning.store_heartbeat = self.store_heartbeat_interval.unwrap_or(tuning.store_heartbeat);
        tuning.region_heartbeat = self.region_heartbeat_interval.unwrap_or(tuning.region_heartbeat);
        tuning.max_peer_down = self.max_peer_down_duration.unwrap_or(tuning.max_peer_down);
        tuning.shows_data = self.status_data;
    }

    fn stores(&self, file: &FileConfig) -> Result<Vec<StoreConfig>, ConfigError> {
        let mut stores = file.stores()?;
        let lists = [
            ("addr", self.addr.len()),
            ("advertise-addr", self.advertise_addr.len()),
            ("status-addr", self.status_addr.len()),
            ("data-dir", self.data_dir.len()),
        ];
        let count = lists.iter().map(|(_, len)| *len).max().unwrap_or(0).max(stores.len()).max(1);
        if let Some((name, len)) = lists.iter().find(|(_, len)| *len != 0 && *len != count) {
            return Err(ConfigError(format!("--{name}: {len} given for {count} stores")));
        }
        stores.resize(count, StoreConfig::default());
        let labels = self.labels.iter().map(|text| label(text)).collect::<Result<Vec<_>, _>>()?;
        for (n, store) in stores.iter_mut().enumerate() {
            if let Some(addr) = self.addr.get(n) {
                if store.advertise_addr == store.addr {
                    store.advertise_addr = String::new();
                }
                store.addr.clone_from(addr);
            } else if store.addr.is_empty() && count == 1 {
                store.addr = "127.0.0.1:20160".into();
            }
            if let Some(addr) = self.advertise_addr.get(n) {
                store.advertise_addr.clone_from(addr);
            } else if store.advertise_addr.is_empty() {
                store.advertise_addr.clone_from(&store.addr);
            }
            if let Some(addr) = self.status_addr.get(n) {
                store.status_addr.clone_from(addr);
            }
            if let Some(dir) = self.data_dir.get(n) {
                store.data_dir.clone_from(dir);
            } else if store.data_dir.as_os_str().is_empty() && count == 1 {
                store.data_dir = "store-data".into();
            }
            if !labels.is_empty() {
                store.labels.clone_from(&labels);
            }
            store.capacity_bytes = self.capacity.unwrap_or(store.capacity_bytes);
        }
        Ok(stores)
    }
}

fn read(path: &Path) -> Result<FileConfig, ConfigError> {
    let name = path.display();
    let wrong = |error: &dyn std::fmt::Display| ConfigError(format!("--config: {name}: {error}"));
    let file = std::fs::File::open(path).map_err(|error| wrong(&error))?;
    let text = input::read_toml(file).map_err(|error| wrong(&error))?;
    FileConfig::parse(&text).map_err(|ConfigError(text)| ConfigError(format!("{name}: {text}")))
}

fn label(text: &str) -> Result<StoreLabel, ConfigError> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok(StoreLabel { key: key.into(), value: value.into() }),
        Some(_) | None => {
            Err(ConfigError(format!("--labels: `{text}` is not a label; expected a value such as zone=z1")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(flags: &[&str], file: &str) -> Result<NodeConfig, ConfigError> {
        let flags =
            Flags::try_parse_from([&["store"], flags].concat()).map_err(|e| ConfigError(e.to_string()))?;
        flags.over(&FileConfig::parse(file)?)
    }

    #[test]
    fn without_any_flag_it_is_one_store_on_loopback() {
        let config = parse(&[], "").unwrap();
        assert_eq!(config.pd_endpoints, ["127.0.0.1:2379"]);
        assert_eq!(config.stores.len(), 1);
        assert_eq!(config.stores[0].advertise_addr, "127.0.0.1:20160");
        assert_eq!(config.tuning, Tuning::default());
    }

    #[test]
    fn flags_go_over_the_file() {
        let file = "[server]\naddr = '1.2.3.4:20160'\nlabels = { zone = 'a' }\n[storage]\ndata-dir = 'd'\n\
            [coprocessor]\nregion-split-size = '64KiB'\n[raftstore]\npd-heartbeat-tick-interval = '5s'\n\
            hibernate-regions = false\n";
        let config = parse(&["--addr", "1.2.3.5:20161", "--region-heartbeat-interval", "7s"], file).unwrap();
        assert_eq!(config.stores[0].addr, "1.2.3.5:20161");
        assert_eq!(config.stores[0].advertise_addr, "1.2.3.5:20161");
        assert_eq!(config.stores[0].data_dir, PathBuf::from("d"));
        assert_eq!(config.stores[0].labels[0].value, "a");
        assert_eq!(
            (config.tuning.thresholds.split_bytes, config.tuning.thresholds.max_bytes),
            (65_536, 98_304)
        );
        assert_eq!(config.tuning.region_heartbeat, Duration::from_secs(7));
        assert!(!config.tuning.hibernate_regions);
    }

    #[test]
    fn regions_have_buckets_only_if_they_are_switched_on() {
        let size = |file| parse(&[], file).unwrap().tuning.bucket_bytes;
        assert_eq!(size("[coprocessor]\nenable-region-bucket = true\n"), Some(50 << 20));
        let file = "[coprocessor]\nenable-region-bucket = true\nregion-bucket-size = '1MiB'\n";
        assert_eq!(size(file), Some(1 << 20));
        assert_eq!(size("[coprocessor]\nregion-bucket-size = '1MiB'\n"), None);
    }

    #[test]
    fn a_file_without_an_address_counts_too() {
        let file = "[server]\nlabels = { zone = 'a' }\n[storage]\ndata-dir = 'd'\n";
        for (flags, addr) in [(&["--addr", "a:1"][..], "a:1"), (&[], "127.0.0.1:20160")] {
            let config = parse(flags, file).unwrap();
            let [store] = &config.stores[..] else { panic!("{config:?}") };
            assert_eq!((store.addr.as_str(), store.advertise_addr.as_str()), (addr, addr));
            assert_eq!((store.data_dir.as_path(), store.labels.len()), (Path::new("d"), 1));
        }
    }

    #[test]
    fn a_file_of_another_editor_gives_the_same() {
        const TEXT: &str = "[server]\naddr = '1.2.3.4:20160'\n[server.labels]\nzone = 'z1'\n";
        let directory = tempfile::tempdir().unwrap();
        let read_as = |bytes: Vec<u8>| {
            let path = directory.path().join("store.toml");
            std::fs::write(&path, bytes).unwrap();
            Flags { config: Some(path), ..Flags::default() }.config()
        };
        let plain = read_as(TEXT.into()).unwrap();
        let marked = format!("\u{feff}{}", TEXT.replace('\n', "\r\n"));
        let pasted = TEXT.replace(" = ", "\u{a0}=\u{a0}").replace("'z1'", "“z1”");
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [marked.into_bytes(), utf16, pasted.into_bytes()] {
            assert_eq!(read_as(bytes).unwrap(), plain);
        }
        let error = read_as(b"[server]\naddr = '\xe4:1'".to_vec()).unwrap_err().to_string();
        assert!(error.contains("store.toml: line 2, column 9: the byte 0xe4"), "{error}");
    }

    #[test]
    fn several_stores_by_lists_or_sections() {
        let lists = ["--addr", "a:1,a:2", "--data-dir", "x,y"];
        let config = parse(&lists, "").unwrap();
        assert_eq!(config.stores[1].addr, "a:2");
        assert_eq!(config.stores[1].data_dir, PathBuf::from("y"));
        let file = "[[store]]\naddr='a:1'\ndata-dir='x'\n[[store]]\naddr='a:2'\ndata-dir='y'\n";
        assert_eq!(parse(&[], file).unwrap().stores, config.stores);
    }

    #[test]
    fn errors_name_the_thing() {
        let unreachable = "addr: other hosts cannot connect to `0.0.0.0:20160`; set advertise-addr";
        let cases: [(&[&str], &str, &str); 18] = [
            (&[], "[server]\nadr = 'a:1'", "adr"),
            (&[], "[raftstore]\ncapacity = 'big'", "`big` is not a size"),
            (&[], "[raftstore]\nhibernate-regions = 'no'", "hibernate-regions"),
            (&[], "pd = ", "line 1"),
            (&["--addr", "nowhere"], "", "addr: `nowhere`"),
            (&["--addr", "a:1", "--advertise-addr", "http://a:1"], "", "advertise-addr: `http://a:1` is not"),
            (&["--addr", "a b:1"], "", "addr: `a b:1` is not an address"),
            (&["--addr", "[a]:1"], "", "addr: `[a]:1` is not an address"),
            (&["--addr", "a:1,a:2", "--data-dir", "x"], "", "--data-dir: 1 given for 2"),
            (&["--addr", "a:1,a:1", "--data-dir", "x,y"], "", "a:1 is given to two"),
            (&["--addr", "a:1,a:2", "--data-dir", "x,x"], "", "x is given to two"),
            (&["--addr", "0.0.0.0:20160"], "", unreachable),
            (&[], "[server]\naddr = '0.0.0.0:20160'", unreachable),
            (&["--addr", "a:1", "--advertise-addr", "[::]:1"], "", "connect to `[::]:1`"),
            (&["--labels", "zone"], "", "`zone` is not a label"),
            (&["--region-split-size", "much"], "", "--region-split-size"),
            (&[], "[security]\nca-path = 'ca.pem'", "security.cert-path: it is missing"),
            (&[], "[security.roles]\nread = ['ops']", "security.roles: roles need TLS"),
        ];
        for (flags, file, part) in cases {
            let error = parse(flags, file).unwrap_err().to_string();
            assert!(error.contains(part), "{flags:?} {file}: {error}");
        }
    }
}
