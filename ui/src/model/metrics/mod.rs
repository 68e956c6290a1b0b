//! Pure logic of the Metrics screen: chart definitions, geometry, units and the sample window.

pub mod catalogue;
pub mod chart;
pub mod plot;
pub mod table;
pub mod unit;
pub mod window;
