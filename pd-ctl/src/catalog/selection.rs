//! Selectors for the commands of tikv/pd, whose requests accept only the ID of one store.

use api::StoreLoss;

use crate::command::Args;
use crate::command_output::CommandOutput;
use crate::failure::{Failure, FailureKind};
use crate::request::{ApiRequest, escaped};
use crate::session::Session;
use crate::why;

const NO_NUMBER: &str = "store_id should be a number\n";

/// The stores that an argument names.
#[derive(Debug)]
pub struct Selection {
    /// At least one.
    pub stores: Vec<u64>,
    /// True for a single ID. The command then behaves exactly as in tikv/pd.
    pub is_id: bool,
}

impl Selection {
    pub fn id(id: u64) -> Selection {
        Selection { stores: vec![id], is_id: true }
    }

    /// The leader resolves a selector, so that it means the same in every command.
    pub async fn of(session: &Session, word: &str) -> Result<Selection, Failure> {
        if let Ok(id) = word.parse() {
            return Ok(Selection::id(id));
        }
        match why::read::<StoreLoss>(session, format!("/pd/api/v2/loss/store/{}", escaped(word))).await {
            Ok((_, loss)) if loss.stores.is_empty() => Err(Failure::typed(NO_NUMBER)),
            Ok((_, loss)) => Ok(Selection { stores: loss.stores, is_id: false }),
            // A plain word that is no host is probably a mistyped ID or subcommand.
            Err(failure) if is_unknown(&failure) && !word.contains(['=', ',', '.', ':']) => {
                Err(Failure::typed(NO_NUMBER))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Narrows the selection to the stores that a change applies to. If there are none, it stays as it is,
    /// so that the change fails with its usual reason.
    pub fn narrow(&mut self, applies: impl Fn(u64) -> bool) {
        if self.stores.iter().any(|store| applies(*store)) {
            self.stores.retain(|store| applies(*store));
        }
    }

    /// Changes one store after another. The first failure stops this, and names the stores that have changed.
    pub async fn change(
        &self,
        change: impl AsyncFn(u64) -> Result<CommandOutput, Failure>,
    ) -> Result<CommandOutput, Failure> {
        if self.is_id {
            return change(self.stores[0]).await;
        }
        let mut text = String::new();
        for (at, store) in self.stores.iter().enumerate() {
            match change(*store).await {
                Ok(done) => text += &format!("store {store}: {}\n", done.text.trim_end()),
                Err(failure) if at == 0 => return Err(failure.after(&format!("store {store}: "))),
                Err(failure) => {
                    let (done, rest) = (ids(&self.stores[..at]), ids(&self.stores[at..]));
                    let own = failure.advice.as_ref().map(|advice| format!("; {advice}")).unwrap_or_default();
                    let advice =
                        format!("the change has taken effect for {done}, and remains for {rest}{own}");
                    return Err(failure.after(&format!("{text}store {store}: ")).advise(advice));
                }
            }
        }
        Ok(CommandOutput::words(text))
    }

    /// Sends the request of a command once for each store, whose ID replaces the first argument.
    pub async fn ask(
        &self,
        session: &Session,
        args: &Args,
        ask: fn(&Args) -> Result<ApiRequest, Failure>,
    ) -> Result<CommandOutput, Failure> {
        self.change(async |store| ask(&with_store(args, store))?.send(session).await).await
    }
}

/// Like `Work::Ask`, for a command whose first argument may be a selector.
pub async fn ask_each(
    session: Session,
    args: Args,
    ask: fn(&Args) -> Result<ApiRequest, Failure>,
) -> Result<CommandOutput, Failure> {
    // Wrong arguments are reported without a request.
    ask(&with_store(&args, 0))?;
    Selection::of(&session, args.word(0).ok_or_else(Failure::usage)?).await?.ask(&session, &args, ask).await
}

/// The selector that names these stores.
pub fn ids(stores: &[u64]) -> String {
    stores.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

fn with_store(args: &Args, store: u64) -> Args {
    let mut args = args.clone();
    if let Some(first) = args.words.first_mut() {
        *first = store.to_string();
    }
    args
}

fn is_unknown(failure: &Failure) -> bool {
    matches!(failure.kind, FailureKind::Refused(status) if matches!(status.as_u16(), 400 | 404))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failure_names_the_stores_that_have_changed() {
        let change = async |store| match store {
            7 => Err(Failure::typed("Failed!\n")),
            _ => Ok(CommandOutput::words("Success!\n")),
        };
        let failure = Selection { stores: vec![1, 4, 7, 9], is_id: false }.change(change).await.unwrap_err();
        assert_eq!(failure.words, "store 1: Success!\nstore 4: Success!\nstore 7: Failed!\n");
        assert_eq!(failure.advice.unwrap(), "the change has taken effect for 1,4, and remains for 7,9");
        assert_eq!(Selection::id(7).change(change).await.unwrap_err(), Failure::typed("Failed!\n"));
    }
}
