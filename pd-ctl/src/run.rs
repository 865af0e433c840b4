//! Runs commands: from the typed words to the printed response and the exit code.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{ErrorKind, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use pd_client::Credentials;
use tls::{Tls, TlsFile};
use tokio::runtime::Runtime;

use crate::catalog::ROOT;
use crate::client::{self, Http};
use crate::command::{Args, Work};
use crate::command_output::{CommandOutput, Form};
use crate::failure::{FAILED, Failure, Shows};
use crate::parser::{self, DEFAULT_PD, Typed};
use crate::session::Session;
use crate::units::{plain, plain_lines};
use crate::{help, jq, shell, standard_input};

/// Runs one command, the commands on standard input, or the shell. Returns the exit code.
pub fn program(words: &[String]) -> u8 {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("cannot start: {error}");
            return FAILED;
        }
    };
    let typed = match parser::parse(&ROOT, words) {
        Ok(typed) => typed,
        Err((path, failure)) => return report(&path, &failure),
    };
    // tikv/pd's tool reads standard input in every case. A complete command does not do that here, because it
    // would consume the input of a `while read` loop, or wait for a pipe that stays open.
    let is_complete = ROOT.at(&typed.path).runs()
        || typed.help
        || typed.args.is_set("version")
        || typed.args.is_set("interact");
    let lines = if is_complete { Ok(Vec::new()) } else { standard_input::lines() };
    match lines {
        Ok(lines) if lines.is_empty() => start(&runtime, typed),
        Ok(lines) => run_lines(&runtime, words, &lines),
        Err(error) => report(
            &[],
            &Failure::typed(format!("cannot read standard input: {error}\n"))
                .advise("pass the command as arguments, or as UTF-8 text on standard input"),
        ),
    }
}

/// Runs each line as if it followed the words of the command line. The first failure stops the run, because
/// later lines may depend on that command.
fn run_lines(runtime: &Runtime, words: &[String], lines: &[Vec<String>]) -> u8 {
    for line in lines {
        let code = match parser::parse(&ROOT, &[words, line.as_slice()].concat()) {
            Ok(typed) if typed.path == ["exit"] => break,
            Ok(typed) => start(runtime, typed),
            Err((path, failure)) => report(&path, &failure),
        };
        if code != 0 {
            return code;
        }
    }
    0
}

fn start(runtime: &Runtime, typed: Typed) -> u8 {
    if typed.args.is_set("version") {
        return show(&[], &format!("Release Version: {}\n", env!("CARGO_PKG_VERSION")), 0);
    }
    if typed.args.is_set("interact") {
        return shell::run(runtime, &typed.args);
    }
    runtime.block_on(execute(typed))
}

/// Runs a command. Returns the exit code.
pub async fn execute(typed: Typed) -> u8 {
    let command = ROOT.at(&typed.path);
    if typed.help {
        return show(&typed.path, &help::of(&ROOT, &typed.path), 0);
    }
    let form = match form(&typed, std::env::var("PD_OUTPUT").ok().as_deref()) {
        Ok(form) => form,
        Err(failure) => return report(&typed.path, &failure),
    };
    if let Some(instead) = command.deprecated {
        let said = format!("Command {:?} is deprecated, {instead}", command.name);
        // tikv/pd's tool prints this before the response. With `-o`, standard output contains only the
        // response.
        if form == Form::Usual {
            // If this cannot be written, neither can the response, and that error is reported.
            let _ = print(&(said + "\n"));
        } else {
            eprintln!("hint: {said}");
        }
    }
    let (path, first) = (typed.path.clone(), typed.args.word(0).map(str::to_owned));
    match respond(typed, form).await {
        Ok(response) => {
            let code = response.code;
            show(&path, &response.shown(form), code)
        }
        Err(failure) => report(&path, &parser::suggest_subcommand(&ROOT, &path, first.as_deref(), failure)),
    }
}

/// The form that `-o` selects, or else `preferred`, which is the value of `PD_OUTPUT`.
pub fn form(typed: &Typed, preferred: Option<&str>) -> Result<Form, Failure> {
    // A preference must not wrap the help or a script in JSON, nor the result of a filter.
    let is_fixed = typed.args.jq().is_some()
        || !ROOT.at(&typed.path).runs()
        || matches!(typed.path[..], ["help" | "completion", ..]);
    let (source, name) = match (typed.args.flag("output"), preferred) {
        (Some(name), _) => ("-o", name),
        (None, Some(name)) if !name.is_empty() && !is_fixed => ("PD_OUTPUT", name),
        (None, _) => return Ok(Form::Usual),
    };
    match Form::named(name) {
        // A filter needs the JSON, which a table replaces.
        Some(Form::Table) if typed.args.jq().is_some() => Ok(Form::Usual),
        Some(form) => Ok(form),
        None => Err(Failure::typed(format!("unknown output format {name:?}\n"))
            .advise(format!("{source} accepts json or table"))),
    }
}

/// Runs a line as the shell would, but returns the response or the error with the exit code, instead of
/// printing it. The simulation's operator uses this.
pub async fn output(line: &str) -> (String, u8) {
    let run = async {
        let words = shell::words::split(line).map_err(Failure::typed)?;
        let typed = parser::parse(&ROOT, &words).map_err(|(_, failure)| failure)?;
        let form = form(&typed, None)?;
        let response = respond(typed, form).await?;
        let code = response.code;
        Ok((response.shown(form), code))
    };
    run.await.unwrap_or_else(|failure: Failure| {
        (format!("{}hint: {}\n", failure.words, failure.advice_for(ROOT.name)), failure.code)
    })
}

pub async fn respond(typed: Typed, form: Form) -> Result<CommandOutput, Failure> {
    let Some(filter) = typed.args.jq().map(str::to_owned) else { return work(typed, form).await };
    // A mistake in the filter must not show only after a change has been made.
    jq::check(&filter)?;
    work(typed, form).await?.filtered(&filter)
}

async fn work(Typed { path, args, .. }: Typed, form: Form) -> Result<CommandOutput, Failure> {
    let (done, session) = match ROOT.at(&path).work {
        Work::Group => return Ok(CommandOutput::words(help::of(&ROOT, &path))),
        Work::Local(work) => return work(&args),
        Work::Ask(work) => {
            let (request, session) = (work(&args)?, session(&args, form)?);
            (request.send(&session).await, session)
        }
        Work::Flow(work) => {
            let session = session(&args, form)?;
            (work(session.clone(), args).await, session)
        }
    };
    if let Some(shadow) = session.http.shadow() {
        // If standard error is closed, the note cannot be shown anywhere.
        let _ = writeln!(std::io::stderr(), "note: this is {}", plain(shadow));
    }
    Ok(done?.with_table_names(&session).await)
}

pub fn session(args: &Args, form: Form) -> Result<Session, Failure> {
    let from_environment = std::env::var("PD_ADDR").ok();
    let list = args.flag("pd").or(from_environment.as_deref()).unwrap_or(DEFAULT_PD);
    let endpoints = client::endpoints(list)?;
    let tls = tls(args, &endpoints)?;
    let http = Http::new(endpoints).over(tls)?.with_credentials(credentials(args)?);
    Ok(Session { http: Arc::new(http), form })
}

/// The user or the token of the flags or the environment. Others on this machine can read flags, but not the
/// environment.
pub fn credentials(args: &Args) -> Result<Credentials, Failure> {
    let given = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let (flag, user, token) = (args.flag("user").map(str::to_owned), given("PD_USER"), given("PD_TOKEN"));
    let (name, user) = match (flag, user, token) {
        (Some(user), ..) => ("--user", user),
        (None, Some(_), Some(_)) => {
            return Err(Failure::typed("PD_USER and PD_TOKEN are both set\n").advise("unset one of them"));
        }
        (None, Some(user), None) => ("PD_USER", user),
        (None, None, Some(token)) => {
            let wrong = || Failure::typed("PD_TOKEN contains characters that are not valid in a token\n");
            return Credentials::token(token.trim()).ok_or_else(wrong);
        }
        (None, None, None) => return Ok(Credentials::default()),
    };
    match user.split_once(':') {
        Some((user, password)) => Ok(Credentials::user(user, password)),
        None if std::io::stdin().is_terminal() => Ok(Credentials::user(&user, &ask_password(&user)?)),
        None => {
            let text = format!("{name}: the password is missing, and there is no terminal to ask for it\n");
            Err(Failure::typed(text).advise("set PD_USER=NAME:PASSWORD"))
        }
    }
}

/// Asks for the password of a user without showing it. The shell asks once for all its lines.
fn ask_password(user: &str) -> Result<String, Failure> {
    static TYPED: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    let mut typed = TYPED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(password) = typed.get(user) {
        return Ok(password.clone());
    }
    let password = rpassword::prompt_password("Password: ")
        .map_err(|error| Failure::typed(format!("cannot read the password: {error}\n")))?;
    typed.insert(user.to_owned(), password.clone());
    Ok(password)
}

/// Reads the certificates that the flags name. Without any, there is no TLS.
///
/// tikv/pd's environment variables count only for `https://` addresses, because other programs use the same
/// names.
fn tls(args: &Args, endpoints: &[String]) -> Result<Tls, Failure> {
    let is_https = endpoints.iter().any(|endpoint| endpoint.starts_with("https://"));
    let path = |flag: &str, variable: &str| {
        let from_environment = std::env::var_os(variable).filter(|_| is_https).map(PathBuf::from);
        args.flag(flag).map(PathBuf::from).or(from_environment).unwrap_or_default()
    };
    let (ca, cert, key) = (path("cacert", "CA_PATH"), path("cert", "CERT_PATH"), path("key", "KEY_PATH"));
    Tls::client(tls::Settings { ca, cert, key, ..tls::Settings::default() }).map_err(|error| {
        let flag = match error.file() {
            TlsFile::Ca => "--cacert",
            TlsFile::Cert => "--cert",
            TlsFile::Key => "--key",
        };
        Failure::typed(format!("{flag}: {error}\n")).advise(
            "--cacert, --cert and --key expect PEM files. --cacert alone is enough unless the server \
                requires a client certificate",
        )
    })
}

/// Prints an error. The message goes where tikv/pd's tool prints it, and the advice goes to standard error.
pub fn report(path: &[&'static str], failure: &Failure) -> u8 {
    let before = match failure.shows {
        Shows::Words => String::new(),
        Shows::Usage => format!("{}\n", help::usage(&ROOT, path)),
        Shows::Help => help::of(&ROOT, path),
    };
    let on_stderr = failure.on_stderr || failure.shows == Shows::Help;
    let mut message = String::new();
    if on_stderr {
        let _ = print(&before);
        message.push_str(&failure.words);
    } else {
        let _ = print(&format!("{before}{}", failure.words));
    }
    let command = if path.is_empty() { ROOT.name.to_owned() } else { path.join(" ") };
    message.push_str(&format!("hint: {}\n", failure.advice_for(&command)));
    // If standard error is closed, the error cannot be reported anywhere.
    let mut stderr = std::io::stderr();
    let _ = stderr.write_all(for_output(&message, stderr.is_terminal()).as_bytes());
    failure.code
}

/// Prints the response of a command. Returns `code` if the response could be written.
fn show(path: &[&'static str], text: &str, code: u8) -> u8 {
    print(text).map_or_else(|failure| report(path, &failure), |_| code)
}

/// The text for an output. Names and errors come from elsewhere, so they must not control a terminal. Files
/// and other programs get the text as it is.
fn for_output(text: &str, is_terminal: bool) -> Cow<'_, str> {
    if is_terminal { Cow::Owned(plain_lines(text)) } else { Cow::Borrowed(text) }
}

/// Prints to standard output. Returns whether somebody still reads it. It is not an error if the reader has
/// closed the pipe, as `head` does. A full disk is an error.
pub fn print(text: &str) -> Result<bool, Failure> {
    let mut stdout = std::io::stdout().lock();
    let text = for_output(text, stdout.is_terminal());
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure {
            on_stderr: true,
            ..Failure::local(format!("cannot write the whole output: {error}\n"))
                .advise("free some space for the output. If the command was a change, it has taken effect")
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::{Form, ROOT, form, output, parser};

    #[test]
    fn the_environment_chooses_the_form_unless_the_command_line_does() {
        let chosen = |line: &str, preferred| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            form(&parser::parse(&ROOT, &words).unwrap(), preferred)
        };
        for (line, preferred, expected) in [
            ("store", None, Form::Usual),
            ("store", Some(""), Form::Usual),
            ("store", Some("table"), Form::Table),
            ("store -o json", Some("table"), Form::Json),
            ("store -o table", Some("xml"), Form::Table),
            ("store --jq .count", Some("json"), Form::Usual),
            ("completion bash", Some("json"), Form::Usual),
            ("config", Some("json"), Form::Usual),
        ] {
            assert_eq!(chosen(line, preferred), Ok(expected), "{line} {preferred:?}");
        }
        assert!(chosen("store", Some("xml")).unwrap_err().advice.unwrap().starts_with("PD_OUTPUT accepts"));
    }

    #[tokio::test]
    async fn an_invalid_filter_prevents_the_command() {
        let (text, code) = output("-u ftp://nowhere keyspace create a --jq '.['").await;
        assert!(code == 1 && text.contains("is not a valid jq filter"), "{text}");
    }
}
