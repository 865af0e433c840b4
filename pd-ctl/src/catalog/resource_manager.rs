//! `resource-manager`: the configuration of the clients' resource control.

use serde_json::{Map, Number, Value};

use crate::command::{Args, Command, Work};
use crate::failure::Failure;
use crate::request::{ApiRequest, Show};

const CONTROLLER: &str = "/resource-manager/api/v1/config/controller";

pub fn command() -> Command {
    let controller = Command::group(
        "controller",
        "resource manager controller config commands",
        vec![
            Command::new("show", "", "show the controller config", Work::Ask(show)),
            Command::new(
                "set",
                "<item> <value>",
                "change a setting in the controller config",
                Work::Ask(set),
            ),
        ],
    );
    let config = Command::group("config", "config commands of the resource manager", vec![controller]);
    Command::group("resource-manager", "show or change the settings of resource control", vec![config])
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let get = ApiRequest::get(CONTROLLER).show(Show::Trimmed);
    Ok(get.with_error_prefix("Failed to get the controller config: "))
}

fn set(args: &Args) -> Result<ApiRequest, Failure> {
    let [item, value] = args.exactly()?;
    // As in tikv/pd's tool, a value that looks like a number is sent as a number.
    let number = value.parse::<f64>().ok().and_then(Number::from_f64);
    let change =
        Map::from_iter([(item.to_owned(), number.map_or_else(|| Value::from(value), Value::Number))]);
    let post = ApiRequest::post(CONTROLLER, Value::Object(change)).show(Show::Done);
    Ok(post.with_error_prefix("Failed to set the controller config: "))
}
