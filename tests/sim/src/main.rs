fn main() -> anyhow::Result<std::process::ExitCode> {
    cfg_select! {
        all(target_os = "linux", target_arch = "x86_64", target_env = "gnu") => sim::main(),
        _ => anyhow::bail!("the simulation needs Linux with glibc on x86-64"),
    }
}
