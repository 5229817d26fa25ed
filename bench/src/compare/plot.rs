//! The SVG plot of a busy partition's throughput against the number of idle partitions.

use anyhow::{Result, ensure};
use plotters::prelude::*;

use super::clusters::Subject;
use super::results::{number, with_separators};
use super::statistics::Summary;

const FONT: (&str, i32) = ("sans-serif", 17);

/// One line of the plot.
pub struct Series {
    pub subject: Subject,
    pub name: String,
    /// The number of idle partitions, and the requests per second beside them.
    pub points: Vec<(i32, Summary)>,
}

/// Draws medians as lines and ranges as bars.
pub fn render(all: &[Series]) -> Result<String> {
    ensure!(!all.is_empty(), "there is nothing to plot, because every measurement failed");
    let points = || all.iter().flat_map(|series| &series.points);
    let right = points().map(|(idle, _)| *idle).fold(1, i32::max);
    let top = points().map(|(_, rate)| rate.max).fold(1.0, f64::max);
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (760, 440)).into_drawing_area();
        // An opaque background keeps the plot legible on dark pages.
        area.fill(&WHITE)?;
        // The space above the highest point is for the legend.
        let mut chart = ChartBuilder::on(&area)
            .caption("One busy partition beside idle ones: median and range", ("sans-serif", 21))
            .margin(16)
            .x_label_area_size(48)
            .y_label_area_size(76)
            .build_cartesian_2d(-right / 40..right + right / 10, 0.0..top * 1.4)?;
        chart
            .configure_mesh()
            .max_light_lines(1)
            .light_line_style(TRANSPARENT)
            .bold_line_style(BLACK.mix(0.1))
            .label_style(FONT)
            .x_desc("Idle partitions, replication factor 3")
            .y_desc("Produce requests per second")
            .x_label_formatter(&|idle| with_separators(*idle as u64))
            .y_label_formatter(&|rate| with_separators(*rate as u64))
            .draw()?;
        for Series { subject, name, points } in all {
            let color = color(*subject);
            let stroke = color.stroke_width(2);
            let medians: Vec<_> = points.iter().map(|(idle, rate)| (*idle, rate.median)).collect();
            chart
                .draw_series([PathElement::new(medians.clone(), stroke)])?
                .label(name)
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], stroke));
            chart.draw_series(points.iter().map(|(idle, rate)| {
                PathElement::new([(*idle, rate.min), (*idle, rate.max)], stroke)
            }))?;
            chart.draw_series(medians.iter().map(|at| Circle::new(*at, 4, color.filled())))?;
            if *subject != Subject::Baseline {
                chart.draw_series(medians.iter().map(|at| {
                    let style = FONT.into_font().color(&color);
                    EmptyElement::at(*at) + Text::new(number(at.1), (7, -18), style)
                }))?;
            }
        }
        chart
            .configure_series_labels()
            .position(SeriesLabelPosition::UpperRight)
            .background_style(WHITE)
            .label_font(FONT)
            .draw()?;
        area.present()?;
    }
    Ok(svg)
}

/// Colors that remain distinct with color vision deficiencies.
fn color(subject: Subject) -> RGBColor {
    match subject {
        Subject::Reference => RGBColor(0xc4, 0x50, 0x00),
        Subject::Highwater => RGBColor(0x00, 0x66, 0xb2),
        Subject::Baseline => RGBColor(0x99, 0x99, 0x99),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plot_has_every_median_and_an_escaped_name() {
        let rate = |median| Summary { median, min: median - 9., max: median + 9. };
        let points = vec![(0, rate(4321.)), (4000, rate(1234.))];
        let series = Series { subject: Subject::Reference, name: "<old>".into(), points };
        let svg = render(&[series]).unwrap();
        for text in ["4,321", "1,234", "&lt;old&gt;"] {
            assert!(svg.contains(text), "{text} is missing");
        }
    }
}
