//! Prints stores in error texts and in the log, in the one-line form that users of tikv/pd know:
//! `id:50 address:"127.0.0.1:20161" version:"8.5.0" `. Zero values are omitted.

use std::fmt::{self, Display, Formatter};

use proto::metapb;

pub struct StoreText<'a>(pub &'a metapb::Store);

impl Display for StoreText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let store = self.0;
        number_field(f, "id", store.id)?;
        text_field(f, "address", &store.address)?;
        if store.state() != metapb::StoreState::Up {
            write!(f, "state:{:?} ", store.state())?;
        }
        for label in &store.labels {
            write!(f, "labels:<")?;
            text_field(f, "key", &label.key)?;
            text_field(f, "value", &label.value)?;
            write!(f, "> ")?;
        }
        text_field(f, "version", &store.version)?;
        text_field(f, "peer_address", &store.peer_address)?;
        text_field(f, "status_address", &store.status_address)?;
        text_field(f, "git_hash", &store.git_hash)?;
        number_field(f, "start_timestamp", store.start_timestamp.unsigned_abs())?;
        text_field(f, "deploy_path", &store.deploy_path)?;
        number_field(f, "last_heartbeat", store.last_heartbeat.unsigned_abs())?;
        if store.physically_destroyed {
            write!(f, "physically_destroyed:true ")?;
        }
        if store.node_state() != metapb::NodeState::Preparing {
            write!(f, "node_state:{:?} ", store.node_state())?;
        }
        Ok(())
    }
}

pub fn number_field(f: &mut Formatter<'_>, name: &str, value: u64) -> fmt::Result {
    if value == 0 { Ok(()) } else { write!(f, "{name}:{value} ") }
}

pub fn text_field(f: &mut Formatter<'_>, name: &str, value: &str) -> fmt::Result {
    if value.is_empty() { Ok(()) } else { write!(f, "{name}:{value:?} ") }
}

#[cfg(test)]
mod tests {
    use proto::metapb;

    use super::StoreText;

    #[test]
    fn a_store_reads_as_operators_know_it() {
        let store = metapb::Store {
            id: 1,
            address: "127.0.0.1:20161".to_owned(),
            labels: vec![metapb::StoreLabel { key: "zone".to_owned(), value: "z1".to_owned() }],
            version: "8.5.0".to_owned(),
            node_state: metapb::NodeState::Serving.into(),
            ..Default::default()
        };
        assert_eq!(
            StoreText(&store).to_string(),
            "id:1 address:\"127.0.0.1:20161\" labels:<key:\"zone\" value:\"z1\" > version:\"8.5.0\" node_state:Serving "
        );
        assert_eq!(StoreText(&metapb::Store::default()).to_string(), "");
    }
}
