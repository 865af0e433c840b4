use std::process::ExitCode;

fn main() -> ExitCode {
    let words: Result<Vec<String>, _> =
        std::env::args_os().skip(1).map(std::ffi::OsString::into_string).collect();
    let Ok(words) = words else {
        eprintln!(
            "an argument is not UTF-8; keys with other bytes can be written in hexadecimal (--format=hex)"
        );
        return ExitCode::from(pd_ctl::FAILED);
    };
    ExitCode::from(pd_ctl::program(&words))
}
