//! Finds the heap that a container sets for Java, Node.js or Go. Such a program grows its heap to
//! that size before it collects garbage in earnest, whatever its memory limit is.

use cluster::views::core::{Container, EnvVar};
use model::Heap;
use regex::{Captures, Regex};
use std::collections::HashMap;
use std::sync::LazyLock;

const MIB: f64 = 1_048_576.0;
/// A longer value of a variable is no size.
const MAX_SIZE_BYTES: usize = 32;

/// An option with its value. The sizes of Node.js are mebibytes, and the others are bytes.
static OPTION: LazyLock<Regex> = LazyLock::new(|| {
    let node = r"--max[-_](?:old[-_]space|heap)[-_]size[= ]";
    let others = r"-Xm[sx]|-XX:(?:Max|Initial)HeapSize=|GOMEMLIMIT=";
    Regex::new(&format!(r#"(?:(?<node>{node})|{others})["']?(?<size>[^\s"',;]*)"#)).expect("a valid pattern")
});
/// `$(NAME)` of Kubernetes, or `$NAME`, `${NAME}` or `${NAME:-default}` of a shell.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$[({]?(?<name>[[:word:]]+)(?::?-(?<default>[[:word:]]+))?[)}]?").expect("a valid pattern")
});

/// The variables from which the start scripts of images take a heap, such as `MAX_HEAP_SIZE` or
/// `JVM_MAXIMUM_MEMORY`.
static SIZE_NAME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new("(?i)HEAP|XM[SX]|OLD_SPACE|(?:JAVA|JVM|NODE).*MEM").expect("a valid pattern")
});

/// Returns the largest heap in the command, the arguments and the variables.
pub(super) fn heap(container: &Container) -> Option<Heap> {
    // A whole ConfigMap or Secret can hold any variable, and can change without a new template.
    if container.env_from.as_ref().is_some_and(|sources| !sources.is_empty()) {
        return Some(Heap::Unknown);
    }
    let variables = || container.env.iter().flatten();
    let values: HashMap<&str, Option<&str>> =
        variables().map(|one| (one.name.as_str(), one.value.as_deref())).collect();
    let set = variables().filter_map(|one| Some(format!("{}={}", one.name, one.value.as_ref()?)));
    let words = container.command.iter().chain(&container.args).flatten().cloned();
    let text = words.chain(set).collect::<Vec<_>>().join(" ");
    let size = |option: Captures<'_>| {
        let written = REFERENCE.replace_all(&option["size"], |reference: &Captures<'_>| {
            let default = reference.name("default").map(|default| default.as_str());
            let value = values.get(&reference["name"]).copied().unwrap_or(default);
            value.filter(|value| value.len() <= MAX_SIZE_BYTES).unwrap_or("?").to_string()
        });
        let plain_unit = if option.name("node").is_some() { MIB } else { 1.0 };
        (!matches!(&*written, "" | "off"))
            .then(|| bytes(&written, plain_unit).map_or(Heap::Unknown, Heap::Bytes))
    };
    let all = OPTION.captures_iter(&text).filter_map(size).chain(variables().filter_map(of_variable));
    all.reduce(|a, b| if b > a { b } else { a })
}

/// Returns the heap of a variable that holds only a size, or whose value Petrel does not see.
fn of_variable(EnvVar { name, value, value_from }: &EnvVar) -> Option<Heap> {
    let has = |words: &[&str]| words.iter().any(|word| name.contains(word));
    let is_size = SIZE_NAME.is_match(name) && !has(&["PERCENT", "_RATIO"]);
    let Some(from) = value_from else {
        let size = bytes(value.as_deref().filter(|_| is_size)?, 1.0)?;
        // No heap is smaller than a mebibyte, so such a number counts them.
        return Some(Heap::Bytes(if size < MIB { size * MIB } else { size }));
    };
    let has_options = has(&["JAVA", "JVM", "CATALINA", "NODE"]) && has(&["OPTS", "OPTIONS", "ARGS"]);
    let is_unseen = from.config_map_key_ref.is_some() || from.secret_key_ref.is_some();
    (is_unseen && (is_size || has_options || name == "GOMEMLIMIT")).then_some(Heap::Unknown)
}

/// Reads `3g`, `512M` or `2GiB`. All three runtimes count in powers of 1024.
fn bytes(text: &str, plain_unit: f64) -> Option<f64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" => plain_unit,
        "b" => 1.0,
        "k" | "kb" | "ki" | "kib" => 1024.0,
        "m" | "mb" | "mi" | "mib" => 1024_f64.powi(2),
        "g" | "gb" | "gi" | "gib" => 1024_f64.powi(3),
        "t" | "tb" | "ti" | "tib" => 1024_f64.powi(4),
        _ => return None,
    };
    Some(number.parse::<u64>().ok()? as f64 * factor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::views::typed;
    use serde_json::json;

    #[test]
    fn a_heap_is_found_in_its_usual_spellings() {
        let variable = |name: &str, value: &str| json!({"env": [{"name": name, "value": value}]});
        let from = |name: &str, source: &str| json!({"env": [{"name": name, "valueFrom": {source: {}}}]});
        let shell =
            |line: &str| json!({"command": ["sh", "-c", line], "env": [{"name": "MB", "value": "2048"}]});
        let two = Some(Heap::Bytes(2_147_483_648.0));
        for (container, expected) in [
            (variable("JAVA_TOOL_OPTIONS", "-Xmx2g"), two),
            (variable("ES_JAVA_OPTS", "-Xms512m\n-Xmx2048M -Xss1m"), two),
            (variable("JAVA_OPTS", "-Xms2097152k"), two),
            (json!({"command": ["java", "-XX:MaxHeapSize=2147483648", "-jar", "app.jar"]}), two),
            (json!({"args": ["-J-Xmx2G"], "env": [{"name": "JAVA_OPTS", "value": "-Xmx1g"}]}), two),
            (variable("NODE_OPTIONS", "--enable-source-maps --max-old-space-size=2048"), two),
            (json!({"args": ["--max_old_space_size", "2048", "server.js"]}), two),
            (variable("GOMEMLIMIT", "2GiB"), two),
            (shell("export GOMEMLIMIT=\"2048MiB\"; exec app"), two),
            (shell("exec java -Xmx$(MB)m -jar app.jar"), two),
            (shell("node --max-old-space-size=$MB ."), two),
            (shell("java -Xmx${HEAP:-2g}"), two),
            (shell("java -Xms1g -Xmx${HEAP}"), Some(Heap::Unknown)),
            (from("JAVA_OPTS", "configMapKeyRef"), Some(Heap::Unknown)),
            (from("JVM_MAXIMUM_MEMORY", "secretKeyRef"), Some(Heap::Unknown)),
            (json!({"envFrom": [{"configMapRef": {"name": "settings"}}]}), Some(Heap::Unknown)),
            (variable("JVM_MAXIMUM_MEMORY", "2g"), two),
            (variable("MAX_HEAP_SIZE", "2048M"), two),
            (variable("ZOO_HEAP_SIZE", "2048"), two),
            (variable("HEAP_DUMP_PATH", "/tmp"), None),
            (variable("MAX_UPLOAD_SIZE", "2g"), None),
            // These heaps follow the limit.
            (from("GOMEMLIMIT", "resourceFieldRef"), None),
            (variable("JAVA_OPTS", "-XX:MaxRAMPercentage=75"), None),
            (variable("NODE_OPTIONS", "--max-old-space-size-percentage=75"), None),
            (variable("JAVA_MAX_MEM_RATIO", "80"), None),
            (variable("GOMEMLIMIT", "off"), None),
            (from("PASSWORD", "secretKeyRef"), None),
        ] {
            assert_eq!(heap(&typed(&container)), expected, "{container}");
        }
    }
}
