//! The units of a series. A forecast keeps any unit, and a replay needs cores.

use super::note::SeriesNote;
use super::number::split_unit;
use anyhow::{Result, bail, ensure};
use regex::Regex;
use std::sync::LazyLock;

/// Plain numbers can as well be millicores if their median or their peak is above this.
const MANY_CORES: (f64, f64) = (100.0, 1000.0);
/// The same for the median of whole numbers. Measured cores have fractions, and millicores often none.
const MANY_WHOLE_CORES: f64 = 20.0;
/// No workload uses this many cores or millicores. In nanocores, it is 10m.
const FEW_NANOCORES: f64 = 1e7;
const NANO: f64 = 1e9;

/// A unit in the name of a column: `CPU (cores)`, `usageNanoCores`, `cpu [m]` or `CPUUtilization`.
/// Grafana names a column after its query, and the rate of CPU seconds is cores.
static IN_NAME: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?xi) ^ sum .* cpu_usage_seconds_total .* \) $
        | (?<share> utili[sz]ation ) | (?<long> nano | micro | milli ) [-_\ ]? (?:core|cpu)
        | (?:\b|_) (?: (?<short> [num] ) (?:core|cpu) s? | cores | vcpus? | (?<percent> percent(?:age)? | pct ) ) (?:\b|_)
        | [(\[_] (?<symbol> [num] ) [)\]]? $ | (?<sign> % ) [)\]]? $";
    Regex::new(pattern).expect("a valid pattern")
});

/// What the values of a file are.
#[derive(Clone, Copy)]
pub enum Measure {
    Any,
    Cpu,
}

/// How the cells of one series become values.
#[derive(Clone, Copy)]
pub enum Conversion {
    None,
    /// A core has this many of the plain numbers. Cells with a unit follow their own.
    ToCores(f64),
    /// Nothing names the unit, so only the size of the numbers can show it.
    BySize,
}

impl Measure {
    /// `units` has the first cell with each unit, and its line.
    pub fn conversion(
        self,
        column: &str,
        units: &[(u64, Box<str>)],
        notes: &mut Vec<SeriesNote>,
    ) -> Result<Conversion> {
        let mut with_unit = units.iter().filter(|(_, text)| !split_unit(text).1.is_empty());
        if let Measure::Any = self {
            if let [(first_line, first), (line, text), ..] = units {
                bail!(
                    "'{first}' in line {first_line} and '{text}' in line {line} have different units; write plain \
                     numbers, for example by turning off \"Formatted data\" in Grafana's export"
                );
            }
            notes.extend(with_unit.map(|(_, text)| SeriesNote::Unit(split_unit(text).1.into())));
            return Ok(Conversion::None);
        }
        if let Some((line, text)) = with_unit.clone().find(|(_, text)| per_core(split_unit(text).1).is_none())
        {
            bail!("line {line}: '{text}' has no unit of CPU; write cores such as 2, 0.5 or 250m");
        }
        // Kubernetes writes 2000m as 2.
        let of_plain = per_core_in_name(column)?.or(with_unit.next().map(|_| 1.0));
        Ok(of_plain.map_or(Conversion::BySize, Conversion::ToCores))
    }
}

impl Conversion {
    /// `number` is that in the cell `text`.
    pub fn value(self, number: f64, text: &str) -> f64 {
        match self {
            Conversion::ToCores(of_plain) => number / per_core(split_unit(text).1).unwrap_or(of_plain),
            _ => number,
        }
    }

    /// Returns what all values of a series must still be divided by.
    pub fn divisor(self, values: impl Iterator<Item = f64>, notes: &mut Vec<SeriesNote>) -> Result<f64> {
        let Conversion::BySize = self else { return Ok(1.0) };
        let mut used: Vec<f64> = values.filter(|value| *value > 0.0 && value.is_finite()).collect();
        used.sort_by(f64::total_cmp);
        let (Some(median), Some(peak)) = (used.get(used.len() / 2), used.last()) else { return Ok(1.0) };
        if *median >= FEW_NANOCORES {
            notes.push(SeriesNote::Nanocores);
            return Ok(NANO);
        }
        let is_whole = used.iter().all(|value| value.fract() == 0.0);
        ensure!(
            *median <= if is_whole { MANY_WHOLE_CORES } else { MANY_CORES.0 } && *peak <= MANY_CORES.1,
            "values such as {peak} can be cores or millicores; name the unit in the header: cpu (cores), \
             cpu (millicores) or cpu (nanocores)"
        );
        Ok(1.0)
    }
}

/// Returns how many of a unit such as `m`, `mCPU` or `nanocores` a core has. `M` is mega.
fn per_core(unit: &str) -> Option<f64> {
    let lower = unit.to_lowercase();
    let word =
        ["cores", "core", "vcpus", "vcpu", "cpus", "cpu"].iter().find_map(|word| lower.strip_suffix(word));
    match word.unwrap_or(unit) {
        "" if word.is_some() => Some(1.0),
        "m" | "milli" => Some(1e3),
        "u" | "µ" | "μ" | "micro" => Some(1e6),
        "n" | "nano" => Some(NANO),
        _ => None,
    }
}

/// Like [`per_core`], for the last unit in the name of a column.
fn per_core_in_name(column: &str) -> Result<Option<f64>> {
    let Some(unit) = IN_NAME.captures_iter(column).last() else { return Ok(None) };
    ensure!(
        ["percent", "sign", "share"].iter().all(|group| unit.name(group).is_none()),
        "the column is a share or in percent, which is no unit of CPU; export the cores that all pods use \
         together, and name the column cpu (cores)"
    );
    let prefix = ["long", "short", "symbol"].iter().find_map(|group| unit.name(group));
    Ok(prefix.map_or(Some(1.0), |prefix| per_core(&prefix.as_str().to_lowercase())))
}
