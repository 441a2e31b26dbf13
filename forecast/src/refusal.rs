use crate::Forecast;

/// Why Petrel cannot give a reliable forecast.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum ForecastRefusal {
    /// The series has too few values to fit a forecast and to test it.
    #[error(
        "the history is too short: {have} values, but this horizon needs {need}; choose a shorter horizon"
    )]
    TooShort {
        /// Number of values, without gaps.
        have: usize,
        need: usize,
    },
    /// More than half of the values are missing.
    #[error("too many gaps: {missing} of {total} values are missing; fill them or use a longer time step")]
    TooGappy { missing: usize, total: usize },
    #[error("cannot forecast {horizon} steps; choose 1 to {most}")]
    Horizon { horizon: usize, most: usize },
    /// The errors in the backtest were almost as large as the load,
    /// and hardly smaller than those of always predicting the median.
    #[error("the load is too random: past forecasts were off by {:.0} % of the load, no better than always predicting the median", wape * 100.0)]
    TooRandom {
        /// The mean absolute error in the backtest, divided by the mean absolute value.
        wape: f64,
        /// The unreliable forecast, for callers that want to show it anyway.
        forecast: Box<Forecast>,
    },
}

impl ForecastRefusal {
    pub fn anyway(self) -> Option<Forecast> {
        match self {
            ForecastRefusal::TooRandom { forecast, .. } => Some(*forecast),
            _ => None,
        }
    }
}
