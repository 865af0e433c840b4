//! `--jq`: filters a response in the language of jq. The machine does not need a `jq` program.
//!
//! The library jaq evaluates the filter. Where it differs from jq, `jq/definitions.jq` and [`rewrite`] make
//! up for that.

mod rewrite;

use jaq_core::load::parse::{Def, Term};
use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::native::{bome, run, v};
use jaq_core::{Compiler, Ctx, ValT, Vars, data, unwrap_valr};
use jaq_json::{Error, Num, Val, read};

use crate::failure::Failure;

type JqData = data::JustLut<Val>;

const DEFINITIONS: &str = include_str!("jq/definitions.jq");

/// jq prints whole numbers below this one without an exponent.
const WHOLE_MAX: f64 = 1e17;

/// Filters JSON. The result has one compact value per line, as `jq -c` prints it.
pub fn filter(code: &str, json: &str) -> Result<String, Failure> {
    evaluate(code, Some(json))
}

/// Fails if the filter is invalid.
pub fn check(code: &str) -> Result<(), Failure> {
    evaluate(code, None).map(drop)
}

/// Without JSON, this only compiles the filter.
fn evaluate(code: &str, json: Option<&str>) -> Result<String, Failure> {
    let wrong = || Failure::typed(format!("--jq: {code:?} is not a valid jq filter\n"));
    let mut body = load::parse(code, |parser| parser.term()).ok_or_else(wrong)?;
    rewrite::rewrite(&mut body);
    // The loader accepts a parsed filter only as a definition.
    let main = Def { name: "_main", args: vec!["$ENV"], body };
    let lines = json.unwrap_or_default().matches('\n').count().to_string();
    let own = load::parse(DEFINITIONS, |parser| parser.defs()).unwrap_or_default();
    let mut defs: Vec<Def<&str>> =
        jaq_core::defs().chain(jaq_std::defs()).chain(jaq_json::defs()).chain(own).collect();
    defs.extend([Def { name: "input_line_number", args: Vec::new(), body: Term::Num(lines.as_str()) }, main]);
    // The library's `env` ends the process if a variable is not valid UTF-8.
    let library = jaq_core::funs().chain(jaq_std::funs()).filter(|(name, ..)| *name != "env");
    let funs = library.chain(jaq_json::funs()).chain([
        run::<JqData>(("env", v(0), |_| bome(environment()))),
        run::<JqData>(("_plain", v(0), |call| bome(Ok(plain(&call.1))))),
    ]);
    let arena = Arena::default();
    let call = File { code: "_main(env)", path: () };
    let modules = Loader::new(defs).load(&arena, call).map_err(|_| wrong())?;
    let program = Compiler::default().with_funs(funs).compile(modules).map_err(|_| wrong())?;
    let Some(json) = json else { return Ok(String::new()) };
    let input = read::parse_single(json.as_bytes())
        .map_err(|error| Failure::local(format!("the response is not JSON: {error}\n")))?;
    let failed = |error: Error| Failure::typed(format!("--jq: {error}\n"));
    let context = Ctx::<JqData>::new(&program.lut, Vars::new([]));
    let mut shown = String::new();
    for value in program.id.run((context, input)).map(unwrap_valr) {
        shown.push_str(&plain(&value.map_err(failed)?).to_string());
        shown.push('\n');
    }
    Ok(shown)
}

/// The value with its numbers as jq prints them: whole numbers have no fraction, and NaN and infinity become
/// valid JSON.
fn plain(value: &Val) -> Val {
    match value {
        Val::Arr(items) => items.iter().map(plain).collect(),
        Val::Obj(fields) => Val::obj(fields.iter().map(|(key, field)| (key.clone(), plain(field))).collect()),
        Val::Num(Num::Float(_) | Num::Dec(_)) => match jaq_std::ValT::as_f64(value) {
            Some(number) if number.is_nan() => Val::Null,
            Some(number) if number.is_infinite() => Val::from(f64::MAX.copysign(number)),
            Some(number) if number.fract() == 0.0 && number.abs() < WHOLE_MAX => Val::from(number as isize),
            _ => value.clone(),
        },
        _ => value.clone(),
    }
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
    fn filters_print_what_jq_prints() {
        for case in include_str!("jq/cases.tsv").lines().filter(|line| !line.starts_with('#')) {
            let (code, expected) = case.split_once('\t').unwrap();
            let shown = filter(code, include_str!("jq/input.json")).unwrap_or_else(|failure| failure.words);
            assert_eq!(shown.trim_end().replace('\n', " "), expected, "{code}");
        }
    }

    #[test]
    fn the_additions_of_jq_1_7_work() {
        for (code, shown) in [
            ("pick(.a[1], .c.d)", r#"{"a":[null,2],"c":{"d":null}}"#),
            // PingCAP's manual has this form. jq 1.6 wrongly lets the last comparison decide.
            ("[1, 30, 31] | any(. == (30, 32))", "true"),
            (".a[] |= select(. == 3) | .a", "[3]"),
            ("[.a[0] - 3 | abs, if . > 0 then 0 end]", "[2,-2]"),
        ] {
            assert_eq!(filter(code, r#"{"a": [1, 2, 3], "b": 4}"#).unwrap().trim_end(), shown, "{code}");
        }
    }

    #[test]
    fn big_numbers_stay_whole() {
        assert_eq!(filter(".a", r#"{"a": 18446744073709551615}"#).unwrap(), "18446744073709551615\n");
    }

    /// `jq -c` prints the same for each case.
    #[test]
    fn formats_and_the_environment_are_those_of_jq() {
        let directory = env!("CARGO_MANIFEST_DIR");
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
            ("$ENV.CARGO_MANIFEST_DIR, env.CARGO_MANIFEST_DIR", &format!("{directory:?}\n{directory:?}")),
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
