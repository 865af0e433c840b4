//! Reads JSON from request bodies with the decoder in [`api::json`], and limits the memory that a body can
//! occupy.

pub use api::json::field;
use pd_kv::state::compute_in_place;
use pd_limits::BODY_BYTES_MAX;
use serde::de::DeserializeOwned;

/// Estimated memory for a parsed object, and for any other value, in bytes.
const OBJECT_BYTES: usize = 256;
const VALUE_BYTES: usize = 32;
/// Most memory for a large parsed body, as a multiple of its size. The requests of TiDB have a factor of 2 to
/// 6.
const GROWTH_MAX: usize = 10;

/// Why a body is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Malformed {
    pub text: String,
    /// Number of bytes before the error. `None` if the body is JSON of another type than expected.
    pub offset: Option<usize>,
}

impl From<api::json::Error> for Malformed {
    fn from(error: api::json::Error) -> Self {
        let offset = error.syntax_offset();
        // Tools compare the text of a syntax error with that of Go, which has no line.
        let text = if offset.is_some() { error.problem().to_owned() } else { format!("json: {error}") };
        Self { text, offset }
    }
}

/// Reads a body. A body from a file may start with a byte-order mark.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Malformed> {
    if let [0xef, 0xbb, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = body
        && let Ok(text) = input::decode(body)
    {
        return read(text.as_bytes());
    }
    read(body)
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Malformed> {
    let decode = || api::json::read(body).map_err(Malformed::from);
    if body.len() <= BODY_BYTES_MAX {
        return decode();
    }
    compute_in_place(|| {
        check_growth(body)?;
        decode()
    })
}

/// Rejects a body that would need far more memory when it is parsed. For example, each `{}` in a list becomes
/// a whole rule.
fn check_growth(body: &[u8]) -> Result<(), Malformed> {
    let parsed_bytes = |byte: &u8| match byte {
        b'{' => OBJECT_BYTES,
        b'[' | b',' => VALUE_BYTES,
        _ => 0,
    };
    if body.iter().map(parsed_bytes).sum::<usize>() <= GROWTH_MAX * body.len() {
        return Ok(());
    }
    let text = "the body has too many objects or values for its size; send them in several requests";
    Err(Malformed { text: text.to_owned(), offset: None })
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::parse;

    #[test]
    fn a_large_body_of_empty_objects_is_rejected_before_it_is_parsed() {
        let list = |entry: &str| format!("[{}]", vec![entry; super::BODY_BYTES_MAX / entry.len()].join(","));
        for entry in ["{}", r#""""#] {
            let rejected = parse::<Value>(list(entry).as_bytes()).unwrap_err();
            assert!(rejected.text.contains("too many objects or values"), "{rejected:?}");
        }
        let deletion = r#"{"group_id":"TiDB_DDL_100","group_index":0,"group_override":false,"rules":null}"#;
        for entry in [deletion, r#""schema/d/t""#] {
            assert!(parse::<Value>(list(entry).as_bytes()).is_ok(), "{entry}");
        }
    }

    #[test]
    fn mistakes_have_the_texts_that_tools_know() {
        for (body, text) in [
            ("", "unexpected end of JSON input"),
            ("{\"a\": ", "unexpected end of JSON input"),
            ("not json", "invalid character 'o' in literal null (expecting 'u')"),
            ("xyz", "invalid character 'x' looking for beginning of value"),
            ("{1: 2}", "invalid character '1' looking for beginning of object key string"),
            ("{\"a\" 2}", "invalid character '2' after object key"),
            ("{\"a\": 1 \"b\"}", "invalid character '\"' after object key:value pair"),
            ("[1 2]", "invalid character '2' after array element"),
            ("[1,]", "invalid character ']' looking for beginning of value"),
            ("1 2", "invalid character '2' after top-level value"),
            ("\"\\x\"", "invalid character 'x' in string escape code"),
            ("-a", "invalid character 'a' in numeric literal"),
            ("1.", "unexpected end of JSON input"),
            ("'a'", "invalid character '\\'' looking for beginning of value"),
        ] {
            assert_eq!(parse::<Value>(body.as_bytes()).unwrap_err().text, text, "{body}");
        }
        assert_eq!(parse::<Value>(b"").unwrap_err().offset, Some(0));
    }

    #[test]
    fn bodies_from_a_file_of_an_editor_are_read() {
        let text = "\u{feff}{\"a\": \"ä\"}\r\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        for body in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(parse::<Value>(&body).unwrap()["a"], "ä");
        }
        assert!(parse::<Value>(b"\xff\xfe").is_err());
    }

    #[test]
    fn json_of_another_type_names_what_was_expected() {
        let rejected = parse::<String>(b"{\"a\": 1}").unwrap_err();
        assert_eq!(rejected.text, "json: line 1: expected a string, found an object");
        assert_eq!(rejected.offset, None);
    }
}
