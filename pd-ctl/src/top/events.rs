//! Parses server-sent events from the pieces of a body.

/// Most bytes of one event. 1,000 stores with all their fields need less than a tenth of this. A longer event
/// ends the stream, and the next stream sends all data again.
const EVENT_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub topic: String,
    pub data: String,
}

/// The incomplete event at the end of the data received so far.
#[derive(Debug, Default)]
pub struct Events {
    pending: Vec<u8>,
}

/// An event is longer than [`EVENT_BYTES_MAX`].
#[derive(Debug, PartialEq, Eq)]
pub struct TooLong;

impl Events {
    /// Returns the events that this piece completes. Comments are ignored, because they only keep the
    /// connection alive.
    pub fn take(&mut self, piece: &[u8]) -> Result<Vec<Event>, TooLong> {
        self.pending.extend_from_slice(piece);
        let mut events = Vec::new();
        while let Some(end) = self.pending.windows(2).position(|two| two == b"\n\n") {
            let block: Vec<u8> = self.pending.drain(..end + 2).collect();
            events.extend(event(&String::from_utf8_lossy(&block)));
        }
        if self.pending.len() > EVENT_BYTES_MAX { Err(TooLong) } else { Ok(events) }
    }
}

fn event(block: &str) -> Option<Event> {
    let (mut topic, mut data) = (None, Vec::new());
    for line in block.lines() {
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "event" => topic = Some(value.to_owned()),
            "data" => data.push(value),
            _ => {}
        }
    }
    topic.map(|topic| Event { topic, data: data.join("\n") })
}

#[cfg(test)]
mod tests {
    use super::{EVENT_BYTES_MAX, Event, Events, TooLong};

    #[test]
    fn events_come_whole_however_they_are_cut() {
        let text =
            b":\n\nevent: health\nid: 1-2\ndata: {\"a\":\ndata: 1}\n\nevent: resync\ndata: {}\n\nevent: st";
        for size in 1..text.len() {
            let mut events = Events::default();
            let found: Vec<Event> = text.chunks(size).flat_map(|piece| events.take(piece).unwrap()).collect();
            let expected = [("health", "{\"a\":\n1}"), ("resync", "{}")];
            assert_eq!(found, expected.map(|(topic, data)| Event { topic: topic.into(), data: data.into() }));
        }
    }

    #[test]
    fn an_endless_event_is_not_kept() {
        assert_eq!(Events::default().take(&vec![b'x'; EVENT_BYTES_MAX + 1]), Err(TooLong));
    }
}
