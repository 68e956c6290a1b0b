//! A node as a program: start, settings, signals, limits, packages and upgrades.

mod commands;
mod format_switch;
mod history_upgrade;
mod lost_log_lines;
mod manual;
mod memory_limit;
mod metrics_faults;
mod mixed_versions;
mod ordinary_settings;
mod packaging;
mod random_input;
mod rolling;
mod script;
mod secured_start;
mod signals;
mod startup;
mod systemd;
