//! The table of a card.

use super::visible;
use serde::{Deserialize, Serialize};
use std::iter;

/// Maximum width to which Petrel pads a cell or a label. One long text must not widen all rows.
pub(super) const MAX_PADDING: usize = 120;
/// Chats wrap longer lines even on a large screen, which tears columns apart.
const MAX_CHAT_WIDTH: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    pub header: Vec<String>,
    pub rows: Vec<Vec<String>>,
    /// A path in the console for each row, which the first cell of the row links to. Empty if the
    /// rows have no links.
    #[serde(default)]
    pub links: Vec<String>,
}

impl Table {
    /// Creates a table, or returns `None` if there are no rows. `links` can be empty.
    pub fn new(
        header: &[&str],
        rows: impl IntoIterator<Item = Vec<String>>,
        links: impl IntoIterator<Item = String>,
    ) -> Option<Table> {
        let rows: Vec<_> = rows.into_iter().collect();
        let header = header.iter().map(ToString::to_string).collect();
        (!rows.is_empty()).then(|| Table { header, rows, links: links.into_iter().collect() })
    }

    /// Returns the header and the rows as text with aligned columns.
    pub fn columns(&self) -> String {
        let cells = |row: &Vec<String>| row.iter().map(|cell| visible::line(cell).into_owned()).collect();
        let rows: Vec<Vec<String>> = iter::once(&self.header).chain(&self.rows).map(cells).collect();
        let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
        for row in &rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = cell.chars().count().max(*width).min(MAX_PADDING);
            }
        }
        let line = |row: &Vec<String>| {
            let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
            cells.collect::<Vec<_>>().join("  ").trim_end().to_string()
        };
        rows.iter().map(line).collect::<Vec<_>>().join("\n")
    }

    /// Returns [`Table::columns`], or a list without padding if the columns are too wide for a chat.
    pub fn for_chat(&self) -> String {
        let columns = self.columns();
        if self.header.len() < 2 || columns.lines().all(|line| line.chars().count() <= MAX_CHAT_WIDTH) {
            return columns;
        }
        let line = |row: &Vec<String>| {
            Vec::from_iter(
                row.iter().map(|cell| if cell.is_empty() { "-".into() } else { visible::line(cell) }),
            )
            .join(" · ")
        };
        let rows = self.rows.iter().map(|row| format!("• {}", line(row)));
        Vec::from_iter(iter::once(line(&self.header)).chain(rows)).join("\n")
    }

    /// Returns the first cell and the path of each row that has a link. Interfaces whose tables
    /// cannot contain links list these below the table. Skips rows with characters that a platform
    /// could read as markup.
    pub fn row_links(&self) -> impl Iterator<Item = (&str, &str)> {
        let plain = |text: &str, also: &str| {
            (1..=200).contains(&text.len())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || also.contains(c))
        };
        let rows = self.rows.iter().zip(&self.links);
        let pairs = rows.filter_map(|(row, path)| Some((row.first()?.as_str(), path.as_str())));
        pairs.filter(move |(says, path)| plain(says, "-") && path.starts_with('/') && plain(path, "/-"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_cell_does_not_widen_the_other_rows() {
        let table = Table::new(&["A", "B"], [vec!["a".repeat(70_000), "b".into()]], []).unwrap();
        assert!(table.columns().len() < 71_000);
    }

    #[test]
    fn a_table_that_chats_would_wrap_becomes_a_list() {
        let table = |advice: &str| {
            let row = ["web", "", advice].map(String::from).to_vec();
            Table::new(&["workload", "state", "advice"], [row], []).unwrap()
        };
        assert_eq!(table("less").for_chat(), table("less").columns());
        let long = "less ".repeat(20);
        assert_eq!(table(&long).for_chat(), format!("workload · state · advice\n• web · - · {long}"));
    }

    #[test]
    fn rows_with_possible_markup_have_no_link() {
        let rows =
            ["019a-b", "<b>", "[x](y)", "019c", "", "019d"].map(|cell| vec![cell.to_string()]).to_vec();
        let links = ["/requests/1", "/requests/2", "/requests/3", "//evil.example)", "/requests/5"];
        let table = Table { header: Vec::new(), rows, links: links.map(String::from).to_vec() };
        assert_eq!(table.row_links().collect::<Vec<_>>(), [("019a-b", "/requests/1")]);
    }
}
