//! Gives arbitrary bytes to one parser, which must not panic. The environment variable `PARSER` names it.

#![cfg_attr(feature = "libfuzzer", no_main)]

/// A name, the parser itself, and some valid inputs.
type Parser = (&'static str, fn(&[u8]), &'static [&'static str]);

fn parsers() -> Vec<Parser> {
    [
        dashboard::fuzz::PARSERS,
        pd_ctl::fuzz::PARSERS,
        pd_http::fuzz::PARSERS,
        pd_kv::state::fuzz::PARSERS,
        pd_member::fuzz::PARSERS,
        pd_records::config::fuzz::PARSERS,
        raft_core::fuzz::PARSERS,
    ]
    .concat()
}

/// Returns the parser that `PARSER` names. If there is none, it lists all parsers and exits.
fn wanted() -> fn(&[u8]) {
    let wanted = std::env::var("PARSER").unwrap_or_default();
    if let Some((_, parser, _)) = parsers().into_iter().find(|(name, ..)| *name == wanted) {
        return parser;
    }
    eprintln!("Set PARSER to one of these:");
    parsers().iter().for_each(|(name, ..)| eprintln!("  {name}"));
    std::process::exit(2);
}

#[cfg(feature = "libfuzzer")]
libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    static PARSER: std::sync::LazyLock<fn(&[u8])> = std::sync::LazyLock::new(wanted);
    PARSER(data);
});

/// Without libFuzzer, it parses the files given as arguments, for example saved crashes.
#[cfg(not(feature = "libfuzzer"))]
fn main() -> std::io::Result<()> {
    let parser = wanted();
    for file in std::env::args_os().skip(1) {
        parser(&std::fs::read(file)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::{Index, select};
    use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

    /// Gives each parser random bytes, and valid inputs in which one part is replaced.
    #[test]
    fn no_input_makes_a_parser_panic() {
        for (name, parse, examples) in super::parsers() {
            examples.iter().for_each(|example| parse(example.as_bytes()));
            let config = Config { cases: 1_000, failure_persistence: None, ..Config::default() };
            let mut runner =
                TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
            let case = (select(examples), any::<[Index; 2]>(), prop::collection::vec(any::<u8>(), 0..96));
            let outcome = runner.run(&case, |(example, ends, bytes)| {
                parse(&bytes);
                let mut input = example.as_bytes().to_vec();
                let [from, to] = ends.map(|end| end.index(input.len() + 1));
                input.splice(from.min(to)..from.max(to), bytes.iter().copied().take(bytes.len() % 5));
                parse(&input);
                Ok(())
            });
            assert!(outcome.is_ok(), "{name}: {outcome:?}");
        }
    }
}
