//! A node as a program: start, settings, signals, limits, packages and upgrades.

mod commands;
mod failed_export;
mod folder_parts;
mod login;
mod login_command;
mod lost_log_lines;
pub(crate) mod manual;
mod memory_limit;
mod metrics_faults;
mod ordinary_settings;
mod packaging;
mod random_input;
pub(crate) mod rolling;
pub(crate) mod script;
mod secured_start;
mod signals;
mod startup;
mod systemd;
