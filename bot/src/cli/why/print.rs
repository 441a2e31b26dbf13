//! Writes a report for a terminal, or as JSON.

use clap::builder::styling::{AnsiColor, Style};
use diagnosis::{Finding, Fix, Scope};
use heal::why::Report;
use model::Kind;
use serde_json::{Value, json};

const BOLD: Style = Style::new().bold();
const FAINT: Style = Style::new().dimmed();
const BAD: Style = AnsiColor::Red.on_default().bold();
const UNSURE: Style = AnsiColor::Yellow.on_default().bold();
const GOOD: Style = AnsiColor::Green.on_default().bold();
const COMMAND: Style = AnsiColor::Cyan.on_default();
/// The width of the column with the labels.
const LABEL: usize = 12;

/// Longer lines are hard to read.
pub fn width() -> usize {
    console::Term::stdout().size_checked().map_or(100, |(_, columns)| usize::from(columns).clamp(50, 110))
}

/// `context` is `None` for files.
pub fn text(report: &Report, context: Option<&str>, width: usize) -> String {
    let mut page = Page { text: String::new(), width };
    let place = match &report.scope {
        Scope::Workload(one) if !one.namespace.is_empty() => format!("namespace {}, ", one.namespace),
        _ => String::new(),
    };
    let source = match context {
        Some(context) => format!("context {context}"),
        None => format!("as of {}", report.now.strftime("%Y-%m-%d %H:%M UTC")),
    };
    let style = if report.findings.is_empty() && !report.lacks_pods() { GOOD } else { BOLD };
    let (headline, place) = (printable(&report.headline()), printable(&format!("({place}{source})")));
    page.text += &format!("{style}{headline}{style:#} {FAINT}{place}{FAINT:#}\n");
    for finding in &report.findings {
        page.finding(report, finding, context);
    }
    if report.findings.is_empty() {
        page.paragraph("", &report.coverage(), Style::new());
    }
    if let Some(gaps) = report.gaps() {
        page.text += if report.findings.is_empty() { "" } else { "\n" };
        page.paragraph("", &format!("Not checked: {gaps}."), FAINT);
    }
    page.text
}

struct Page {
    text: String,
    width: usize,
}

impl Page {
    fn finding(&mut self, report: &Report, finding: &Finding, context: Option<&str>) {
        let words = finding.explain(report.now);
        let (style, mark, doubt) =
            if finding.unsure { (UNSURE, '?', " (not sure)") } else { (BAD, '✗', "") };
        let (object, title) = (printable(&report.name(&finding.object)), &words.title);
        self.text += &format!("\n{style}{mark} {title}{doubt}{style:#}  {BOLD}{object}{BOLD:#}\n");
        self.paragraph("  ", &words.what, Style::new());
        self.text.push('\n');
        self.row("Since", words.since);
        self.row("Evidence", words.evidence.into_iter().map(|line| line.text));
        self.row("Affects", report.affected(finding));
        self.row("To do", [words.advice]);
        self.row("Or undo", words.fix);
        if let Some(command) = finding.fix.as_ref().and_then(|fix| kubectl(fix, context)) {
            self.text += &format!("{:LABEL$}{COMMAND}{}{COMMAND:#}\n", "", printable(&command));
        }
    }

    fn row(&mut self, label: &str, paragraphs: impl IntoIterator<Item = String>) {
        for (index, paragraph) in paragraphs.into_iter().enumerate() {
            let start = format!("  {:1$}", if index == 0 { label } else { "" }, LABEL - 2);
            self.paragraph(&start, &paragraph, Style::new());
        }
    }

    /// Wraps a text. Further lines begin below its first word.
    fn paragraph(&mut self, start: &str, text: &str, style: Style) {
        let mut lines = vec![String::new()];
        for word in printable(text).split_whitespace() {
            match lines.last_mut().filter(|line| {
                line.is_empty() || start.len() + line.chars().count() + word.chars().count() < self.width
            }) {
                Some(line) => line.extend([if line.is_empty() { "" } else { " " }, word]),
                None => lines.push(word.into()),
            }
        }
        for (index, line) in lines.iter().enumerate() {
            let start = if index == 0 { start.into() } else { " ".repeat(start.len()) };
            self.text += &format!("{FAINT}{start}{FAINT:#}{style}{line}{style:#}\n");
        }
    }
}

/// A workload must not control the terminal through its names or its log.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// The command names the context, because the current one can be another.
fn kubectl(fix: &Fix, context: Option<&str>) -> Option<String> {
    let (object, namespace) = Report::typed(fix)?;
    let command = match fix {
        Fix::Rollback { workload, revision } if workload.kind == Kind::Rollout => {
            format!("argo rollouts undo {} --to-revision={}", workload.name, (*revision)?)
        }
        Fix::Rollback { revision, .. } => format!("rollout undo {object} --to-revision={}", (*revision)?),
        Fix::Scale { replicas, .. } => format!("scale {object} --replicas={replicas}"),
        Fix::Revert { .. } => return None,
    };
    let context =
        context.map(|name| format!(" --context {}", actions::catalogue::quote(name))).unwrap_or_default();
    Some(format!("kubectl {command} -n {namespace}{context}"))
}

/// Each finding has its data, and its sentences in `text`.
pub fn json(report: &Report) -> Value {
    let finding = |finding: &Finding| {
        let mut all = json!(finding);
        all["text"] = json!(finding.explain(report.now));
        all
    };
    let findings = Vec::from_iter(report.findings.iter().map(finding));
    json!({"at": report.now, "findings": findings, "checked": report.workloads, "not_checked": report.unread})
}
