//! `--jq`: filters an answer in the language of jq. The machine does not need a `jq` program.

use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::native::{bome, run, v};
use jaq_core::{Compiler, Ctx, ValT, Vars, data, unwrap_valr};
use jaq_json::{Error, Val, read};

use crate::failure::Failure;

type JqData = data::JustLut<Val>;

/// Functions of jq that the library lacks, written in jq's language. Unlike jq, `@csv` puts `'` before a text
/// that a spreadsheet would take for a formula, because labels and names come from others.
const DEFINITIONS: &str = r#"
def table_field(quoted): if isstring then quoted elif . == null then "" elif isarray or isobject then
  error("\(type) (\(tojson)) is not valid in a row") else tostring end;
def table_row(quoted; $between): if isarray then map(table_field(quoted)) | join($between) else
  error("\(type) (\(tojson)) is no row: only an array is one") end;
def no_formula: if [startswith("=", "+", "-", "@", "\t", "\r")] | any then "'" + . else . end;
def @csv: table_row("\"" + (no_formula | split("\"") | join("\"\"")) + "\""; ",");
def @tsv: table_row(split("\\") | join("\\\\") | split("\t") | join("\\t") | split("\n") | join("\\n")
  | split("\r") | join("\\r"); "\t");
"#;

/// Filters JSON. The result has one compact value per line, as `jq -c` prints it.
pub fn filter(code: &str, json: &str) -> Result<String, Failure> {
    let input = read::parse_single(json.as_bytes())
        .map_err(|error| Failure::local(format!("the answer is no JSON: {error}\n")))?;
    let own = load::parse(DEFINITIONS, |parser| parser.defs()).unwrap_or_default();
    let defs = jaq_core::defs().chain(jaq_std::defs()).chain(jaq_json::defs()).chain(own);
    // The library's `env` ends the process if a variable is not valid UTF-8.
    let library = jaq_core::funs().chain(jaq_std::funs()).filter(|(name, ..)| *name != "env");
    let funs = library.chain(jaq_json::funs()).chain([run::<JqData>(("env", v(0), |_| bome(environment())))]);
    let arena = Arena::default();
    let wrong = || Failure::typed(format!("--jq: {code:?} is no filter of jq's language\n"));
    let modules = Loader::new(defs).load(&arena, File { code, path: () }).map_err(|_| wrong())?;
    let compiler = Compiler::default().with_funs(funs).with_global_vars(["$ENV"]);
    let program = compiler.compile(modules).map_err(|_| wrong())?;
    let failed = |error: Error| Failure::typed(format!("--jq: {error}\n"));
    let context = Ctx::<JqData>::new(&program.lut, Vars::new([environment().map_err(failed)?]));
    let mut shown = String::new();
    for value in program.id.run((context, input)).map(unwrap_valr) {
        shown.push_str(&value.map_err(failed)?.to_string());
        shown.push('\n');
    }
    Ok(shown)
}

/// The environment variables. Invalid UTF-8 becomes replacement characters.
fn environment() -> Result<Val, Error> {
    let text = |text: std::ffi::OsString| Val::from(text.to_string_lossy().into_owned());
    Val::from_map(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
}

#[cfg(test)]
mod tests {
    use super::filter;

    #[test]
    fn one_compact_value_a_line_in_the_order_of_the_filter() {
        let stores =
            r#"{"stores": [{"store": {"address": "a:1", "id": 1}}, {"store": {"address": "b:1", "id": 2}}]}"#;
        let shown = filter(".stores[].store|{id,address}", stores).unwrap();
        assert_eq!(shown, "{\"id\":1,\"address\":\"a:1\"}\n{\"id\":2,\"address\":\"b:1\"}\n");
    }

    #[test]
    fn big_numbers_stay_whole() {
        assert_eq!(filter(".a", r#"{"a": 18446744073709551615}"#).unwrap(), "18446744073709551615\n");
    }

    /// `jq -c` prints the same for each case.
    #[test]
    fn formats_and_the_environment_are_those_of_jq() {
        let folder = env!("CARGO_MANIFEST_DIR");
        let input = r#"{"row": [1, "a \"b\", c", null, true, 2.5], "odd": ["a\tb\nc\\d\re", 1], "text": "é <&'\" +/?"}"#;
        for (code, shown) in [
            (".row | @csv", r#""1,\"a \"\"b\"\", c\",,true,2.5""#),
            (".odd | @tsv", r#""a\\tb\\nc\\\\d\\re\t1""#),
            ("@csv \"row: \\(.odd[1:])\"", r#""row: 1""#),
            (".row | @json", r#""[1,\"a \\\"b\\\", c\",null,true,2.5]""#),
            (".row | @text", r#""[1,\"a \\\"b\\\", c\",null,true,2.5]""#),
            (".row | @sh", r#""1 'a \"b\", c' null true 2.5""#),
            (".text | @sh", r#""'é <&'\\''\" +/?'""#),
            (".text | @base64", r#""w6kgPCYnIiArLz8=""#),
            (".text | @base64 | @base64d", r#""é <&'\" +/?""#),
            (".text | @html", r#""é &lt;&amp;&apos;&quot; +/?""#),
            ("$ENV.CARGO_MANIFEST_DIR, env.CARGO_MANIFEST_DIR", &format!("{folder:?}\n{folder:?}")),
            ("$ENV | type", r#""object""#),
        ] {
            assert_eq!(filter(code, input).unwrap(), format!("{shown}\n"), "{code}");
        }
        for (code, words) in [("@csv", "only an array"), ("[{}] | @tsv", "not valid in a row")] {
            let failure = filter(code, "{}").unwrap_err().words;
            assert!(failure.contains(words), "{code}: {failure}");
        }
    }

    #[test]
    fn no_text_in_csv_is_a_formula() {
        let shown = filter("@csv", r#"["=1+1", "@a", "a=1", "", -1]"#).unwrap();
        assert_eq!(shown.trim_end(), r#""\"'=1+1\",\"'@a\",\"a=1\",\"\",-1""#);
    }

    #[test]
    fn a_wrong_filter_is_named() {
        assert!(filter(".[", "{}").unwrap_err().words.contains("\".[\""));
        assert!(filter("nothing_of_the_kind", "{}").unwrap_err().words.contains("nothing_of_the_kind"));
        assert!(filter(".a.b", r#"{"a": 1}"#).unwrap_err().words.contains("--jq"));
    }
}
