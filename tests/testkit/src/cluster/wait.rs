//! Waits until a condition holds. The deadline is so late that only a broken program reaches it.

use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep, timeout_at};

/// The usual deadline. It is far longer than a loaded machine needs, even at a third of the speed.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Pause between two checks.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Time that the last check may take after the deadline. Without it, a paused process would block the check
/// for ever.
const LAST_LOOK_MAX: Duration = Duration::from_secs(5);

/// Waits that took at least this long are printed (see them with `--nocapture`), because tests in CI should
/// wait for nothing but work.
const REPORTED_FROM: Duration = Duration::from_secs(2);

/// Repeats `look` until it succeeds. After `limit`, returns an error with the last error of `look`.
pub async fn eventually<T>(what: &str, limit: Duration, look: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    repeat(what, limit, LAST_LOOK_MAX, look).await
}

async fn repeat<T>(
    what: &str,
    limit: Duration,
    last_look_max: Duration,
    mut look: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let begun = Instant::now();
    let deadline = begun + limit;
    let mut last = String::from("nothing yet");
    loop {
        match timeout_at(deadline + last_look_max, look()).await {
            Ok(Ok(found)) => {
                let waited = begun.elapsed();
                if waited >= REPORTED_FROM {
                    eprintln!("waited {:.1} s for {what}", waited.as_secs_f64());
                }
                return Ok(found);
            }
            Ok(Err(why)) => last = format!("{why:#}"),
            Err(_) => last.push_str(", and a look that hung"),
        }
        if Instant::now() >= deadline {
            bail!("waited {} s for {what}; last: {last}", limit.as_secs());
        }
        sleep(LOOK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn a_look_that_hangs_does_not_last_for_ever() {
        let waited = repeat("it", Duration::ZERO, Duration::ZERO, async || -> Result<()> { pending().await });
        let reported = waited.await.unwrap_err().to_string();
        assert_eq!(reported, "waited 0 s for it; last: nothing yet, and a look that hung");
    }

    #[tokio::test]
    async fn a_timeout_reports_the_last_error() {
        let mut looks = 0;
        let found = eventually("it", TIMEOUT, async || {
            looks += 1;
            if looks < 3 { bail!("look {looks}") } else { Ok(looks) }
        });
        assert_eq!(found.await.unwrap(), 3);
        let never = repeat("it", Duration::ZERO, TIMEOUT, async || -> Result<()> { bail!("no") });
        assert_eq!(never.await.unwrap_err().to_string(), "waited 0 s for it; last: no");
    }
}
