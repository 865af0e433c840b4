//! One stream of watches, of etcd or of MetaStorage. If its member fails, the watches go on at the next
//! member, after the last event that arrived. etcd's client does the same.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};
use testkit::cluster::TIMEOUT;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::members::Members;
use crate::replay::dynamic::{DynamicStream, Rpc, StreamEvent, from_json, to_json};
use crate::replay::tikv::command::number;

const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A watch and what it has received.
#[derive(Debug, Clone, Default)]
pub struct Watch {
    /// The request without the surrounding message.
    pub request: Value,
    /// The ID that the member in use has given.
    id: Option<u64>,
    pub created: bool,
    is_canceling: bool,
    pub canceled: bool,
    /// First revision whose events have not arrived. 0 until the watch was created.
    pub next_revision: u64,
    /// Revision at which the watch began.
    pub first_revision: u64,
    pub events: Vec<Value>,
}

#[derive(Debug)]
enum WatchCommand {
    Create(usize),
    Cancel(usize),
}

/// A stream of watches. Dropping it ends them.
#[derive(Debug)]
pub struct WatchStream {
    shared: Arc<WatchState>,
    commands: mpsc::UnboundedSender<WatchCommand>,
    task: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct WatchState {
    watches: Mutex<Vec<Watch>>,
    changed: Notify,
    interruptions: Mutex<Vec<String>>,
}

impl WatchStream {
    /// `name` is `etcdserverpb.Watch/Watch` or `meta_storagepb.MetaStorage/Watch`.
    pub fn open(members: &Arc<Members>, name: &str) -> Result<WatchStream> {
        let (commands, received) = mpsc::unbounded_channel();
        let shared = Arc::<WatchState>::default();
        let rpc = members.wire().rpc(name)?;
        let task =
            Task { members: Arc::clone(members), rpc, shared: Arc::clone(&shared), commands: received };
        Ok(WatchStream { shared, commands, task: tokio::spawn(task.run()) })
    }

    /// Creates a watch. Returns its index on this stream.
    pub fn create(&self, request: Value) -> Result<usize> {
        let mut watches = self.shared.watches.lock();
        let next_revision = request.get("start_revision").map_or(Ok(0), number)?;
        watches.push(Watch { request, next_revision, first_revision: next_revision, ..Watch::default() });
        self.commands.send(WatchCommand::Create(watches.len() - 1))?;
        Ok(watches.len() - 1)
    }

    pub fn cancel(&self, index: usize) -> Result<()> {
        Ok(self.commands.send(WatchCommand::Cancel(index))?)
    }

    /// Waits until `condition` holds for a watch.
    pub async fn until(&self, index: usize, condition: impl Fn(&Watch) -> bool) -> Result<Watch> {
        let holds = async {
            loop {
                let changed = self.shared.changed.notified();
                if let Some(watch) = self.shared.watches.lock().get(index).filter(|watch| condition(watch)) {
                    return watch.clone();
                }
                changed.await;
            }
        };
        let found = timeout(TIMEOUT, holds).await;
        found.with_context(|| {
            format!("a watch that waits in vain: {:?}", self.shared.watches.lock().get(index))
        })
    }

    #[must_use]
    pub fn watches(&self) -> Vec<Watch> {
        self.shared.watches.lock().clone()
    }

    #[must_use]
    pub fn interruptions(&self) -> Vec<String> {
        self.shared.interruptions.lock().clone()
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Task {
    members: Arc<Members>,
    rpc: Rpc,
    shared: Arc<WatchState>,
    commands: mpsc::UnboundedReceiver<WatchCommand>,
}

impl Task {
    async fn run(mut self) {
        loop {
            let end = match self.one_stream().await {
                Ok(()) => return,
                Err(end) => format!("{end:#}"),
            };
            self.shared.interruptions.lock().push(end);
            self.members.forget().await;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Serves the watches until the stream breaks. `Ok` if nobody needs them any more.
    async fn one_stream(&mut self) -> Result<()> {
        let mut creating = VecDeque::new();
        let connection = self.members.connect(!self.rpc.client_streams).await?;
        let mut stream = connection.stream(&self.rpc);
        let known: Vec<usize> = {
            let mut watches = self.shared.watches.lock();
            watches.iter_mut().for_each(|watch| {
                watch.id = None;
                watch.canceled |= watch.is_canceling;
            });
            (0..watches.len()).filter(|index| !watches[*index].canceled).collect()
        };
        self.shared.changed.notify_waiters();
        for index in known {
            self.create(&mut stream, index).await?;
            creating.push_back(index);
        }
        loop {
            tokio::select! {
                command = self.commands.recv() => match command {
                    None => return Ok(()),
                    Some(WatchCommand::Create(index)) => {
                        // Skips a watch that was already created when the stream was opened.
                        let watch = self.shared.watches.lock()[index].clone();
                        if !creating.contains(&index) && watch.id.is_none() && !watch.canceled {
                            self.create(&mut stream, index).await?;
                            creating.push_back(index);
                        }
                    }
                    Some(WatchCommand::Cancel(index)) => {
                        let id = {
                            let mut watches = self.shared.watches.lock();
                            watches[index].is_canceling = true;
                            watches[index].id
                        };
                        let cancel = json!({"cancel_request": {"watch_id": id.unwrap_or_default().to_string()}});
                        stream.send(from_json(&self.rpc.request, &cancel)?).await?;
                    }
                },
                event = stream.next() => match event {
                    Some(StreamEvent::Response(response)) => {
                        self.receive(&to_json(&response)?, &mut creating)?;
                        self.shared.changed.notify_waiters();
                    }
                    Some(StreamEvent::End(status)) => anyhow::bail!("{:?} {}", status.code(), status.message()),
                    None => anyhow::bail!("the stream is gone"),
                },
            }
        }
    }

    async fn create(&self, stream: &mut DynamicStream, index: usize) -> Result<()> {
        let mut request = self.shared.watches.lock()[index].clone();
        if request.next_revision != 0 {
            request.request["start_revision"] = request.next_revision.to_string().into();
        }
        let message = if self.rpc.client_streams {
            json!({"create_request": request.request})
        } else {
            request.request
        };
        stream.send(from_json(&self.rpc.request, &message)?).await?;
        if !self.rpc.client_streams {
            // The server responds only after the client has closed its side.
            stream.close();
        }
        Ok(())
    }

    fn receive(&self, response: &Value, creating: &mut VecDeque<usize>) -> Result<()> {
        ensure!(response["header"].get("error").is_none(), "{response}");
        let revision = response["header"].get("revision").map_or(Ok(0), number)?;
        let id = response.get("watch_id").map_or(Ok(0), number)?;
        let mut watches = self.shared.watches.lock();
        if response["created"] == true {
            let watch = &mut watches[creating.pop_front().context("a watch that nobody created")?];
            (watch.id, watch.created) = (Some(id), true);
            if watch.next_revision == 0 {
                watch.next_revision = revision + 1;
                watch.first_revision = watch.next_revision;
            }
            return Ok(());
        }
        let is_only = !self.rpc.client_streams;
        let watch = watches.iter_mut().find(|watch| !watch.canceled && (is_only || watch.id == Some(id)));
        let watch = watch.with_context(|| format!("a response for no watch: {response}"))?;
        if response["canceled"] == true {
            ensure!(watch.is_canceling, "a watch was ended by the server: {response}");
            watch.canceled = true;
        }
        for event in response["events"].as_array().into_iter().flatten() {
            watch.next_revision = number(&event["kv"]["mod_revision"])? + 1;
            watch.events.push(event.clone());
        }
        Ok(())
    }
}
