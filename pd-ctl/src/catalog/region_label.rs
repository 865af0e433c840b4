//! `config region-label`: shows and deletes label rules. Tools such as BR set them, and can leave one behind.

use crate::command::{Args, Command, Work};
use crate::failure::Failure;
use crate::request::{ApiRequest, escaped};
use crate::table::LABEL_RULES;

const PATH: &str = "/pd/api/v1/config/region-label";

pub fn command() -> Command {
    Command::group(
        "region-label",
        "manage the rules that label key ranges",
        vec![
            Command::new("show", "[id]", "show all label rules, or one", Work::Ask(show)),
            Command::new("delete", "<id>", "delete a label rule", Work::Ask(delete)),
        ],
    )
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(1)?;
    Ok(ApiRequest::get(match args.word(0) {
        Some(id) => format!("{PATH}/rule/{}", escaped(id)),
        None => format!("{PATH}/rules"),
    })
    .layout(&LABEL_RULES))
}

fn delete(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    Ok(ApiRequest::delete(format!("{PATH}/rule/{}", escaped(id))))
}
