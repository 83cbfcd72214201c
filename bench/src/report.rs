//! bench/results/peers.md: what is wanted and what was measured, then every figure. Everything in it comes from the store.
use super::figures::{Better, MINIMAL_P99_US, P99_US};
use super::launch::{ETCD, KAFKA, KAFKA_JVM, NISSHI, ZOOKEEPER, ZOOKEEPER_JVM};
use super::limits::Limit;
use super::plots;
use super::ratios::{Comparison, GoalResult, Ratio, comparisons, judged};
use super::store::{Record, Store, median, values};
use std::fmt::Write as _;

/// The page, below the root of the checkout.
pub(crate) const PAGE: &str = "bench/results/peers.md";

const LIMITS: &str = "\
Measured before the workloads by the shortest programs that do each thing, without a server. While the machine stands still, so does every request: \
the p99 of an open loop can't be shorter than pauses that take more than a hundredth of the time. `sendfile` is what both sides answer catching-up consumers with. \
It is measured with the system's own socket buffers; others may do better, so that this figure is a comparison, not a bound.
";

const FLOORS: &str = "\
How long writes take at the shortest program that flushes before it answers: it takes what has arrived, writes it to a file, flushes, and answers, without \
looking at any request. p99 in microseconds, under the same load, right after our turns. It is a comparison, not a bound: the machine's pauses hit everyone by chance.

| workload | shortest program | Zoolog | ZooKeeper | shortest program / ZooKeeper |
|---|---|---|---|---|";

/// The whole page.
pub(crate) fn text(store: &Store) -> String {
    let mut text = String::from(
        "# Zoolog beside Apache ZooKeeper, Apache Kafka, etcd and Nisshi: every figure\n\n\
         Written by `cargo xtask bench`. [Performance](../../docs/internals/performance.md) has the most important figures, \
         and says how all of them are measured.\n\n",
    );
    let judged = judged(&store.records);
    put(&mut text, format_args!("![How many times better than the peer]({})\n\n", plots::HEADLINE));
    goals(&mut text, &judged);
    how(&mut text, store);
    limits(&mut text, &store.limits);
    floors(&mut text, &store.records);
    for (name, title) in plots::OTHERS {
        put(&mut text, format_args!("![{title}]({name})\n\n"));
    }
    let mut groups: Vec<&str> = Vec::new();
    for record in &store.records {
        if !groups.contains(&group(record)) {
            groups.push(group(record));
        }
    }
    for name in groups {
        let records = store.records.iter().filter(|record| group(record) == name);
        group_table(&mut text, name, records);
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}

/// Appending to a string can't fail.
fn put(text: &mut String, arguments: std::fmt::Arguments<'_>) {
    let _infallible = text.write_fmt(arguments);
}

/// The parts of a name before its second slash.
fn group(record: &Record) -> &str {
    let second = record.name.match_indices('/').nth(1).map_or(record.name.len(), |(at, _)| at);
    &record.name[..second]
}

fn goals(text: &mut String, judged: &[GoalResult<'_>]) {
    let reached = judged.iter().filter(|judged| judged.reached()).count();
    put(text, format_args!("## Goals: {reached} of {} reached\n\n", judged.len()));
    text.push_str("| what | workload | figure | against | goal | median (least - most) | reached |\n|---|---|---|---|---|---|---|\n");
    let mut rows: Vec<&str> = Vec::new();
    for judged in judged {
        if !rows.contains(&judged.goal.row) {
            rows.push(judged.goal.row);
        }
    }
    for row in rows {
        for judged in judged.iter().filter(|judged| judged.goal.row == row) {
            put(
                text,
                format_args!(
                    "| {row} | `{}` | {} | {} | {} | {} | {} |\n",
                    judged.record.name,
                    judged.goal.figure,
                    judged.against(),
                    goal(judged),
                    ratio(Some(judged.ratio)),
                    if judged.reached() { "yes" } else { "**no**" }
                ),
            );
        }
    }
    text.push('\n');
}

/// As the reach has it: `at least 3`, `at most 1/3`, `at most 1.3`.
fn goal(judged: &GoalResult<'_>) -> String {
    let plain = |value: f64| format!("{value:.1}").trim_end_matches(".0").to_owned();
    match (judged.better, judged.goal.ratio) {
        (Better::Higher, ratio) => format!("at least {}", plain(ratio)),
        (Better::Lower, ratio) if ratio < 1.0 => format!("at most 1/{}", plain(judged.wanted())),
        (Better::Lower, ratio) => format!("at most {}", plain(ratio)),
    }
}

fn how(text: &mut String, store: &Store) {
    put(
        text,
        format_args!(
            "## What was measured\n\nMachine of the newest run: {}. Client and server share the cores.\n\n",
            store.machine
        ),
    );
    for version in &store.versions {
        put(text, format_args!("- {version}\n"));
    }
    put(
        text,
        format_args!(
            "- {ZOOKEEPER}: `java {ZOOKEEPER_JVM} org.apache.zookeeper.server.quorum.QuorumPeerMain`\n"
        ),
    );
    put(text, format_args!("- {KAFKA}: `java {KAFKA_JVM} kafka.Kafka`\n- {ETCD}, with its Go client\n"));
    put(text, format_args!("- {NISSHI}, with its records in memory\n\n"));
    let quick = store.records.iter().filter(|record| record.quick).count();
    let days = store.records.iter().map(|record| day(record.measured_ms));
    if let (Some(first), Some(last)) = (days.clone().min(), days.max()) {
        put(
            text,
            format_args!(
                "{} workloads, {quick} of them by `cargo xtask bench --quick` (shorter turns, and fewer), measured from {first} to {last}. \
                 `cargo xtask bench --only SUBSTRING` measures those again whose name contains it and keeps the others; \
                 `cargo xtask bench --list` names them all.\n\n",
                store.records.len()
            ),
        );
    }
    // A workload that failed has lost its record, and its goals aren't among those that are counted.
    let all = crate::command::workloads(false);
    let missing = all.iter().filter(|workload| store.get(&workload.name).is_none());
    let missing: Vec<String> = missing.map(|workload| format!("`{}`", workload.name)).collect();
    if !missing.is_empty() {
        let (count, names) = (missing.len(), missing.join(", "));
        put(text, format_args!("{count} workloads failed or were not measured: {names}.\n\n"));
    }
    let newest = (store.versions.first().map_or("", String::as_str), store.machine.as_str());
    let mut earlier: Vec<(&str, &str)> = store.records.iter().map(Record::run).collect();
    earlier.retain(|run| *run != newest);
    earlier.sort_unstable();
    earlier.dedup();
    for (version, machine) in earlier {
        let measured = store.records.iter().filter(|record| record.run() == (version, machine));
        let names: Vec<String> = measured.map(|record| format!("`{}`", record.name)).collect();
        put(
            text,
            format_args!(
                "{} of them were measured with {version} on {machine}: {}.\n\n",
                names.len(),
                names.join(", ")
            ),
        );
    }
}

/// What plain programs reach here.
fn limits(text: &mut String, limits: &[Limit]) {
    if limits.is_empty() {
        return;
    }
    put(
        text,
        format_args!("## Limits of the machine\n\n{LIMITS}\n| what | median (least - most) |\n|---|---|\n"),
    );
    for limit in limits {
        let number = |value: Option<f64>| value.map_or("-".to_owned(), number);
        let (least, most) =
            (limit.values.iter().copied().reduce(f64::min), limit.values.iter().copied().reduce(f64::max));
        let middle = number(median(limit.values.clone()));
        put(text, format_args!("| {} | {middle} ({} - {}) |\n", limit.what, number(least), number(most)));
    }
    text.push('\n');
}

/// How long writes take without a server.
fn floors(text: &mut String, records: &[Record]) {
    let rows: Vec<String> = records.iter().filter_map(floor).collect();
    if !rows.is_empty() {
        put(text, format_args!("{FLOORS}\n{}\n", rows.concat()));
    }
}

/// A row of an open loop that the shortest program was measured with.
fn floor(record: &Record) -> Option<String> {
    let floor = median(values(&record.ours, MINIMAL_P99_US))?;
    let (ours, theirs) = (median(values(&record.ours, P99_US))?, median(values(&record.theirs, P99_US))?);
    let share = short(floor / theirs);
    Some(format!(
        "| `{}` | {} | {} | {} | {share} |\n",
        record.name,
        number(floor),
        number(ours),
        number(theirs)
    ))
}

fn group_table<'a>(text: &mut String, name: &str, records: impl Iterator<Item = &'a Record>) {
    put(
        text,
        format_args!(
            "## {name}\n\n| workload | figure | Zoolog | peer | ratio of the medians (range over paired runs) |\n|---|---|---|---|---|\n"
        ),
    );
    for record in records {
        for (index, comparison) in comparisons(record).iter().enumerate() {
            let workload = if index == 0 { format!("`{}`", record.name) } else { String::new() };
            row(text, &workload, comparison);
        }
    }
    text.push('\n');
}

fn row(text: &mut String, workload: &str, comparison: &Comparison<'_>) {
    put(
        text,
        format_args!(
            "| {workload} | {} | {} | {} | {} |\n",
            comparison.figure,
            number(comparison.ours),
            comparison.theirs.map_or("-".to_owned(), number),
            ratio(comparison.ratio_of_medians())
        ),
    );
}

pub(crate) fn ratio(ratio: Option<Ratio>) -> String {
    match ratio {
        None => "-".to_owned(),
        Some(Ratio { median, least, most }) => {
            format!("{} ({} - {})", short(median), short(least), short(most))
        }
    }
}

/// Two digits behind the point, or as many as a small number needs to be told from zero.
fn short(value: f64) -> String {
    if value >= 0.1 { format!("{value:.2}") } else { format!("{value:.3}") }
}

/// Whole numbers with separators from a hundred on.
pub(crate) fn number(value: f64) -> String {
    if value < 10.0 {
        return format!("{value:.2}");
    }
    if value < 100.0 {
        return format!("{value:.1}");
    }
    let digits = format!("{value:.0}");
    let mut grouped = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// The day of a time in milliseconds since 1970, in UTC: year-month-day.
fn day(ms: i64) -> String {
    const MS_PER_DAY: i64 = 86_400_000;
    // Counted from 1 March of the year 0, so that a leap day is the last of its year.
    let days = ms.div_euclid(MS_PER_DAY) + 719_468;
    let era = days.div_euclid(146_097);
    let of_era = days.rem_euclid(146_097);
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * of_year + 2) / 153;
    let day = of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    let year = year_of_era + era * 400 + i64::from(month <= 2);
    format!("{year:04}-{month:02}-{day:02}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figure;
    use crate::server::Kind;
    use crate::workload::Workload;

    #[test]
    fn days_of_times() {
        let cases = [
            (0, "1970-01-01"),
            (951_782_400_000, "2000-02-29"),
            (1_709_251_199_999, "2024-02-29"),
            (1_709_251_200_000, "2024-03-01"),
            (1_795_395_600_000, "2026-11-23"),
        ];
        for (ms, expected) in cases {
            assert_eq!(day(ms), expected);
        }
    }

    #[test]
    fn numbers_for_readers() {
        let cases = [(0.5, "0.50"), (12.34, "12.3"), (999.6, "1,000"), (1_234_567.0, "1,234,567")];
        for (value, expected) in cases {
            assert_eq!(number(value), expected);
        }
    }

    #[test]
    fn the_page_says_what_is_reached_and_what_is_not() {
        let workload = Workload::new("zk/set/x", Kind::ZooKeeper, 1, |_, _| Ok(Vec::new()))
            .goal("writes", "per second", 2.0)
            .goal("tail", "p99 us", 1.0 / 3.0);
        let mut record = Record::new(&workload, true, 0);
        let turn = |speed, tail| vec![Figure::higher("per second", speed), Figure::lower("p99 us", tail)];
        record.ours = vec![turn(3_000.0, 50.0)];
        record.ours[0].push(Figure::lower(MINIMAL_P99_US, 40.0));
        record.theirs = vec![turn(1_000.0, 100.0)];
        let limits = vec![Limit { what: "a flush, us".to_owned(), values: vec![300.0, 100.0, 200.0] }];
        let store = Store { records: vec![record], limits, ..Store::default() };
        let text = text(&store);
        assert!(text.contains("| a flush, us | 200 (100 - 300) |"), "{text}");
        assert!(text.contains("| `zk/set/x` | 40.0 | 50.0 | 100 | 0.40 |"), "{text}");
        assert!(text.contains("## Goals: 1 of 2 reached"), "{text}");
        assert!(
            text.contains("workloads failed or were not measured: `zk/create/100B/32x32/1node`, "),
            "{text}"
        );
        assert!(text.contains(
            "| writes | `zk/set/x` | per second | ZooKeeper | at least 2 | 3.00 (3.00 - 3.00) | yes |"
        ));
        assert!(text.contains("| at most 1/3 | 0.50 (0.50 - 0.50) | **no** |"));
        assert!(text.contains("| `zk/set/x` | per second | 3,000 | 1,000 | 3.00 (3.00 - 3.00) |"));
    }
}
