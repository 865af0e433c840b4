//! Finds the real programs, which this repository neither contains nor builds.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

const LATEST: &str = "latest";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    Tikv,
    Tidb,
    TikvPd,
    Br,
    Lightning,
    Cdc,
    TidbDashboard,
    /// tikv/pd's dashboard for Grafana.
    Board,
    /// tikv/pd's alert rules for Prometheus.
    Alerts,
}

impl Program {
    /// The name of the tiup component, and that of the file in it.
    fn component(self) -> (&'static str, &'static str) {
        match self {
            Program::Tikv => ("tikv", "tikv-server"),
            Program::Tidb => ("tidb", "tidb-server"),
            Program::TikvPd => ("pd", "pd-server"),
            Program::Br => ("br", "br"),
            Program::Lightning => ("tidb-lightning", "tidb-lightning"),
            Program::Cdc => ("cdc", "cdc"),
            Program::TidbDashboard => ("tidb-dashboard", "tidb-dashboard"),
            Program::Board => ("grafana", "pd.json"),
            Program::Alerts => ("prometheus", "prometheus/pd.rules.yml"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Programs {
    /// All programs are in this directory. tikv/pd is called `tikv-pd-server` there, so that it is not
    /// mistaken for ours.
    Directory(PathBuf),
    /// The programs are those of one version in tiup's directory of components.
    Tiup { components: PathBuf, version: String },
}

impl Programs {
    /// `source` is a directory, or a version that tiup has installed, such as `v8.5.3` or `latest`.
    pub fn at(source: &str) -> Result<Programs> {
        if Path::new(source).is_dir() {
            return Ok(Programs::Directory(std::path::absolute(source)?));
        }
        ensure!(
            source == LATEST
                || source.strip_prefix('v').is_some_and(|rest| rest.starts_with(char::is_numeric)),
            "{source:?} is neither a directory nor a version. Name a directory with tikv-server and tidb-server, or run \
             `tiup install tikv:v8.5.3 tidb:v8.5.3` and name v8.5.3"
        );
        let home = std::env::var_os("TIUP_HOME").map(PathBuf::from);
        let home = home.or_else(|| Some(std::env::home_dir()?.join(".tiup"))).context("set TIUP_HOME")?;
        let components = home.join("components");
        let version = if source == LATEST { newest_release(&components)? } else { source.to_owned() };
        Ok(Programs::Tiup { components, version })
    }

    /// Returns the path of a file that does not belong to a release of TiDB, such as `tiup` or `kubectl`.
    pub fn file(&self, name: &str) -> Result<PathBuf> {
        let Programs::Directory(directory) = self else {
            bail!(
                "{name} has a version of its own, so link it and the other programs into a directory, and name that"
            )
        };
        ensure!(directory.join(name).is_file(), "{name} is missing in {}", directory.display());
        Ok(directory.join(name))
    }

    /// Returns the path of a program. If it is missing, the error says how to get it.
    pub fn path(&self, program: Program) -> Result<PathBuf> {
        let (component, file) = program.component();
        let (path, remedy) = match self {
            Programs::Directory(directory) => (
                directory.join(if program == Program::TikvPd { "tikv-pd-server" } else { file }),
                format!(
                    "Run `tiup install {component}`, and copy {file} from ~/.tiup/components/{component} to that path"
                ),
            ),
            Programs::Tiup { components, version } => (
                components.join(component).join(version).join(file),
                format!("Run `tiup install {component}:{version}`"),
            ),
        };
        ensure!(path.is_file(), "{} is missing. {remedy}", path.display());
        Ok(path)
    }
}

/// The highest installed version of TiKV, apart from nightly builds and other pre-releases.
fn newest_release(components: &Path) -> Result<String> {
    let installed = std::fs::read_dir(components.join("tikv")).into_iter().flatten().flatten();
    let numbered = installed.filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let numbers = name.strip_prefix('v')?.split('.').map(|number| number.parse().ok());
        Some((numbers.collect::<Option<Vec<u64>>>()?, name))
    });
    Ok(numbered.max().context("tiup has installed no TiKV. Run `make real-programs REAL=latest`")?.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_release_has_the_highest_numbers_and_is_no_nightly_build() -> Result<()> {
        let directory = tempfile::tempdir()?;
        assert!(newest_release(directory.path()).is_err());
        for version in ["v8.5.9", "v8.5.10", "v9.0.0-beta.2.pre-nightly"] {
            std::fs::create_dir_all(directory.path().join("tikv").join(version))?;
        }
        assert_eq!(newest_release(directory.path())?, "v8.5.10");
        Ok(())
    }

    #[test]
    fn a_missing_program_is_reported_with_the_command_that_installs_it() -> Result<()> {
        let directory = tempfile::tempdir()?;
        std::fs::create_dir_all(directory.path().join("tikv/v8.5.3"))?;
        std::fs::write(directory.path().join("tikv/v8.5.3/tikv-server"), "")?;
        let tiup = Programs::Tiup { components: directory.path().into(), version: "v8.5.3".into() };
        let plain = Programs::at(&directory.path().join("tikv/v8.5.3").to_string_lossy())?;
        assert_eq!(tiup.path(Program::Tikv)?, plain.path(Program::Tikv)?);
        assert!(tiup.path(Program::Br).unwrap_err().to_string().ends_with("`tiup install br:v8.5.3`"));
        assert!(plain.path(Program::TikvPd).unwrap_err().to_string().contains("tikv-pd-server is missing"));
        assert!(Programs::at("").unwrap_err().to_string().contains("tiup install"));
        Ok(())
    }
}
