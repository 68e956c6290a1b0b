//! The text field of a value, with line numbers, colours, and a fault on its line.
//!
//! The colours are a second layer behind a field whose own text is transparent. That layer has only
//! the lines that are visible.

use leptos::{html, prelude::*};

use crate::{
    browser::{after, capture_tab, indent_by_key, listen},
    model::value::{
        highlight::coloured_lines,
        marked_line::MarkedLine,
        syntax::{SyntaxFault, SyntaxRule, ValueFormat},
    },
    parts::{Icon, Line, Span, aria, colour_spans},
};

/// Largest text that gets colours, bytes.
const MAX_COLOURED_BYTES: usize = 64 << 10;
/// Height of a line in pixels, as in the style sheet, and the lines that fill any screen.
const LINE_PX: usize = 22;
const SCREEN_LINES: usize = 150;

#[component]
pub(in crate::pages::keys) fn TextArea(
    text: Memo<String>,
    rule: Memo<SyntaxRule>,
    label: String,
    testid: &'static str,
    /// The id of the hint about the Tab key.
    hint: &'static str,
    #[prop(into)] on_input: Callback<String>,
    #[prop(optional, into)] is_read_only: Signal<bool>,
    /// The text is only the beginning of the value, so it is not checked.
    #[prop(optional, into)]
    is_part: Signal<bool>,
) -> impl IntoView {
    let field = NodeRef::<html::Textarea>::new();
    // The scroll offset from the left and from the top, pixels.
    let scrolled = RwSignal::new((0, 0));
    let first = Memo::new(move |_| usize::try_from(scrolled.get().1).unwrap_or(0) / LINE_PX);
    let count = Memo::new(move |_| text.read().bytes().filter(|byte| *byte == b'\n').count() + 1);
    let format = move || {
        rule.get()
            .format
            .filter(|_| text.read().len() <= MAX_COLOURED_BYTES)
    };
    let colours = move || Some(colours(format()?, &text.read(), first.get()));
    let marked = Memo::new(move |_| {
        let text = text.read();
        let rule = Some(rule.get()).filter(|_| !is_part.get())?;
        Some(MarkedLine::of(&text, rule.fault(&text)?))
    });
    show_text(field, text);
    let is_told = is_message_in_sight(field, marked, scrolled);
    let sentence = move || marked.get().map_or(String::new(), |it| it.fault.sentence());
    let note_scroll = move || {
        scrolled.set(
            field
                .get_untracked()
                .map_or((0, 0), |it| (it.scroll_left(), it.scroll_top())),
        )
    };
    let fault_id = format!("{testid}-fault");
    let described_by = format!("{fault_id} {hint}");
    view! {
        <div
            class="value-text"
            data-coloured=move || format().is_some()
            data-told=move || is_told.get()
            style=("--digits", move || count.get().to_string().len().to_string())
            style=("--first", move || first.get().to_string())
            style=("--left", move || format!("{}px", scrolled.get().0))
            style=("--scrolled", move || format!("{}px", scrolled.get().1))
        >
            <div class="value-numbers" aria-hidden="true"><pre>{move || numbers(first.get(), count.get())}</pre></div>
            {move || marked.get().map(marked_line)}
            <div class="value-colours" data-testid="value-colours" aria-hidden="true"><pre>{colours}</pre></div>
            <textarea
                node_ref=field
                class="value-field mono"
                data-testid=testid
                aria-label=label
                aria-describedby=described_by
                aria-invalid=move || aria(marked.read().is_some())
                spellcheck="false"
                autocapitalize="off"
                autocomplete="off"
                wrap="off"
                readonly=move || is_read_only.get()
                on:scroll=move |_| note_scroll()
                on:focus=move |_| note_scroll()
                on:keydown=indent_by_key
                on:blur=move |event| capture_tab(&event)
                on:pointerdown=move |event| capture_tab(&event)
                on:input=move |event| on_input.run(event_target_value(&event))
            ></textarea>
        </div>
        <div class="value-fault" id=fault_id><Line testid="value-fault" role="status" text=sentence /></div>
    }
    .into_any()
}

/// Returns the visible line numbers: those after the first `skipped` of `count` lines.
fn numbers(skipped: usize, count: usize) -> String {
    let visible = (skipped + 1..=count).take(SCREEN_LINES);
    visible.fold(String::new(), |all, line| all + &line.to_string() + "\n")
}

fn colours(format: ValueFormat, text: &str, skipped: usize) -> AnyView {
    colour_spans(coloured_lines(format, text, skipped, SCREEN_LINES))
}

/// Keeps the field's text equal to `text`. The cursor starts at the top.
fn show_text(field: NodeRef<html::Textarea>, text: Memo<String>) {
    Effect::new(move |was_filled: Option<bool>| {
        let Some(field) = field.get() else {
            return false;
        };
        // Setting the same text again would move the cursor, and end an input method's composition.
        if field.value() != *text.read() {
            field.set_value(&text.read());
        }
        if was_filled != Some(true) {
            drop(field.set_selection_range(0, 0));
        }
        true
    });
}

/// Returns whether all of the fault's message can be seen on its line. If not, the style sheet
/// shows the fault below the field.
fn is_message_in_sight(
    field: NodeRef<html::Textarea>,
    marked: Memo<Option<MarkedLine>>,
    scrolled: RwSignal<(i32, i32)>,
) -> RwSignal<bool> {
    let is_in_sight = RwSignal::new(true);
    let fits = move || {
        let frame = field.get_untracked()?.parent_element()?;
        let message = frame.query_selector(".value-why").ok()??;
        let [outer, inner] = [frame, message].map(|it| it.get_bounding_client_rect());
        let is_across = outer.left() <= inner.left() && inner.right() <= outer.right();
        Some(is_across && outer.top() <= inner.top() && inner.bottom() <= outer.bottom())
    };
    let measure =
        move || is_in_sight.set(marked.read_untracked().is_none() || fits() == Some(true));
    listen(&window(), "resize", Box::new(move |_| measure()));
    Effect::new(move || {
        marked.with(|_| ());
        scrolled.track();
        after(0, measure);
    });
    is_in_sight
}

/// The band behind a faulty line. An invisible copy of the line places the underline and the message.
fn marked_line(MarkedLine { fault, parts }: MarkedLine) -> AnyView {
    let SyntaxFault { line, message, .. } = fault;
    let rest = parts.map(|[before, word, after]| {
        view! {
            <div>
                <pre>{before}<u>{word}</u>{after}</pre>
                <span class="value-why"><Icon name="warn" /><Span text=message /></span>
            </div>
        }
    });
    view! {
        <div class="value-faulty" data-testid="value-fault-line" data-line=line.to_string() aria-hidden="true" style=("--fault", line.to_string())>
            {rest}
        </div>
    }
    .into_any()
}
