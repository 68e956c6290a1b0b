//! Standard output: values, lines and tables, for terminals and for pipes.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::{Duration, UNIX_EPOCH};

use conclave_base::platform::files;
use conclave_base::util::text::escape_controls;
use indicatif::{ProgressBar, ProgressStyle};

use crate::tool::{Status, ToolError};

pub fn print(bytes: &[u8]) -> Result<(), ToolError> {
    let mut out = io::stdout().lock();
    out.write_all(bytes)
        .and_then(|()| out.flush())
        .map_err(|error| {
            let status = match error.kind() {
                io::ErrorKind::BrokenPipe => Status::ReaderGone,
                _ => Status::Disk,
            };
            ToolError::new(status, format!("standard output: {error}"))
        })
}

pub fn print_line(text: &str) -> Result<(), ToolError> {
    print(format!("{}\n", text.trim_end_matches('\n')).as_bytes())
}

/// Prints a value as it is. A terminal gets control characters escaped, and a final line end.
pub(crate) fn print_value(value: &[u8]) -> Result<(), ToolError> {
    if !io::stdout().is_terminal() {
        return print(value);
    }
    let text = value
        .utf8_chunks()
        .map(|it| format!("{}{}", it.valid(), it.invalid().escape_ascii()));
    let text: String = text.collect();
    print((Vec::from_iter(text.lines().map(escape_line)).join("\n") + "\n").as_bytes())
}

/// Escapes all control characters but tabs.
pub(crate) fn escape_line(line: &str) -> String {
    Vec::from_iter(line.split('\t').map(escape_controls)).join("\t")
}

/// Prints rows in parts. A terminal gets headings and aligned columns, a pipe gets tabs.
pub(crate) struct Table<const N: usize> {
    headings: Option<[&'static str; N]>,
    widths: [usize; N],
    is_aligned: bool,
}

impl<const N: usize> Table<N> {
    pub(crate) fn new(headings: [&'static str; N]) -> Self {
        let is_aligned = io::stdout().is_terminal();
        Self {
            headings: is_aligned.then_some(headings),
            widths: [0; N],
            is_aligned,
        }
    }

    pub(crate) fn print(
        &mut self,
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Result<(), ToolError> {
        let mut rows: Vec<_> = rows
            .into_iter()
            .map(|row| row.map(|it| escape_controls(&it)))
            .collect();
        if let Some(headings) = self.headings.take_if(|_| !rows.is_empty()) {
            rows.insert(0, headings.map(str::to_owned));
        }
        for (column, width) in self.widths.iter_mut().enumerate().take(N - 1) {
            *width = rows
                .iter()
                .map(|row| row[column].chars().count())
                .fold(*width, usize::max);
        }
        let line = |row: &[String; N]| match self.is_aligned {
            true => {
                let cells = row
                    .iter()
                    .zip(self.widths)
                    .map(|(cell, width)| format!("{cell:width$}"));
                cells.collect::<Vec<_>>().join("  ") + "\n"
            }
            false => row.join("\t") + "\n",
        };
        print(rows.iter().map(line).collect::<String>().as_bytes())
    }
}

/// Writes a time in whole seconds, rounded up, or `-`.
pub(crate) fn seconds(time: Option<Duration>) -> String {
    time.map_or("-".to_owned(), |time| {
        format!("{}s", time.as_millis().div_ceil(1_000))
    })
}

/// Writes milliseconds since 1970 as in RFC 3339.
pub(crate) fn wall_time(milliseconds: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(milliseconds)).to_string()
}

/// Returns a progress bar on standard error. It is drawn only on a terminal.
pub(crate) fn progress(keys: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:40} {human_pos} of {human_len} keys");
    let bar = ProgressBar::new(keys).with_finish(indicatif::ProgressFinish::AndClear);
    bar.with_style(style.expect("the template is valid"))
}

/// Makes a file private to which standard output is redirected: the shell has created it with its umask.
pub fn make_output_private() {
    if let Ok(output) = files::standard_output()
        && files::is_on_disk(&output).unwrap_or(false)
    {
        // Best effort: the file may be another user's.
        drop(files::set_file_mode(&output, files::PRIVATE_FILE_MODE));
    }
}
