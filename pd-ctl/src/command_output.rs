//! The response of a command, and the three forms in which it can be shown.

use serde_json::{Value, json};

use crate::failure::Failure;
use crate::session::Session;
use crate::table::{self, Layout};
use crate::table_names::TableNames;
use crate::{jq, units};

#[derive(Debug, Clone)]
pub struct CommandOutput {
    /// As tikv/pd's `pd-ctl` prints it, with the final newline.
    pub text: String,
    /// The data of the response. `None` if the response is only a message.
    pub data: Option<Data>,
    /// The exit code. It is 0, except for commands that report a status.
    pub code: u8,
}

/// The data of a response. The printed text is usually the JSON itself, so a list of a million Regions is
/// held only once.
#[derive(Debug, Clone)]
pub struct Data {
    /// The JSON, if the text is already for people. `-o table` then shows that text.
    pub json: Option<String>,
    pub layout: Option<&'static Layout>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// As tikv/pd's `pd-ctl` shows them.
    Usual,
    /// JSON, even for a response that is only a message.
    Json,
    Table,
}

impl Form {
    /// The form that `-o` or `PD_OUTPUT` selects.
    pub fn named(name: &str) -> Option<Form> {
        input::choose(name, &[("json", Form::Json), ("table", Form::Table)])
    }
}

impl CommandOutput {
    pub fn words(text: impl Into<String>) -> CommandOutput {
        CommandOutput { text: text.into(), data: None, code: 0 }
    }

    /// JSON that is printed unchanged, with a newline after it.
    pub fn json(mut body: String, layout: Option<&'static Layout>) -> CommandOutput {
        body.push('\n');
        CommandOutput { text: body, data: Some(Data { json: None, layout }), code: 0 }
    }

    /// JSON that ends in exactly one newline.
    pub fn json_trimmed(mut body: String, layout: Option<&'static Layout>) -> CommandOutput {
        body.truncate(body.trim_end().len());
        CommandOutput::json(body, layout)
    }

    /// A text for people, and the JSON from which it was made.
    pub fn with_json(text: String, json: String) -> CommandOutput {
        CommandOutput { text, data: Some(Data { json: Some(json), layout: None }), code: 0 }
    }

    /// Applies a jq filter. A response that is only a message stays as it is.
    pub fn filtered(self, filter: &str) -> Result<CommandOutput, Failure> {
        let Some(data) = &self.data else { return Ok(self) };
        let text = jq::filter(filter, data.json.as_ref().unwrap_or(&self.text))? + "\n";
        Ok(CommandOutput { text, data: None, code: self.code })
    }

    /// Turns a list of Regions into its table already, because that needs the names of tables from the
    /// server.
    pub async fn with_table_names(self, session: &Session) -> CommandOutput {
        let layout = self.data.as_ref().and_then(|data| data.layout);
        if session.form != Form::Table || !layout.is_some_and(Layout::decodes_keys) {
            return self;
        }
        let Ok(value) = serde_json::from_str::<Value>(&self.text) else { return self };
        let names = TableNames::ask(session, &value).await;
        CommandOutput::words(table::of(&value, layout, &names, units::now_ms()))
    }

    pub fn shown(self, form: Form) -> String {
        let CommandOutput { text, data, .. } = self;
        match (form, data) {
            (Form::Usual, _) | (Form::Table, None | Some(Data { json: Some(_), .. })) => text,
            (Form::Json, None) => format!("{}\n", json!({ "message": text.trim_end() })),
            (Form::Json, Some(data)) => {
                let mut json = data.json.unwrap_or(text);
                json.truncate(json.trim_end().len());
                json.push('\n');
                json
            }
            (Form::Table, Some(data)) => {
                match serde_json::from_str::<Value>(&text) {
                    Ok(value) => table::of(&value, data.layout, &TableNames::default(), units::now_ms()),
                    // This is not JSON after all. The text is better than nothing.
                    Err(_) => text,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{CommandOutput, Form};

    #[test]
    fn forms_are_named_in_any_letter_case() {
        let named = ["json", "JSON", "Table", "xml"].map(Form::named);
        assert_eq!(named, [Some(Form::Json), Some(Form::Json), Some(Form::Table), None]);
    }

    #[test]
    fn three_forms_of_data_and_of_words() {
        let forms = [Form::Usual, Form::Json, Form::Table];
        let data = forms.map(|form| CommandOutput::json("{\"a\": 1}\n".into(), None).shown(form));
        assert_eq!(data, ["{\"a\": 1}\n\n", "{\"a\": 1}\n", "NAME  VALUE\na     1\n"]);
        let words = forms.map(|form| CommandOutput::words("Success!\n").shown(form));
        assert_eq!(words, ["Success!\n", "{\"message\":\"Success!\"}\n", "Success!\n"]);
        let shown =
            forms.map(|form| CommandOutput::with_json("well\n".into(), "{\"a\":1}\n".into()).shown(form));
        assert_eq!(shown, ["well\n", "{\"a\":1}\n", "well\n"]);
    }
}
