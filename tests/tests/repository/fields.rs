//! Checks that the server uses every field of the calls that it serves, unless `docs/fields.md` explains why it need not.
//!
//! There is no list of used fields that could be wrong. The test derives them from the server's source, without its tests,
//! comments and strings.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// Endings of files that do not act on fields: tests, and code that only prints messages.
const SKIPPED_FILES: [&str; 3] = ["tests.rs", "fuzz.rs", "/text.rs"];
/// Values that leave a field empty on the wire.
const EMPTY_VALUES: [&str; 6] = ["None", "0,", "0}", "false", "Vec::new", "String::new"];

/// Whether the server uses a field, by the field's full name.
type Usage = BTreeMap<String, bool>;

#[test]
fn every_request_field_is_read_or_listed() -> Result<()> {
    let (files, listed) = (server_source()?, listed_fields("Request fields")?);
    let functions: Vec<Function<'_>> = files.iter().flat_map(SourceFile::functions).collect();
    let mut walk = RequestWalk {
        functions: &functions,
        listed: &listed,
        handlers: BTreeMap::new(),
        usage: Usage::new(),
    };
    for method in served_methods()? {
        walk.visit(&method.input(), BTreeSet::new());
    }
    compare(&walk.usage, &listed)
}

#[test]
fn every_response_field_is_set_or_listed() -> Result<()> {
    let (mut files, listed) = (server_source()?, listed_fields("Response fields")?);
    // The HTTP API and the records of members fill some of the same messages for their own purposes.
    files.retain(|file| {
        !file.path.contains("pd-server/src/http/") && !file.path.ends_with("member_records.rs")
    });
    let stored = table("Messages that PD returns as it stores them")?;
    let stored: BTreeSet<String> = stored.into_iter().flat_map(|(messages, _)| messages).collect();
    let mut pending: Vec<MessageDescriptor> =
        served_methods()?.iter().map(MethodDescriptor::output).collect();
    let (mut seen, mut usage) = (BTreeSet::new(), Usage::new());
    while let Some(message) = pending.pop() {
        if !seen.insert(message.full_name().to_owned()) || stored.contains(message.full_name()) {
            continue;
        }
        for field in message.fields() {
            usage.insert(field.full_name().to_owned(), files.iter().any(|file| file.sets(&field)));
            pending.extend(nested(&field).filter(|_| !listed.contains(field.full_name())));
        }
    }
    ensure!(stored.is_subset(&seen), "no response contains {:?}", stored.difference(&seen));
    compare(&usage, &listed)
}

#[test]
fn a_mention_of_a_field_is_not_a_use() -> Result<()> {
    let pool = DescriptorPool::decode(proto::DESCRIPTORS)?;
    let message = pool.get_message_by_name("pdpb.TransferLeader").context("no TransferLeader")?;
    let peers = message.get_field_by_name("peers").context("no peers")?;
    let file = |text: &str| SourceFile::new(String::new(), text, &BTreeMap::new());
    let reads = |text: &str| file(text).functions().iter().any(|f| f.names(&message) && f.reads(&peers));

    assert!(reads("fn a(m: pdpb::TransferLeader) { send(m.peers) }"));
    assert!(!reads("fn a(m: pdpb::TransferLeader) { log(\"m.peers\") } // m.peers"));
    assert!(!reads("fn a(m: pdpb::TransferLeader) {} fn b(r: Region) { send(r.peers) }"));
    assert!(file("pdpb::TransferLeader { peer, peers: all() }").sets(&peers));
    assert!(!file("pdpb::TransferLeader { peer, peers: Vec::new() }; Region { peers }").sets(&peers));
    Ok(())
}

fn compare(usage: &Usage, listed: &BTreeSet<String>) -> Result<()> {
    let unlisted = usage.iter().filter(|(field, is_used)| !**is_used && !listed.contains(*field));
    let unlisted: Vec<&String> = unlisted.map(|(field, _)| field).collect();
    let stale: Vec<&String> = listed.iter().filter(|field| usage.get(*field) != Some(&false)).collect();
    ensure!(
        unlisted.is_empty() && stale.is_empty(),
        "Use these fields, or explain in docs/fields.md why that is unnecessary: {unlisted:?}\n\
         Remove these from docs/fields.md, because they are used or no served call has them: {stale:?}"
    );
    Ok(())
}

/// Follows the fields of requests into nested messages.
struct RequestWalk<'a> {
    functions: &'a [Function<'a>],
    listed: &'a BTreeSet<String>,
    /// For each message, the positions of the functions that name its type or read a field of that type.
    handlers: BTreeMap<String, BTreeSet<usize>>,
    usage: Usage,
}

impl RequestWalk<'_> {
    /// Visits a message. `handlers` are the functions that read the field which contains it.
    fn visit(&mut self, message: &MessageDescriptor, mut handlers: BTreeSet<usize>) {
        let functions = self.functions;
        handlers.extend((0..functions.len()).filter(|at| functions[*at].names(message)));
        if let Some(known) = self.handlers.get(message.full_name()) {
            if handlers.is_subset(known) {
                return;
            }
            handlers.extend(known);
        }
        self.handlers.insert(message.full_name().to_owned(), handlers.clone());
        for field in message.fields() {
            let readers: BTreeSet<usize> =
                handlers.iter().copied().filter(|at| functions[*at].reads(&field)).collect();
            *self.usage.entry(field.full_name().to_owned()).or_default() |= !readers.is_empty();
            if let Some(inner) = nested(&field).filter(|_| !self.listed.contains(field.full_name())) {
                self.visit(&inner, readers);
            }
        }
    }
}

/// The message that a field holds. For a map, this is the type of its values.
fn nested(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    let Kind::Message(message) = field.kind() else { return None };
    if message.is_map_entry() { nested(&message.map_entry_value_field()) } else { Some(message) }
}

fn served_methods() -> Result<Vec<MethodDescriptor>> {
    let served = fs::read_to_string(format!("{ROOT}/pd-server/src/grpc/served.rs"))?;
    let mut methods = Vec::new();
    for service in DescriptorPool::decode(proto::DESCRIPTORS)?.services() {
        let is_served = |name: &str| served.contains(&format!("\"/{}/{name}\"", service.full_name()));
        methods.extend(service.methods().filter(|method| is_served(method.name())));
    }
    ensure!(methods.len() > 100, "only {} served calls were found", methods.len());
    Ok(methods)
}

/// The full names of the fields in the table below a heading.
fn listed_fields(heading: &str) -> Result<BTreeSet<String>> {
    let mut listed = BTreeSet::new();
    for (messages, fields) in table(heading)? {
        for message in messages {
            listed.extend(fields.iter().map(|field| format!("{message}.{field}")));
        }
    }
    Ok(listed)
}

/// The code spans in the first two cells of each row below a heading. Fails if a row lacks its explanation.
fn table(heading: &str) -> Result<Vec<(Vec<String>, Vec<String>)>> {
    let page = fs::read_to_string(format!("{ROOT}/docs/fields.md"))?;
    let section = page.split("\n## ").find(|section| section.starts_with(heading));
    let section = section.with_context(|| format!("docs/fields.md has no heading {heading:?}"))?;
    let spans = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
    let mut rows = Vec::new();
    for row in section.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        ensure!(cells.len() > 1 && !cells.contains(&""), "docs/fields.md has an incomplete row: {row}");
        rows.push((spans(cells[0]), spans(cells[1])));
    }
    Ok(rows)
}

fn server_source() -> Result<Vec<SourceFile>> {
    let (mut texts, mut directories) = (Vec::new(), vec![Path::new(ROOT).join("pd-server/src")]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let name = path.to_string_lossy().into_owned();
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs")
                && !SKIPPED_FILES.iter().any(|ending| name.ends_with(ending))
            {
                texts.push((name, fs::read_to_string(path)?));
            }
        }
    }
    let aliases: BTreeMap<&str, &str> = texts
        .iter()
        .flat_map(|(_, text)| text.lines())
        .filter_map(|line| line.strip_prefix("pub type ")?.strip_suffix(';')?.split_once(" = pdpb::"))
        .collect();
    Ok(texts.iter().map(|(path, text)| SourceFile::new(path.clone(), text, &aliases)).collect())
}

/// The names in one file of the server. All sets hold [`normalized`] names.
struct SourceFile {
    path: String,
    tokens: Vec<String>,
    words: BTreeSet<String>,
    /// The type and the field, for each field that gets a value in a struct literal.
    initialized: BTreeSet<(String, String)>,
    /// Fields that are changed after their struct was built.
    assigned: BTreeSet<String>,
}

impl SourceFile {
    fn new(path: String, text: &str, aliases: &BTreeMap<&str, &str>) -> Self {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text);
        let resolve = |token: String| aliases.get(token.as_str()).map_or(token, |name| (*name).to_owned());
        let tokens: Vec<String> = tokenize(code).into_iter().map(resolve).collect();
        let (mut initialized, mut assigned) = (BTreeSet::new(), BTreeSet::new());
        // For each open bracket, the token before it if it is a brace.
        let mut open: Vec<Option<&str>> = Vec::new();
        for (at, token) in tokens.iter().enumerate() {
            let before = |distance: usize| at.checked_sub(distance).map_or("", |at| tokens[at].as_str());
            let after = || tokens[at + 1..tokens.len().min(at + 6)].concat();
            match (before(1), token.as_str()) {
                (_, "{" | "(" | "[") => open.push((token == "{").then_some(before(1))),
                (_, "}" | ")" | "]") => {
                    open.pop();
                }
                (".", _) if before(3) == "mut" || is_assignment(&after()) => {
                    assigned.insert(normalized(token));
                }
                ("{" | ",", _) if is_initializer(&after()) => {
                    let name = open.last().copied().flatten();
                    initialized.extend(name.map(|name| (normalized(name), normalized(token))));
                }
                _ => {}
            }
        }
        let words = tokens.iter().map(|token| normalized(token)).collect();
        Self { path, tokens, words, initialized, assigned }
    }

    /// Whether this file gives a field a value. The alternatives of a oneof count as one field.
    fn sets(&self, field: &FieldDescriptor) -> bool {
        let message = field.parent_message();
        let name =
            field.containing_oneof().map_or(normalized(field.name()), |oneof| normalized(oneof.name()));
        let initializes = |of: &str| self.initialized.contains(&(normalized(of), name.clone()));
        self.imports(message)
            && self.words.contains(&normalized(message.name()))
            && (initializes(message.name()) || initializes("Self") || self.assigned.contains(&name))
    }

    /// Whether this file names the package of a message. Several packages have messages of the same name.
    fn imports(&self, message: &MessageDescriptor) -> bool {
        self.words.contains(&normalized(message.package_name()))
    }

    /// Splits the file at each `fn`. A file with a macro stays whole, because the macro gets its types from elsewhere.
    fn functions(&self) -> Vec<Function<'_>> {
        let has_macro = self.tokens.iter().any(|token| token == "macro_rules");
        let function = |tokens: &[String]| {
            let types = tokens.iter().filter(|token| token.starts_with(char::is_uppercase));
            let fields = tokens.windows(2).filter(|pair| pair[0] == ".");
            Function {
                file: self,
                types: types.map(|name| normalized(name)).collect(),
                fields: fields.map(|pair| normalized(&pair[1])).collect(),
            }
        };
        self.tokens.split(|token| token == "fn" && !has_macro).map(function).collect()
    }
}

struct Function<'a> {
    file: &'a SourceFile,
    /// The types and enum variants that it names.
    types: BTreeSet<String>,
    /// The names that follow a dot.
    fields: BTreeSet<String>,
}

impl Function<'_> {
    fn names(&self, message: &MessageDescriptor) -> bool {
        let is_ambiguous = || {
            message.parent_pool().all_messages().filter(|other| other.name() == message.name()).count() > 1
        };
        self.types.contains(&normalized(message.name())) && (self.file.imports(message) || !is_ambiguous())
    }

    fn reads(&self, field: &FieldDescriptor) -> bool {
        let names = if field.containing_oneof().is_some() { &self.types } else { &self.fields };
        names.contains(&normalized(field.name()))
    }
}

/// Whether the code after `value.field` changes the field.
fn is_assignment(after: &str) -> bool {
    let starts_with = |starts: &[&str]| starts.iter().any(|start| after.starts_with(start));
    starts_with(&["=", ".push(", ".extend(", ".clone_from("]) && !starts_with(&["==", "=>"])
}

/// Whether the code after a name in braces makes it a field with a value.
fn is_initializer(after: &str) -> bool {
    match after.strip_prefix(':') {
        Some(value) => !value.starts_with(':') && !EMPTY_VALUES.iter().any(|empty| value.starts_with(empty)),
        None => after.starts_with([',', '}']),
    }
}

/// Removes what differs between a name in a `.proto` file and in Rust, such as `grantedTTL` and `granted_ttl`.
fn normalized(name: &str) -> String {
    name.replace('_', "").to_lowercase()
}

/// Splits Rust code into words and punctuation, without comments and strings.
fn tokenize(code: &str) -> Vec<String> {
    let code = code.replace("'\"'", "").replace("r#type", "type");
    let is_word = |c: &char| c.is_alphanumeric() || *c == '_';
    let (mut chars, mut tokens) = (code.chars().peekable(), Vec::new());
    while let Some(first) = chars.next() {
        if first == '/' && chars.peek() == Some(&'/') {
            while chars.next_if(|c| *c != '\n').is_some() {}
        } else if first == '"' {
            while let Some(c) = chars.next().filter(|c| *c != '"') {
                if c == '\\' {
                    chars.next();
                }
            }
        } else if !first.is_whitespace() {
            let mut token = String::from(first);
            if is_word(&first) {
                token.extend(std::iter::from_fn(|| chars.next_if(is_word)));
            }
            tokens.push(token);
        }
    }
    tokens
}
