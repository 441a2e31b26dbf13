//! The queries about capacity. Each is one file, and one line in `ALL`.

mod forecast;
mod node_row;
mod nodes;
mod nodes_list;
mod rightsize;
mod volume;

use actions::query::Query;

pub use self::forecast::{ForecastValue, PeakQuestion, forecast_peak};
pub use volume::volume_forecast;

pub(crate) const ALL: &[&dyn Query] =
    &[&forecast::ForecastLoad, &rightsize::Rightsize, &nodes_list::NodesList, &nodes::NodesForecast];
