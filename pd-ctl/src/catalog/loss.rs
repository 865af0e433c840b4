//! `loss`: predicts what the loss of a store would mean.

use api::StoreLoss;

use super::{SELECTOR, store_path};
use crate::command::{Args, Command, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::session::Session;
use crate::{units, why};

pub fn command() -> Command {
    Command::group(
        "loss",
        "show what would happen if a store were lost",
        vec![Command::new(
            "store",
            SELECTOR,
            "show what would happen to a store's regions if it were lost",
            Work::Flow(|session, args| Box::pin(of_store(session, args))),
        )],
    )
}

async fn read(session: &Session, args: &Args) -> Result<(String, StoreLoss), Failure> {
    why::read(session, format!("/pd/api/v2/loss/store/{}", store_path(args)?)).await
}

pub async fn summary(session: &Session, args: &Args) -> Result<String, Failure> {
    Ok(units::plain(&read(session, args).await?.1.summary))
}

async fn of_store(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let (json, loss) = read(&session, &args).await?;
    Ok(CommandOutput::with_json(lines(&loss).join("\n") + "\n", json))
}

fn lines(loss: &StoreLoss) -> Vec<String> {
    let mut lines = vec![loss.summary.clone()];
    if loss.heard_permille < 1_000 {
        let heard = loss.heard_permille / 10;
        lines.push(format!("of the regions that the leader knows so far: {heard} %"));
    }
    if !loss.named.is_empty() {
        let named: Vec<String> = loss.named.iter().map(u64::to_string).collect();
        lines.push(format!("among them: region {}", named.join(", ")));
        lines.push(api::Step::why_region(&named[0]).to_string());
    }
    lines.iter().map(|line| units::plain(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::{StoreLoss, lines};

    #[test]
    fn affected_regions_and_the_known_share_are_shown() {
        let summary = "store 4 is not missed".to_owned();
        let harmless = StoreLoss { summary, heard_permille: 1_000, ..StoreLoss::default() };
        assert_eq!(lines(&harmless), ["store 4 is not missed"]);
        let lines = lines(&StoreLoss { heard_permille: 995, named: vec![7, 9], ..harmless });
        assert!(lines[1].ends_with("99 %"), "{lines:?}");
        assert_eq!(
            lines[2..],
            ["among them: region 7, 9", "next: pd-ctl why region 7  # explain the state of this region"]
        );
    }
}
