//! The store as Markdown tables, in both directions: `--resume` and `--report` read the results page back.
//!
//! Invariants: values keep at least three significant digits; a row that cannot be parsed is an error and is never dropped.
use crate::figures::Better;
use crate::ratios::{Comparison, Spread};
use crate::store::{Record, Setup, Store};
use anyhow::{Context as _, Result, bail};

const SETUPS: &str = "| Setup | Zoolog | Java | Host | Date | Length |";
const LIMITS: &str = "| Limit | Median (range) |";
const FIGURES: &str =
    "| Workload | Setup | Figure | Better | Zoolog | Peer | Quotient | Paired ratio (range) |";
/// The cell of a missing value.
pub(crate) const NONE: &str = "-";

/// The sections of the page that hold the store.
pub(crate) fn text(store: &Store) -> String {
    let groups = distinct(store.records.iter().map(group));
    let members = |name| store.records.iter().filter(move |record| group(record) == name);
    let setups = distinct(groups.iter().copied().flat_map(members).map(|record| &record.setup));
    let mut text = format!("## Setups\n\nClients and servers share the cores.\n\n{}", head(SETUPS));
    for (index, Setup { version, java, machine, date, quick }) in (1..).zip(&setups) {
        let length = if *quick { "quick" } else { "full" };
        text += &format!("| {index} | {version} | {java} | {machine} | {date} | {length} |\n");
    }
    text += "\n## Limits of the host\n\nMeasured by minimal programs, without a server, before the latest benchmark. A pause of the host delays every request.\n\n";
    text += &head(LIMITS);
    text.extend(store.limits.iter().map(|(what, values)| format!("| {what} | {} |\n", spread(*values))));
    for name in groups {
        text += &format!("\n## {name}\n\n{}", head(FIGURES));
        for record in members(name) {
            let setup = setups.iter().take_while(|setup| ***setup != record.setup).count() + 1;
            for (index, comparison) in record.comparisons.iter().enumerate() {
                text +=
                    &if index == 0 { format!("| `{}` | {setup} ", record.name) } else { "| | ".to_owned() };
                text += &cells(comparison);
            }
        }
    }
    text
}

/// The different items, in the order of their first occurrence.
pub(crate) fn distinct<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut found = Vec::new();
    for item in items {
        if !found.contains(&item) {
            found.push(item);
        }
    }
    found
}

/// The first two lines of a table.
pub(crate) fn head(columns: &str) -> String {
    format!("{columns}\n|{}\n", "---|".repeat(columns.matches('|').count() - 1))
}

/// The part of a workload's name before its second slash.
fn group(record: &Record) -> &str {
    let second = record.name.match_indices('/').nth(1).map_or(record.name.len(), |(at, _)| at);
    &record.name[..second]
}

fn cells(comparison: &Comparison) -> String {
    let Comparison { figure, better, ours, theirs, ratio } = comparison;
    let better = if *better == Better::Higher { "higher" } else { "lower" };
    let values =
        [Some(number(*ours)), theirs.map(number), comparison.quotient().map(number), ratio.map(spread)];
    format!(
        "| {figure} | {better} | {} |\n",
        values.map(|value| value.unwrap_or(NONE.to_owned())).join(" | ")
    )
}

/// `median (min - max)`.
pub(crate) fn spread(Spread { median, min, max }: Spread) -> String {
    format!("{} ({} - {})", number(median), number(min), number(max))
}

/// Three significant digits; from a hundred on, a whole number with separators.
pub(crate) fn number(value: f64) -> String {
    let exponent: i32 =
        format!("{value:.2e}").split_once('e').and_then(|(_, it)| it.parse().ok()).unwrap_or(0);
    if let Ok(decimals @ 1..) = usize::try_from(2_i32 - exponent) {
        return format!("{value:.decimals$}");
    }
    let mut digits = format!("{value:.0}");
    for at in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

/// Reads the store back from a page. Text outside of its tables is ignored.
pub(crate) fn parse(page: &str) -> Result<Store> {
    let (mut store, mut setups, mut table) = (Store::default(), Vec::new(), None);
    for (number, line) in (1..).zip(page.lines()).skip_while(|(_, line)| *line != SETUPS) {
        match table {
            _ if !line.starts_with('|') => table = None,
            None => table = Some(line),
            Some(_) if line.starts_with("|---") => {}
            Some(table) => {
                parse_row(table, line, &mut setups, &mut store).with_context(|| format!("line {number}"))?
            }
        }
    }
    anyhow::ensure!(page.contains(SETUPS), "the table of setups is missing");
    Ok(store)
}

fn parse_row(table: &str, line: &str, setups: &mut Vec<Setup>, store: &mut Store) -> Result<()> {
    let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
    match (table, &cells[..]) {
        (SETUPS, &[_, version, java, machine, date, length]) => {
            let [version, java, machine, date] = [version, java, machine, date].map(str::to_owned);
            setups.push(Setup { version, java, machine, date, quick: length == "quick" });
        }
        (LIMITS, &[what, values]) => store.limits.push((what.to_owned(), parse_spread(values)?)),
        (FIGURES, &[name, setup, figure, better @ ("higher" | "lower"), ours, theirs, _, ratio]) => {
            if !name.is_empty() {
                let setup =
                    setups.get(setup.parse::<usize>()?.wrapping_sub(1)).context("unknown setup")?.clone();
                store.records.push(Record { name: name.replace('`', ""), setup, comparisons: Vec::new() });
            }
            store.records.last_mut().context("a figure without a workload")?.comparisons.push(Comparison {
                figure: figure.to_owned(),
                better: if better == "higher" { Better::Higher } else { Better::Lower },
                ours: parse_number(ours)?,
                theirs: (theirs != NONE).then(|| parse_number(theirs)).transpose()?,
                ratio: (ratio != NONE).then(|| parse_spread(ratio)).transpose()?,
            });
        }
        _ => bail!("unexpected columns"),
    }
    Ok(())
}

fn parse_number(cell: &str) -> Result<f64> {
    cell.replace([',', '(', ')'], "").parse().with_context(|| format!("{cell} is not a number"))
}

fn parse_spread(cell: &str) -> Result<Spread> {
    let [median, min, "-", max] = cell.split(' ').collect::<Vec<_>>()[..] else {
        bail!("{cell} is not a median with a range");
    };
    Ok(Spread { median: parse_number(median)?, min: parse_number(min)?, max: parse_number(max)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = include_str!("../results/peers.md");

    #[test]
    fn numbers_keep_three_digits() {
        let values = [0.0, 0.000_123_4, 9.996, 12.34, 99.96, 999.6, 123_456.0, 1_234_567.0];
        assert_eq!(
            values.map(number),
            ["0.00", "0.000123", "10.0", "12.3", "100", "1,000", "123,456", "1,234,567"]
        );
    }

    #[test]
    fn a_partial_benchmark_keeps_the_other_results_and_their_setups() {
        let (before, mut store) = (parse(PAGE).unwrap(), parse(PAGE).unwrap());
        let mut record = store.records[0].clone();
        (record.setup.version, record.comparisons[0].ours) = ("newer".to_owned(), 7.0);
        store.put(record.clone());
        let after = parse(&text(&store)).unwrap();
        assert!(before.records.len() > 1 && after.records[1..] == before.records[1..]);
        assert_eq!((&after.records[0], after.limits), (&record, before.limits));
    }

    #[test]
    fn a_damaged_page_is_an_error() {
        for part in ["| higher |", "| Quotient |", "| Java |"] {
            assert!(parse(&PAGE.replacen(part, "|", 1)).is_err(), "{part}");
        }
    }
}
