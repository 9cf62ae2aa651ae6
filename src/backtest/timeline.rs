//! Draws timelines as inline SVG: the health of each probe, the labelled outages and the failovers.

use std::fmt::Write as _;

use super::history::{History, Series};
use kernel::model::{Health, WallTime};
use providers::sdk::sanitize::escape::html as escape;

/// The width of the plot area in SVG units. No span is drawn narrower than one unit.
const WIDTH: usize = 1000;
/// The width of the label column.
const LABEL_WIDTH: usize = 170;
const LANE_HEIGHT: usize = 22;
/// Maximum number of probe lanes. More would be unreadable.
const MAX_LANES: usize = 40;

/// A labelled time span.
pub(super) struct Span {
    pub(super) from: i64,
    pub(super) to: i64,
    pub(super) label: String,
}

/// A lane of point events.
pub(super) struct Marks<'a> {
    pub(super) name: &'a str,
    /// Each event's time, whether it was a true failover (`None` if unknown), and its label.
    pub(super) at: Vec<(i64, Option<bool>, String)>,
}

/// Draws the period from `from` to `to`, in milliseconds since 1970.
pub(super) fn draw(history: &History, (from, to): (i64, i64), outages: &[Span], marks: &[Marks<'_>]) -> String {
    let scale = Scale { from, to: to.max(from + 1) };
    let visible: Vec<&Series> = history.series.values().take(MAX_LANES).collect();
    let lanes = visible.len() + marks.len() + 1;
    let height = lanes * LANE_HEIGHT + 24;
    let mut svg = format!(
        "<svg viewBox=\"0 0 {} {height}\" role=\"img\" aria-label=\"From {} to {}\">\n",
        LABEL_WIDTH + WIDTH,
        WallTime(from),
        WallTime(to)
    );
    for outage in outages.iter().filter(|outage| outage.from <= to && outage.to >= from) {
        let (x, width) = scale.span(outage.from, outage.to);
        let plot_height = height - 24;
        draw_rect(&mut svg, "outage", Rect { x, y: 0.0, width, height: plot_height as f64 }, &outage.label);
    }
    for (lane, series) in visible.iter().enumerate() {
        draw_label(&mut svg, lane, series.probe.as_str());
        for (start, end, health) in downsample(series, &scale) {
            let class = match health {
                Health::Up => "up",
                Health::Down => "down",
                Health::Unknown => "unknown",
            };
            let label = format!("{} {health}, {} to {}", series.probe, WallTime(start), WallTime(end));
            let (x, width) = scale.span(start, end);
            draw_rect(&mut svg, class, Rect { x, y: (lane * LANE_HEIGHT + 4) as f64, width, height: 14.0 }, &label);
        }
    }
    draw_label(&mut svg, visible.len(), "labelled");
    for outage in outages.iter().filter(|outage| outage.from <= to && outage.to >= from) {
        let (x, width) = scale.span(outage.from, outage.to);
        draw_rect(
            &mut svg,
            "label",
            Rect { x, y: (visible.len() * LANE_HEIGHT + 7) as f64, width, height: 8.0 },
            &outage.label,
        );
    }
    for (index, lane) in marks.iter().enumerate() {
        let lane_at = visible.len() + 1 + index;
        draw_label(&mut svg, lane_at, lane.name);
        for (at, genuine, label) in lane.at.iter().filter(|(at, _, _)| (from..=to).contains(at)) {
            let class = match genuine {
                Some(true) => "right",
                Some(false) => "wrong",
                None => "trip",
            };
            let (x, y) = (scale.x(*at), lane_at * LANE_HEIGHT + 11);
            let _ = writeln!(
                svg,
                "<circle class=\"{class}\" cx=\"{x:.1}\" cy=\"{y}\" r=\"5\"><title>{}</title></circle>",
                escape(label)
            );
        }
    }
    draw_axis(&mut svg, &scale, height);
    svg.push_str("</svg>\n");
    svg
}

struct Scale {
    from: i64,
    to: i64,
}

impl Scale {
    fn x(&self, at: i64) -> f64 {
        let at = at.clamp(self.from, self.to);
        LABEL_WIDTH as f64 + (at - self.from) as f64 / (self.to - self.from) as f64 * WIDTH as f64
    }

    /// Returns the position and width of a span. The width is at least 1, so that it stays visible.
    fn span(&self, from: i64, to: i64) -> (f64, f64) {
        let (left, right) = (self.x(from), self.x(to));
        (left, (right - left).max(1.0))
    }

    /// Returns the instant at which a column starts.
    fn column(&self, column: usize) -> i64 {
        let part = i128::from(self.to - self.from) * column as i128 / WIDTH as i128;
        self.from.saturating_add(i64::try_from(part).unwrap_or(0))
    }
}

/// Merges the spans of a series to the plot's resolution. Each column shows its worst health, so that short outages
/// stay visible.
fn downsample(series: &Series, scale: &Scale) -> Vec<(i64, i64, Health)> {
    let exact = series.health_spans(scale.from, scale.to);
    if exact.len() <= WIDTH {
        return exact;
    }
    let rank = |health: Health| match health {
        Health::Up => 0,
        Health::Unknown => 1,
        Health::Down => 2,
    };
    let mut merged: Vec<(i64, i64, Health)> = Vec::new();
    let mut next = 0;
    for column in 0..WIDTH {
        let (start, end) = (scale.column(column), scale.column(column + 1));
        while exact.get(next).is_some_and(|span| span.1 <= start) {
            next += 1;
        }
        let overlapping = exact[next.min(exact.len())..].iter().take_while(|span| span.0 < end);
        let Some(worst) = overlapping.map(|span| span.2).max_by_key(|health| rank(*health)) else { continue };
        match merged.last_mut() {
            Some(last) if last.2 == worst && last.1 == start => last.1 = end,
            _ => merged.push((start, end, worst)),
        }
    }
    merged
}

struct Rect {
    x: f64,
    y: f64,
    width: f64,
    height: f64,
}

fn draw_rect(svg: &mut String, class: &str, rect: Rect, label: &str) {
    let Rect { x, y, width, height } = rect;
    let _ = writeln!(
        svg,
        "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{y:.0}\" width=\"{width:.1}\" height=\"{height:.0}\"><title>{}</title></rect>",
        escape(label)
    );
}

fn draw_label(svg: &mut String, lane: usize, name: &str) {
    // The full name appears in the tables and in each span's tooltip.
    let short: String =
        if name.chars().count() > 24 { name.chars().take(23).chain(['…']).collect() } else { name.into() };
    let _ = writeln!(svg, "<text x=\"0\" y=\"{}\">{}</text>", lane * LANE_HEIGHT + 15, escape(&short));
}

/// Draws the time axis with five ticks.
fn draw_axis(svg: &mut String, scale: &Scale, height: usize) {
    for tick in 0..=4 {
        let at = scale.column(tick * WIDTH / 4);
        let text = WallTime(at).to_string();
        let text = text.split('.').next().unwrap_or_default().replace('T', " ");
        let anchor = match tick {
            0 => "start",
            4 => "end",
            _ => "middle",
        };
        let _ = writeln!(
            svg,
            "<text class=\"axis\" x=\"{:.1}\" y=\"{}\" text-anchor=\"{anchor}\">{text}</text>",
            scale.x(at),
            height - 6
        );
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::history::Point;
    use super::*;

    fn flapping(samples: i64) -> History {
        let points = (0..samples).map(|index| Point {
            at: index * 1000,
            health: if index % 2 == 0 { Health::Up } else { Health::Down },
            latency: None,
            cause: None,
        });
        History::new([Series::new("api".into(), points.collect(), Duration::from_secs(1))]).expect("some")
    }

    #[test]
    fn downsampling_keeps_short_outages_visible() {
        let history = flapping(100_000);
        let svg = draw(&history, (history.from, history.to), &[], &[]);
        assert!(svg.matches("<rect").count() <= WIDTH, "{}", svg.matches("<rect").count());
        assert!(svg.contains("class=\"down\""));
        let history = flapping(10);
        let svg = draw(&history, (history.from, history.to), &[], &[]);
        assert_eq!(svg.matches("<rect").count(), 9);
    }

    #[test]
    fn marks_and_outages_are_clipped_to_range() {
        let history = flapping(10);
        let outage = |from, to| Span { from, to, label: "a <b>".into() };
        let marks =
            Marks { name: "as configured", at: vec![(5000, Some(false), "x".into()), (90_000, None, "y".into())] };
        let svg = draw(&history, (0, 9000), &[outage(4000, 6000), outage(20_000, 30_000)], &[marks]);
        assert_eq!(svg.matches("class=\"outage\"").count(), 1);
        assert_eq!(svg.matches("<circle").count(), 1);
        assert!(svg.contains("a &lt;b&gt;") && !svg.contains("<b>"));
        assert!(svg.contains("class=\"wrong\" cx=\"725.6\""), "{svg}");
    }
}
