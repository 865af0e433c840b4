//! The commands of tikv/pd's `pd-ctl` that this placement driver does not support. If a user types one, the
//! error gives the reason.

/// Why the command `word` beneath `path` is not supported. `None` if tikv/pd has no such command, or if we
/// have it, too.
pub fn reason(path: &[&str], word: &str) -> Option<&'static str> {
    match (path, word) {
        ([], "keyspace-group") => Some("all keyspaces get their timestamps from one group"),
        ([], "meta-service-group" | "microservice") => Some("pd-server runs all services itself"),
        ([], "plugin") => Some("code that is loaded into a running member could stop timestamps"),
        (["store"], "limit-scene") => {
            Some("limits do not depend on the load; set them with `pd-ctl store limit`")
        }
        _ => None,
    }
}
