use std::process::ExitCode;

fn main() -> ExitCode {
    tools::simulator::main()
}
