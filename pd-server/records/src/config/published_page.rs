//! Decides whether the web page shows data under `/dashboard`. tikv/pd asks for a password there, so its
//! operators may have published that prefix through a proxy.

use pd_kv::state::Revision;
use serde_json::{Map, Value};

use super::Settings;

/// tikv/pd stores this section with the replicated settings, although it belongs to a member. pd-rs never
/// adds it to a cluster of its own, and all versions preserve it. So it also identifies the clusters that
/// earlier versions have taken over, and their snapshots.
const TIKV_PD_SECTION: &str = "dashboard";

impl Settings {
    /// `None` until this member has the group's configuration.
    pub fn is_page_published(&self) -> Option<bool> {
        (self.revision != Revision(0)).then(|| match self.publish_web_page.as_str() {
            "auto" => self.kept(TIKV_PD_SECTION).is_none(),
            chosen => chosen == "on",
        })
    }
}

/// Marks a configuration as one from tikv/pd. A choice from before a hand-back is dropped, because the
/// operator may have relied on tikv/pd's login since.
pub fn mark_as_inherited(config: &mut Map<String, Value>) {
    config.entry(TIKV_PD_SECTION).or_insert_with(|| Map::new().into());
    config.shift_remove("publish-web-page");
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::Stated;
    use super::super::record::ConfigRecord;
    use super::*;

    fn is_published(config: &Value, stated: &Stated) -> Option<bool> {
        Settings::read(config.as_object().unwrap(), ConfigRecord::default(), Revision(3), stated, 0)
            .is_page_published()
    }

    #[test]
    fn a_cluster_from_tikv_pd_is_published_only_on_request() {
        for (config, expected) in [
            (json!({}), true),
            (json!({"publish-web-page": "off"}), false),
            (json!({"dashboard": {"internal-proxy": false}}), false),
            (json!({"dashboard": {}, "publish-web-page": "a later version's"}), false),
            (json!({"dashboard": {}, "publish-web-page": "on"}), true),
        ] {
            assert_eq!(is_published(&config, &Stated::new()), Some(expected), "{config}");
        }
        assert_eq!(Settings::first(&Stated::new()).is_page_published(), None);
    }

    #[test]
    fn a_second_switch_forgets_the_choice_unless_the_file_repeats_it() {
        let mut config = json!({"publish-web-page": "on"});
        mark_as_inherited(config.as_object_mut().unwrap());
        assert_eq!(is_published(&config, &Stated::new()), Some(false));
        assert_eq!(is_published(&config, &Stated::from([("publish-web-page", json!("on"))])), Some(true));
    }
}
