//! Collects what a request changes, for the audit log. The task that handles the request has the trail. Tasks that it starts
//! must take it with them ([`Trail::follow`]).

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use pd_limits::cut;
use tokio::task::futures::TaskLocalFuture;

tokio::task_local! {
    static TRAIL: Trail;
}

/// Most changes of one request that are listed.
const CHANGES_MAX: usize = 64;

/// Changes of one request, or nothing if they need not be known. Cheap to clone.
#[derive(Clone, Default)]
pub struct Trail(Option<Arc<Collected>>);

struct Collected {
    changes: Mutex<Changes>,
    write: Box<dyn Fn(Vec<Change>) + Send + Sync>,
}

#[derive(Default)]
struct Changes {
    listed: Vec<Change>,
    /// Number of changes beyond [`CHANGES_MAX`].
    further: usize,
}

impl Changes {
    /// The listed changes. If there were more, a last one has their number.
    fn take(&mut self) -> Vec<Change> {
        let Self { mut listed, further } = std::mem::take(self);
        if further > 0 {
            listed.push(Change {
                name: "further changes".to_owned(),
                before: String::new(),
                after: further.to_string(),
            });
        }
        listed
    }
}

/// A change can go on after its client has disconnected, and then there is no answer. It is written when the last task of the
/// request ends.
impl Drop for Collected {
    fn drop(&mut self) {
        let changes = self.changes.get_mut().take();
        if !changes.is_empty() {
            (self.write)(changes);
        }
    }
}

/// A value before and after a change. Empty if it did not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub name: String,
    pub before: String,
    pub after: String,
}

impl Trail {
    /// Starts to collect changes. `write` adds a line with them to the audit log.
    pub fn begin(write: impl Fn(Vec<Change>) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(Collected { changes: Mutex::default(), write: Box::new(write) })))
    }

    /// The trail of the current task.
    pub fn current() -> Self {
        TRAIL.try_with(Self::clone).unwrap_or_default()
    }

    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Runs work whose changes belong to this trail.
    pub fn follow<F: Future>(self, work: F) -> TaskLocalFuture<Self, F> {
        TRAIL.scope(self, work)
    }

    /// Adds a change. Long texts are cut, and changes beyond the limit are only counted.
    pub fn note(&self, name: &str, before: &str, after: &str) {
        let Some(collected) = &self.0 else { return };
        let mut changes = collected.changes.lock();
        if changes.listed.len() < CHANGES_MAX {
            changes.listed.push(Change { name: cut(name), before: cut(before), after: cut(after) });
        } else {
            changes.further += 1;
        }
    }

    /// Takes the changes so far.
    pub fn take(&self) -> Vec<Change> {
        self.0.as_ref().map(|it| it.changes.lock().take()).unwrap_or_default()
    }

    /// Writes the changes once there is an answer. With `always`, there is a line even if none is known.
    pub fn end(&self, always: bool) {
        let changes = self.take();
        if let Some(collected) = &self.0
            && (always || !changes.is_empty())
        {
            (collected.write)(changes);
        }
    }
}

impl fmt::Debug for Trail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Trail").field(&self.is_on()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_of_a_request_adds_to_its_trail() {
        let trail = Trail::begin(|_| {});
        let work = async {
            Trail::current().note("a", "1", "2");
            let inner = async {
                Trail::current().note("b", "", &"x".repeat(2_000));
            };
            tokio::spawn(Trail::current().follow(inner)).await.unwrap();
        };
        trail.clone().follow(work).await;
        Trail::current().note("outside", "", "");
        let changes = trail.take();
        let names: Vec<&str> = changes.iter().map(|change| change.name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
        assert!(changes[1].after.ends_with("x... (2000 bytes)"), "{changes:?}");
        (0..100).for_each(|_| trail.note("c", "", ""));
        let changes = trail.take();
        assert_eq!((changes.len(), changes[CHANGES_MAX].after.as_str()), (CHANGES_MAX + 1, "36"));
    }

    #[tokio::test]
    async fn changes_are_written_once_with_or_without_an_answer() {
        let lines = Arc::<Mutex<Vec<usize>>>::default();
        let begin = || {
            let lines = Arc::clone(&lines);
            Trail::begin(move |changes| lines.lock().push(changes.len()))
        };
        let answered = begin();
        answered.end(false);
        answered.end(true);
        answered.note("a", "1", "2");
        answered.end(false);
        drop(answered);
        assert_eq!(*lines.lock(), [0, 1]);

        let mut disconnected = Box::pin(begin().follow(async {
            Trail::current().note("a", "1", "2");
            std::future::pending::<()>().await;
        }));
        assert!(futures::poll!(&mut disconnected).is_pending());
        drop(disconnected);
        assert_eq!(*lines.lock(), [0, 1, 1]);
    }
}
