//! Lists as files for auditors: CSV for spreadsheets, and JSON for programs.

use crate::console::problem::ErrorPage;
use app::cards::visible;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use maud::{Html, html};
use serde::Deserialize;
use serde_json::Value;

/// How many rows a download reads at once.
pub(super) const BATCH: u32 = 200;
const MAX_ROWS: usize = 10_000;

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum FileFormat {
    Csv,
    Json,
}

pub(super) struct Download<const COLUMNS: usize> {
    name: &'static str,
    columns: [&'static str; COLUMNS],
    rows: Vec<[Value; COLUMNS]>,
}

impl<const COLUMNS: usize> Download<COLUMNS> {
    pub fn new(name: &'static str, columns: [&'static str; COLUMNS]) -> Self {
        Download { name, columns, rows: Vec::new() }
    }

    /// Fails if there are too many rows. A file that silently lacks some would mislead an auditor.
    pub fn push(&mut self, row: [Value; COLUMNS]) -> Result<(), ErrorPage> {
        if self.rows.len() == MAX_ROWS {
            return Err(ErrorPage::Bad(format!(
                "A file holds at most {MAX_ROWS} rows. Choose a shorter period."
            )));
        }
        self.rows.push(row);
        Ok(())
    }

    pub fn respond(self, format: FileFormat) -> Response {
        let (end, kind, body) = match format {
            FileFormat::Csv => ("csv", "text/csv; charset=utf-8", self.csv()),
            FileFormat::Json => ("json", "application/json", self.json()),
        };
        let file = format!("attachment; filename=\"{}.{end}\"", self.name);
        ([(CONTENT_TYPE, kind.to_string()), (CONTENT_DISPOSITION, file)], body).into_response()
    }

    fn json(&self) -> String {
        let object =
            |row: &[Value; COLUMNS]| Value::from_iter(self.columns.into_iter().zip(row.iter().cloned()));
        Value::from_iter(self.rows.iter().map(object)).to_string()
    }

    /// Begins with a byte order mark, without which Excel misreads UTF-8.
    fn csv(&self) -> String {
        let lines = self.rows.iter().map(|row| row.each_ref().map(cell).join(",") + "\r\n");
        format!("\u{feff}{}\r\n{}", self.columns.join(","), lines.collect::<String>())
    }
}

fn cell(value: &Value) -> String {
    let text = match value {
        Value::Null => return String::new(),
        Value::Number(_) | Value::Bool(_) => return value.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(names) => Vec::from_iter(names.iter().filter_map(Value::as_str)).join(", "),
        Value::Object(_) => value.to_string(),
    };
    // A spreadsheet runs a cell that begins like a formula. In some countries it also begins a new
    // cell after each semicolon.
    let mut cell = String::from('"');
    for part in visible::line(&text).split_inclusive(';') {
        if part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@']) {
            cell.push('\'');
        }
        cell.push_str(&part.replace('"', "\"\""));
    }
    cell + "\""
}

/// Draws the links to the files. `address` is that of the list, with its `?` and its filter.
pub(super) fn links(address: &str) -> Html {
    html! {
        p.small {
            "Download all that match as "
            a href={ (address) "&format=csv" } download { "CSV" } " or "
            a href={ (address) "&format=json" } download { "JSON" }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn text_stays_text_in_a_spreadsheet() {
        for (value, expected) in [
            (json!("=HYPERLINK(\"x\")"), r#""'=HYPERLINK(""x"")""#),
            (json!(" -2+3"), r#""' -2+3""#),
            (json!("a, b;@SUM(1)"), r#""a, b;'@SUM(1)""#),
            (json!(["ann", "bob"]), r#""ann, bob""#),
            (json!(7), "7"),
            (json!(null), ""),
        ] {
            assert_eq!(cell(&value), expected);
        }
        assert!(!cell(&json!("\t=1\r\n=2")).contains(char::is_control));
    }

    #[test]
    fn a_file_is_complete_or_refused() {
        let mut file = Download::new("test", ["number"]);
        assert!((0..MAX_ROWS).all(|number| file.push([number.into()]).is_ok()));
        assert!(file.json().starts_with(r#"[{"number":0},"#) && file.csv().ends_with("\r\n9999\r\n"));
        assert!(file.push([0.into()]).is_err());
    }
}
