//! Settings for all commands of one run.

use std::sync::Arc;

use crate::client::Http;
use crate::command_output::Form;

#[derive(Debug, Clone)]
pub struct Session {
    pub http: Arc<Http>,
    pub form: Form,
}
