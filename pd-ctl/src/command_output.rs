//! The response of a command, and the three forms in which it can be shown.

use serde_json::{Value, json};

use crate::session::Session;
use crate::table::{self, Columns};
use crate::table_names::TableNames;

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
    /// The JSON, if the text is something else.
    pub json: Option<String>,
    /// The columns to show in a table, for lists that we know.
    pub columns: Option<&'static Columns>,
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
    /// The form that `-o` selects.
    pub fn named(name: Option<&str>) -> Option<Form> {
        match name {
            None => Some(Form::Usual),
            Some(name) => input::choose(name, &[("json", Form::Json), ("table", Form::Table)]),
        }
    }
}

impl CommandOutput {
    pub fn words(text: impl Into<String>) -> CommandOutput {
        CommandOutput { text: text.into(), data: None, code: 0 }
    }

    /// JSON that is printed unchanged, with a newline after it.
    pub fn json(mut body: String, columns: Option<&'static Columns>) -> CommandOutput {
        body.push('\n');
        CommandOutput { text: body, data: Some(Data { json: None, columns }), code: 0 }
    }

    /// JSON that ends in exactly one newline.
    pub fn json_trimmed(mut body: String, columns: Option<&'static Columns>) -> CommandOutput {
        body.truncate(body.trim_end().len());
        CommandOutput::json(body, columns)
    }

    /// A text for people, and the JSON from which it was made.
    pub fn with_json(text: String, json: String) -> CommandOutput {
        CommandOutput { text, data: Some(Data { json: Some(json), columns: None }), code: 0 }
    }

    /// Like [`Self::with_json`], for a text that is already a table.
    pub fn listing(form: Form, text: String, json: String) -> CommandOutput {
        if form == Form::Table { CommandOutput::words(text) } else { CommandOutput::with_json(text, json) }
    }

    /// Turns a list of Regions into its table already, because that needs the names of tables from the
    /// server.
    pub async fn with_table_names(self, session: &Session) -> CommandOutput {
        let has_keys =
            |data: &&Data| session.form == Form::Table && data.columns.is_some_and(Columns::decodes_keys);
        let Some(data) = self.data.as_ref().filter(has_keys) else { return self };
        let Ok(value) = serde_json::from_str::<Value>(data.json.as_ref().unwrap_or(&self.text)) else {
            return self;
        };
        CommandOutput::words(table::of(&value, data.columns, &TableNames::ask(session, &value).await))
    }

    pub fn shown(self, form: Form) -> String {
        let CommandOutput { text, data, .. } = self;
        match (form, data) {
            (Form::Usual, _) | (Form::Table, None) => text,
            (Form::Json, None) => format!("{}\n", json!({ "message": text.trim_end() })),
            (Form::Json, Some(data)) => {
                let mut json = data.json.unwrap_or(text);
                json.truncate(json.trim_end().len());
                json.push('\n');
                json
            }
            (Form::Table, Some(data)) => {
                match serde_json::from_str::<Value>(data.json.as_ref().unwrap_or(&text)) {
                    Ok(value) => table::of(&value, data.columns, &TableNames::default()),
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
        let named = ["json", "JSON", "Table", "xml"].map(|name| Form::named(Some(name)));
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
        assert_eq!(shown, ["well\n", "{\"a\":1}\n", "NAME  VALUE\na     1\n"]);
    }
}
