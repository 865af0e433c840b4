//! Parses command lines into flags with values, and the addresses in them.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};

/// The flags of one process, by name without dashes.
pub struct ProcessFlags(BTreeMap<String, String>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

/// Flags with listen addresses, each with the flag for the advertised address. `None` if the address is not
/// advertised.
const LISTENS: [(&str, Option<&str>); 4] = [
    ("client-urls", Some("advertise-client-urls")),
    ("peer-urls", Some("advertise-peer-urls")),
    ("addr", Some("advertise-addr")),
    ("status-addr", None),
];

impl ProcessFlags {
    /// Parses arguments of the form `--name=value`.
    pub fn read(words: &[String]) -> Result<Self> {
        let mut flags = BTreeMap::new();
        for word in words {
            let flag = word.strip_prefix("--").and_then(|word| word.split_once('='));
            let (name, value) = flag.with_context(|| format!("{word} is no --flag=value"))?;
            ensure!(flags.insert(name.to_owned(), value.to_owned()).is_none(), "--{name} stands twice");
        }
        Ok(Self(flags))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn need(&self, name: &str) -> Result<&str> {
        self.get(name).with_context(|| format!("--{name} is missing"))
    }

    /// Returns the addresses in the value of a flag. Empty if the flag is missing.
    pub fn addresses(&self, name: &str) -> Result<Vec<Address>> {
        self.get(name).into_iter().flat_map(|value| value.split(',')).map(Address::read).collect()
    }

    /// Returns the ports that the process listens on. Checks that it advertises the host `own` with the same
    /// ports.
    pub fn listens(&self, own: &str) -> Result<Vec<u16>> {
        let mut ports = Vec::new();
        for (listen, advertise) in LISTENS {
            for at in self.addresses(listen)? {
                ensure!(at.host == "0.0.0.0", "--{listen}: only {} is listened on", at.host);
                ports.push(at.port);
                let Some(advertise) = advertise else { continue };
                let reported = self.addresses(advertise)?;
                let right = Address { host: own.to_owned(), port: at.port };
                ensure!(
                    reported == [right.clone()],
                    "--{advertise} is {reported:?} and ought to be {right:?}"
                );
            }
        }
        ensure!(!ports.is_empty(), "it listens nowhere");
        Ok(ports)
    }

    /// Returns the names and peer addresses of the first members.
    pub fn initial_cluster(&self) -> Result<BTreeMap<String, Address>> {
        let entries = self.get("initial-cluster").into_iter().flat_map(|value| value.split(','));
        let read = |entry: &str| {
            let (name, url) = entry.split_once('=').with_context(|| format!("{entry} is no name=url"))?;
            Ok((name.to_owned(), Address::read(url)?))
        };
        entries.map(read).collect()
    }

    /// Returns the port for probes and Prometheus: a member's client port, or a store's status port.
    pub fn asked_port(&self) -> Result<u16> {
        let mut asked = self.addresses("client-urls")?;
        asked.extend(self.addresses("status-addr")?);
        let [at] = &asked[..] else { bail!("one address ought to be asked: {asked:?}") };
        Ok(at.port)
    }
}

impl Address {
    fn read(text: &str) -> Result<Self> {
        let bare = text.strip_prefix("http://").unwrap_or(text);
        let (host, port) = bare.rsplit_once(':').with_context(|| format!("{text} has no port"))?;
        Ok(Self { host: host.to_owned(), port: port.parse().with_context(|| text.to_owned())? })
    }
}
