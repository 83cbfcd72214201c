//! The plots: horizontal bars on a logarithmic scale, ours and the peer's, as SVG.
use super::figures::{GET_P99_US, P50_US, PER_CPU_SECOND, SET_P99_US};
use super::ratios::goal_results;
use super::store::Store;
use super::tables::number;
use super::workload::Workload;
use anyhow::{Result, anyhow};
use plotters::backend::SVGBackend;
use plotters::coord::Shift;
use plotters::drawing::{DrawingArea, IntoDrawingArea};
use plotters::element::{PathElement, Rectangle, Text};
use plotters::style::{Color, IntoFont, RGBColor, ShapeStyle, TextStyle, WHITE};
use std::path::Path;

/// The directory of the plots and tables, below the root of the checkout.
pub(crate) const DIRECTORY: &str = "bench/results";
/// The plot of the goals.
pub(crate) const HEADLINE: &str = "headline.svg";
/// The others, with their titles.
pub(crate) const OTHERS: [(&str, &str); 2] = [
    ("cpu.svg", "Operations per second of server CPU (more is better)"),
    ("latency.svg", "Latency in microseconds (less is better)"),
];

const OURS: RGBColor = RGBColor(15, 118, 110);
const THEIRS: RGBColor = RGBColor(160, 160, 160);
const GOAL: RGBColor = RGBColor(200, 50, 50);
const TEXT_COLOR: RGBColor = RGBColor(40, 40, 40);
const GRID: RGBColor = RGBColor(225, 225, 225);
const WIDTH: i32 = 960;
/// The margins for the labels, and for the numbers after the bars.
const LEFT: i32 = 420;
const RIGHT: i32 = 90;
const TOP: i32 = 64;
const BOTTOM: i32 = 14;
const BAR: i32 = 11;
const GAP: i32 = 7;
const FONT: i32 = 12;
const TITLE_FONT: i32 = 16;

pub(crate) type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// One label with its bars.
struct Row {
    label: String,
    ours: f64,
    theirs: Option<f64>,
    /// A mark on the scale.
    goal: Option<f64>,
}

/// What the bars of a plot are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// Ours and the peer's value, from the left.
    Pairs,
    /// The factor by which Zoolog is better: to the right of 1 if it is better, to the left if it is worse.
    Advantages,
}

/// Draws all plots.
pub(crate) fn draw(store: &Store, workloads: &[Workload], directory: &Path) -> Result<()> {
    let title =
        "How many times better than the peer, by the weakest workload of each goal; the mark is the goal";
    bars(&directory.join(HEADLINE), title, &headline(store, workloads), Form::Advantages)?;
    let [cpu, latency] = OTHERS;
    let plots =
        [(cpu, rows(store, &[PER_CPU_SECOND])), (latency, rows(store, &[P50_US, GET_P99_US, SET_P99_US]))];
    plots.iter().try_for_each(|((name, title), rows)| bars(&directory.join(name), title, rows, Form::Pairs))
}

/// The weakest workload of every row of the goals table that is measured against a peer.
fn headline(store: &Store, workloads: &[Workload]) -> Vec<Row> {
    let results = goal_results(store, workloads);
    let mut weakest: Vec<&super::ratios::GoalResult<'_>> = Vec::new();
    for one in results.iter().filter(|one| one.goal.baseline.is_none()) {
        match weakest
            .iter_mut()
            .find(|other| other.goal.row == one.goal.row && other.against() == one.against())
        {
            Some(other) if one.share() < other.share() => *other = one,
            Some(_) => {}
            None => weakest.push(one),
        }
    }
    let row = |one: &&super::ratios::GoalResult<'_>| Row {
        label: format!("{} ({})", one.goal.row, one.against()),
        ours: one.better.advantage(one.ratio.median),
        theirs: None,
        goal: Some(one.wanted()),
    };
    weakest.iter().map(row).collect()
}

/// The named figures of the workloads that have them.
fn rows(store: &Store, figures: &[&str]) -> Vec<Row> {
    let mut rows = Vec::new();
    for record in &store.records {
        for figure in figures {
            let Some(found) = record.comparison(figure) else {
                continue;
            };
            let label =
                if figures.len() == 1 { record.name.clone() } else { format!("{} {figure}", record.name) };
            rows.push(Row { label, ours: found.ours, theirs: found.theirs, goal: None });
        }
    }
    rows
}

/// A logarithmic scale.
struct Scale {
    low: f64,
    high: f64,
}

impl Scale {
    fn of(rows: &[Row]) -> Scale {
        let values = || {
            rows.iter()
                .flat_map(|row| [Some(row.ours), row.theirs, row.goal])
                .flatten()
                .filter(|value| *value > 0.0)
        };
        let low = values().fold(f64::INFINITY, f64::min).log10().floor();
        let high = values().fold(0.0, f64::max).log10().ceil();
        if low.is_finite() && high > low { Scale { low, high } } else { Scale { low: 0.0, high: 1.0 } }
    }

    fn x(&self, value: f64) -> i32 {
        let share = (value.log10().clamp(self.low, self.high) - self.low) / (self.high - self.low);
        LEFT + (share * f64::from(WIDTH - LEFT - RIGHT)) as i32
    }
}

fn bars(path: &Path, title: &str, rows: &[Row], form: Form) -> Result<()> {
    let step = if form == Form::Pairs { 2 * BAR + GAP } else { BAR + GAP };
    let height = TOP + step * i32::try_from(rows.len())? + BOTTOM;
    let area = SVGBackend::new(path, (WIDTH as u32, height as u32)).into_drawing_area();
    let drawn = (|| {
        area.fill(&WHITE)?;
        let scale = Scale::of(rows);
        grid(&area, &scale, height)?;
        write(&area, title, (GAP, GAP), TITLE_FONT, TEXT_COLOR)?;
        if form == Form::Pairs {
            legend(&area)?;
        }
        for (index, row) in rows.iter().enumerate() {
            let top = TOP + step * index as i32;
            write(&area, &row.label, (GAP, top), FONT, TEXT_COLOR)?;
            match form {
                Form::Pairs => pair(&area, &scale, row, top)?,
                Form::Advantages => advantage(&area, &scale, row, top)?,
            }
        }
        area.present()
    })();
    drawn.map_err(|error| anyhow!("drawing {}: {error}", path.display()))
}

pub(crate) type DrawResult<'a> = std::result::Result<
    (),
    plotters::drawing::DrawingAreaErrorKind<<SVGBackend<'a> as plotters::backend::DrawingBackend>::ErrorType>,
>;

fn write<'a>(area: &Area<'a>, text: &str, at: (i32, i32), size: i32, color: RGBColor) -> DrawResult<'a> {
    let style = TextStyle::from(("sans-serif", size).into_font()).color(&color);
    area.draw(&Text::new(text.to_owned(), at, style))
}

fn bar<'a>(area: &Area<'a>, ends: (i32, i32), top: i32, color: RGBColor) -> DrawResult<'a> {
    area.draw(&Rectangle::new([(ends.0, top), (ends.1, top + BAR - 1)], color.filled()))
}

fn pair<'a>(area: &Area<'a>, scale: &Scale, row: &Row, top: i32) -> DrawResult<'a> {
    let values = [(Some(row.ours), top, OURS), (row.theirs, top + BAR, THEIRS)];
    for (value, top, color) in values {
        let Some(value) = value else { continue };
        let end = scale.x(value);
        bar(area, (LEFT, end), top, color)?;
        write(area, &number(value), (end + 4, top - 1), FONT, TEXT_COLOR)?;
    }
    Ok(())
}

fn advantage<'a>(area: &Area<'a>, scale: &Scale, row: &Row, top: i32) -> DrawResult<'a> {
    let (even, end) = (scale.x(1.0), scale.x(row.ours));
    bar(area, (even.min(end), even.max(end)), top, OURS)?;
    let mut right = even.max(end);
    if let Some(goal) = row.goal {
        let x = scale.x(goal);
        let style = ShapeStyle::from(&GOAL).stroke_width(2);
        area.draw(&PathElement::new([(x, top - 2), (x, top + BAR + 1)], style))?;
        right = right.max(x);
    }
    write(area, &number(row.ours), (right + 6, top - 1), FONT, TEXT_COLOR)
}

fn grid<'a>(area: &Area<'a>, scale: &Scale, height: i32) -> DrawResult<'a> {
    for power in scale.low as i32..=scale.high as i32 {
        let value = 10_f64.powi(power);
        let x = scale.x(value);
        area.draw(&PathElement::new([(x, TOP - 8), (x, height - BOTTOM)], GRID))?;
        let label = if power < 0 { value.to_string() } else { format!("{value:.0}") };
        write(area, &label, (x + 2, TOP - 22), FONT, TEXT_COLOR)?;
    }
    Ok(())
}

fn legend<'a>(area: &Area<'a>) -> DrawResult<'a> {
    for (index, (name, color)) in [("Zoolog", OURS), ("peer", THEIRS)].into_iter().enumerate() {
        let left = WIDTH - 180 + 90 * index as i32;
        area.draw(&Rectangle::new([(left, GAP + 2), (left + BAR, GAP + 2 + BAR)], color.filled()))?;
        write(area, name, (left + BAR + 4, GAP + 2), FONT, TEXT_COLOR)?;
    }
    Ok(())
}
