//! Decodes the keys of Regions for people: into keyspace, table, index and row if TiDB wrote them.

mod values;

/// TiKV stores a key in groups of this many bytes. A marker after each group says how many of them are
/// padding.
const GROUP: usize = 8;
/// Most bytes of a user's key that a text shows.
const SHOWN_MAX: usize = 48;
/// TiDB flips this bit of its integers, so that they sort like their bytes.
const SIGN: u64 = 1 << 63;
/// While TiDB builds an index, it sets the bits above these in the ID of a temporary one.
const INDEX_ID_BITS: i64 = (1 << 48) - 1;

/// A table of TiDB, or a partition of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Table {
    pub keyspace: Option<u32>,
    pub id: i64,
}

/// What a text needs besides the key. The default shows numbers and hides nothing.
#[derive(Clone, Copy)]
pub struct Style<'a> {
    /// Returns the name of a table, such as `shop.orders`.
    pub name: &'a dyn Fn(Table) -> Option<String>,
    /// Returns the name of a table's index with this ID.
    pub index: &'a dyn Fn(Table, i64) -> Option<String>,
    /// Redacts the parts of a key that come from users' rows.
    pub user_data: &'a dyn Fn(&str) -> String,
}

impl Default for Style<'_> {
    fn default() -> Self {
        Style { name: &|_| None, index: &|_, _| None, user_data: &str::to_owned }
    }
}

impl Table {
    /// The table that a Region's key belongs to.
    #[must_use]
    pub fn of(key: &[u8]) -> Option<Table> {
        let (keyspace, key) = decode(key);
        split_table(&key).map(|(id, _)| Table { keyspace, id })
    }

    /// The first key of the table, in the form of Region keys.
    #[must_use]
    pub fn start_key(self) -> Vec<u8> {
        self.key_with(b"")
    }

    /// The key at which its rows begin, after its indexes.
    #[must_use]
    pub fn rows_key(self) -> Vec<u8> {
        self.key_with(b"_r")
    }

    /// The key at which one of its indexes begins.
    #[must_use]
    pub fn index_key(self, index: i64) -> Vec<u8> {
        self.key_with(&[&b"_i"[..], &(index.cast_unsigned() ^ SIGN).to_be_bytes()[..]].concat())
    }

    fn key_with(self, suffix: &[u8]) -> Vec<u8> {
        let mut key = Vec::new();
        if let Some(keyspace) = self.keyspace {
            key.push(b'x');
            key.extend(&keyspace.to_be_bytes()[1..]);
        }
        key.push(b't');
        key.extend((self.id.cast_unsigned() ^ SIGN).to_be_bytes());
        key.extend(suffix);
        encode(&key)
    }

    /// The first key after the table.
    #[must_use]
    pub fn end_key(self) -> Vec<u8> {
        Table { id: self.id.saturating_add(1), ..self }.start_key()
    }
}

impl Style<'_> {
    /// `shop.orders`, or `table 118` if the name is not known.
    #[must_use]
    pub fn table(&self, table: Table) -> String {
        let name = (self.name)(table).unwrap_or_else(|| format!("table {}", table.id));
        in_keyspace(table.keyspace, name)
    }

    /// Such as `shop.orders, row 175000` or `shop.orders, index by_name at ("Ann", 7)`. The empty key is the
    /// start of the key space.
    #[must_use]
    pub fn key(&self, key: &[u8]) -> String {
        let (keyspace, key) = decode(key);
        match (split_table(&key), keyspace) {
            (Some((id, [])), _) => self.table(Table { keyspace, id }),
            (Some((id, rest)), _) => {
                let table = Table { keyspace, id };
                format!("{}, {}", self.table(table), self.in_table(table, rest))
            }
            (None, None) if key.is_empty() => "the start".to_owned(),
            (None, Some(keyspace)) if key.is_empty() => format!("keyspace {keyspace}"),
            (None, _) => in_keyspace(keyspace, self.bytes(&key)),
        }
    }

    /// Like [`Style::key`], but the empty key is the end of the key space.
    #[must_use]
    pub fn end_key(&self, key: &[u8]) -> String {
        if key.is_empty() { "the end".to_owned() } else { self.key(key) }
    }

    /// Such as `shop.orders, row 100 to before row 200`.
    #[must_use]
    pub fn range(&self, start: &[u8], end: &[u8]) -> String {
        let (from, (_, first), (_, after)) = (self.key(start), decode(start), decode(end));
        let rests = [&first, &after].map(|key| split_table(key).map_or(&[][..], |(_, rest)| rest));
        match (Table::of(start), Table::of(end)) {
            _ if start.is_empty() && end.is_empty() => "all keys".to_owned(),
            _ if start.is_empty() => format!("everything before {}", self.key(end)),
            (Some(table), _) if start == table.start_key() && end == table.end_key() => from,
            (Some(table), _) if end == table.end_key() => format!("{from} to the table's end"),
            (Some(table), Some(same)) if table == same => {
                let [since, until] = rests.map(|rest| self.in_table(table, rest));
                match rests {
                    [_, b"_r"] => format!("{from} to the end of the indexes"),
                    // Indexes are stored before rows. The rows come first here, so that their load is not
                    // taken for an index's.
                    [[b'_', b'i', ..], [b'_', b'r', ..]] => {
                        format!("{}, the rows before {until}, and everything from {since}", self.table(table))
                    }
                    [[], _] => format!("{from}, everything before {until}"),
                    _ => format!("{from} to before {until}"),
                }
            }
            (_, Some(table)) if rests[1].is_empty() => {
                format!("{from} to the start of {}", self.table(table))
            }
            _ if end.is_empty() => format!("{from} to the end"),
            _ => format!("{from} to before {}", self.key(end)),
        }
    }

    fn in_table(&self, table: Table, rest: &[u8]) -> String {
        match rest {
            b"_r" => "first row".to_owned(),
            [b'_', b'r', handle @ ..] => match split_integer(handle) {
                Some((row, [])) => format!("row {}", (self.user_data)(&row.to_string())),
                _ => format!("row {}", self.values(handle)),
            },
            [b'_', b'i', index @ ..] => match split_integer(index) {
                Some((id, values)) => {
                    let id = id & INDEX_ID_BITS;
                    let name = (self.index)(table, id).unwrap_or_else(|| id.to_string());
                    if values.is_empty() {
                        format!("index {name}")
                    } else {
                        format!("index {name} at {}", self.values(values))
                    }
                }
                None => "first index".to_owned(),
            },
            other => self.bytes(other),
        }
    }

    /// The columns of an index entry or of a clustered primary key.
    fn values(&self, encoded: &[u8]) -> String {
        (self.user_data)(&values::text(encoded))
    }

    fn bytes(&self, bytes: &[u8]) -> String {
        (self.user_data)(&quoted_or_hex(bytes, false))
    }
}

/// Readable text in quotes, and other bytes in hex. `is_cut` says that the value goes on.
fn quoted_or_hex(bytes: &[u8], is_cut: bool) -> String {
    let shown = &bytes[..bytes.len().min(SHOWN_MAX)];
    let is_cut = is_cut || shown.len() < bytes.len();
    let text = match str::from_utf8(shown) {
        // The cut can be inside a character.
        Err(error) if is_cut && error.error_len().is_none() => {
            str::from_utf8(&shown[..error.valid_up_to()]).ok()
        }
        text => text.ok(),
    };
    let is_readable = |text: &&str| crate::invisible(text.trim_matches(' ')).is_none();
    let text = match text.filter(is_readable) {
        Some(text) => format!("{text:?}"),
        None => hex(shown),
    };
    if is_cut { text + "…" } else { text }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().concat()
}

/// The beginning of a key, with at most `groups` times nine bytes. An encoded key stays one, so that it still
/// decodes.
#[must_use]
pub fn shortened(key: &[u8], groups: usize) -> Vec<u8> {
    let length = groups * (GROUP + 1);
    match without_groups(key).filter(|_| key.len() > length) {
        Some(decoded) => encode(&decoded[..decoded.len().min(groups * GROUP - 1)]),
        None => key[..key.len().min(length)].to_vec(),
    }
}

/// True if the key is that of a row, and not of an index.
#[must_use]
pub fn is_row(key: &[u8]) -> bool {
    matches!(split_table(&decode(key).1), Some((_, [b'_', b'r', ..])))
}

/// The ID of the index that the key belongs to.
#[must_use]
pub fn index_of(key: &[u8]) -> Option<i64> {
    let (_, key) = decode(key);
    let (_, rest) = split_table(&key)?;
    split_integer(rest.strip_prefix(b"_i")?).map(|(id, _)| id & INDEX_ID_BITS)
}

fn in_keyspace(keyspace: Option<u32>, text: String) -> String {
    keyspace.map(|keyspace| format!("keyspace {keyspace}, {text}")).unwrap_or(text)
}

/// Returns the keyspace, and the key that the client wrote in it. Keys of the raw API are not encoded, so
/// they stay as they are.
fn decode(stored: &[u8]) -> (Option<u32>, Vec<u8>) {
    let Some(key) = without_groups(stored) else { return (None, stored.to_vec()) };
    match key[..] {
        // Without keyspaces, a word can begin with the same letter. Its second letter would make a very high
        // ID.
        [b'x' | b'r', high @ ..b' ', middle, low, ref rest @ ..] => {
            (Some(u32::from_be_bytes([0, high, middle, low])), rest.to_vec())
        }
        _ => (None, key),
    }
}

/// Ignores what follows the last group, such as a timestamp.
fn without_groups(stored: &[u8]) -> Option<Vec<u8>> {
    split_groups(stored).and_then(|(key, rest)| rest.map(|_| key))
}

/// The bytes of the groups, and what follows them. That is `None` if the last group is missing or incomplete.
fn split_groups(mut stored: &[u8]) -> Option<(Vec<u8>, Option<&[u8]>)> {
    let mut bytes = Vec::with_capacity(stored.len());
    while let Some((group, rest)) = stored.split_at_checked(GROUP + 1) {
        let length = GROUP.checked_sub(usize::from(u8::MAX - group[GROUP]))?;
        bytes.extend(&group[..length]);
        if length < GROUP {
            return group[length..GROUP].iter().all(|byte| *byte == 0).then_some((bytes, Some(rest)));
        }
        stored = rest;
    }
    bytes.extend(stored.iter().take_while(|byte| **byte != 0));
    Some((bytes, None))
}

fn encode(key: &[u8]) -> Vec<u8> {
    let (groups, last) = key.as_chunks::<GROUP>();
    let mut stored: Vec<u8> =
        groups.iter().flat_map(|group| group.iter().copied().chain([u8::MAX])).collect();
    let padding = GROUP - last.len();
    stored.extend(last.iter().copied().chain(std::iter::repeat_n(0, padding)));
    stored.push(u8::MAX - padding as u8);
    stored
}

fn split_table(key: &[u8]) -> Option<(i64, &[u8])> {
    split_integer(key.strip_prefix(b"t")?).filter(|(id, _)| *id >= 0)
}

fn split_integer(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let (integer, rest) = bytes.split_first_chunk()?;
    Some(((u64::from_be_bytes(*integer) ^ SIGN).cast_signed(), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDERS: Table = Table { keyspace: None, id: 118 };

    fn key(prefix: &[u8], rest: &[u8], integer: i64) -> Vec<u8> {
        let integer = (integer.cast_unsigned() ^ SIGN).to_be_bytes();
        encode(&[prefix, b"t\x80\0\0\0\0\0\0\x76", rest, &integer].concat())
    }

    #[test]
    fn keys_of_tidb_are_decoded() {
        assert_eq!(ORDERS.start_key(), b"t\x80\0\0\0\0\0\0\xff\x76\0\0\0\0\0\0\0\xf8");
        let text = |key: &[u8]| Style::default().key(key);
        assert_eq!(text(&ORDERS.start_key()), "table 118");
        assert_eq!(text(&key(b"", b"_r", 175_000_000)), "table 118, row 175000000");
        assert_eq!(text(&key(b"", b"_r", -5)), "table 118, row -5");
        assert_eq!(text(&key(b"", b"_i", 1)), "table 118, index 1");
        assert_eq!(ORDERS.index_key(1), key(b"", b"_i", 1));
        assert_eq!([index_of(&ORDERS.index_key(1)), index_of(&ORDERS.rows_key())], [Some(1), None]);
        assert_eq!(text(&key(b"x\0\0\x07", b"_r", 9)), "keyspace 7, table 118, row 9");
        assert_eq!(text(&encode(b"r\0\x01\0")), "keyspace 256");
        let of_keyspace = Table { keyspace: Some(7), id: 118 };
        assert_eq!(Table::of(&of_keyspace.start_key()), Some(of_keyspace));
    }

    #[test]
    fn other_keys_are_text_or_hex() {
        let text = |key: &[u8]| Style::default().key(key);
        assert_eq!([text(b"tenant-0001"), text(&encode(b"row one"))], ["\"tenant-0001\"", "\"row one\""]);
        assert_eq!([text(b"\x1b[2J"), text(b"")], ["1B5B324A", "the start"]);
        assert!(text(&[b'a'; 500]).ends_with("a\"…"));
        let whole = key(b"x\0\0\x07", b"_i", 1);
        assert!((0..whole.len()).all(|length| !text(&whole[..length]).is_empty()));
    }

    #[test]
    fn a_shortened_key_stays_in_its_table() {
        let short = shortened(&key(b"", &[b'a'; 500], 1), 10);
        assert_eq!((short.len(), Table::of(&short)), (90, Some(ORDERS)));
    }

    #[test]
    fn a_range_names_its_table_once() {
        let style =
            Style { name: &|table| (table == ORDERS).then(|| "shop.orders".into()), ..Style::default() };
        let (first, second) = (key(b"", b"_r", 1), key(b"", b"_r", 2));
        assert_eq!(style.range(&ORDERS.start_key(), &ORDERS.end_key()), "shop.orders");
        assert_eq!(style.range(&first, &second), "shop.orders, row 1 to before row 2");
        let later = Table { id: 120, ..ORDERS }.start_key();
        assert_eq!(style.range(&ORDERS.start_key(), &later), "shop.orders to the start of table 120");
        let style = Style { index: &|_, id| (id == 2).then(|| "by_date".into()), ..style };
        let mixed = "shop.orders, the rows before row 2, and everything from index by_date";
        assert_eq!(style.range(&key(b"", b"_i", 2), &second), mixed);
        assert_eq!(style.key(&key(b"", b"_i", 0x7fff << 48 | 2)), "shop.orders, index by_date");
        assert_eq!(style.key(&key(b"", b"_r\x01ann\0\0\0\0\0\xfa\x03", 7)), "shop.orders, row (\"ann\", 7)");
        assert_eq!(style.range(&first, &ORDERS.end_key()), "shop.orders, row 1 to the table's end");
        assert_eq!(style.range(&ORDERS.end_key(), b""), "table 119 to the end");
        assert_eq!(style.range(b"", b""), "all keys");
    }

    #[test]
    fn redaction_hides_rows_but_not_tables() {
        let style = Style { user_data: &|_| "?".into(), ..Style::default() };
        assert_eq!(style.key(&key(b"", b"_r", 7)), "table 118, row ?");
        assert_eq!(style.key(&key(b"", b"_i\x80\0\0\0\0\0\0\x02\x03", 7)), "table 118, index 2 at ?");
        assert_eq!(style.key(b"secret"), "?");
    }
}
