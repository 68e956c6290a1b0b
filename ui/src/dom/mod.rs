//! The view layer: DOM elements with reactive parts.
//!
//! Uses leptos' signals, memos, effects and owners, but not its typed views: those are
//! monomorphized and make the wasm file much larger. Here elements are created eagerly, and a
//! dynamic part is one boxed closure in one effect.
//!
//! A closure passed to a `_of` method reruns when a signal that it read changes; everything else
//! runs once. A "part" of the page is a reactive scope: its effects, timers and [`spawn`] tasks end
//! with it. Never set `style` or `innerHTML` from text: the content security policy forbids the
//! first, and the second would allow script injection through stored values.

mod browser;
mod list;
mod part;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use leptos::{
    prelude::{Owner, RenderEffect, StoredValue, document, untrack},
    reactive::owner::WeakOwner,
};
use wasm_bindgen::{JsCast, JsValue, closure::Closure};
use web_sys::{Element, Event, HtmlElement, Node};

pub(crate) use browser::{
    after, all, checked, chosen_file, copy, download, every, focus, forget, key_of, listen_here,
    monotonic_ms, now_ms, pause, store, stored, target_value, width_of,
};
pub(crate) use list::each;
pub(crate) use part::{LocalTask, PageScope, spawn, spawn_apart};

const SVG: &str = "http://www.w3.org/2000/svg";

/// An element, a text or a dynamic fragment. Mount it only once.
#[derive(Debug, Clone)]
pub(crate) struct View(Node);

impl View {
    /// An empty view.
    pub(crate) fn none() -> Self {
        Self(document().create_document_fragment().into())
    }

    /// Appends this view to `parent`.
    pub(crate) fn mount(&self, parent: &Node) {
        append(parent, &self.0);
    }
}

impl From<El> for View {
    fn from(element: El) -> Self {
        Self(element.0.into())
    }
}

impl From<&str> for View {
    fn from(text: &str) -> Self {
        Self(document().create_text_node(text).into())
    }
}

impl From<String> for View {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl<V: Into<Self>> From<Option<V>> for View {
    fn from(view: Option<V>) -> Self {
        view.map_or_else(Self::none, Into::into)
    }
}

impl<V: Into<Self>> From<Vec<V>> for View {
    fn from(views: Vec<V>) -> Self {
        let all = Self::none();
        for view in views {
            view.into().mount(&all.0);
        }
        all
    }
}

/// An element builder.
#[derive(Debug, Clone)]
pub(crate) struct El(Element);

/// Creates an HTML element.
///
/// # Panics
///
/// If the tag name is invalid.
pub(crate) fn el(tag: &str) -> El {
    El(document().create_element(tag).expect("a valid tag"))
}

/// Creates an SVG element.
///
/// # Panics
///
/// If the tag name is invalid.
pub(crate) fn svg(tag: &str) -> El {
    El(document()
        .create_element_ns(Some(SVG), tag)
        .expect("a valid tag"))
}

/// A `button` of type `button`.
pub(crate) fn button(text: &str) -> El {
    el("button").attr("type", "button").text(text)
}

/// An icon from the sprite in `index.html`. Hidden from screen readers, because it has a label
/// beside it.
pub(crate) fn icon(name: &str) -> El {
    svg("svg")
        .class("icon")
        .attr("aria-hidden", "true")
        .child(svg("use").attr("href", &format!("#icon-{name}")))
}

impl El {
    pub(crate) fn attr(self, name: &str, value: &str) -> Self {
        set_attribute(&self.0, name, Some(value));
        self
    }

    pub(crate) fn class(self, names: &str) -> Self {
        self.attr("class", names)
    }

    pub(crate) fn testid(self, name: &str) -> Self {
        self.attr("data-testid", name)
    }

    /// Appends static text.
    pub(crate) fn text(self, text: &str) -> Self {
        self.child(text)
    }

    pub(crate) fn child(self, view: impl Into<View>) -> Self {
        view.into().mount(&self.0);
        self
    }

    pub(crate) fn children<V: Into<View>>(self, views: impl IntoIterator<Item = V>) -> Self {
        for view in views {
            view.into().mount(&self.0);
        }
        self
    }

    /// Appends reactive text.
    pub(crate) fn text_of(self, text: impl Fn() -> String + 'static) -> Self {
        self.text_boxed(Box::new(text))
    }

    fn text_boxed(self, text: Box<dyn Fn() -> String>) -> Self {
        let node = document().create_text_node("");
        append(&self.0, &node);
        let last = RefCell::new(String::new());
        effect_boxed(Box::new(move || {
            let now = text();
            if *last.borrow() != now {
                node.set_data(&now);
                last.replace(now);
            }
        }));
        self
    }

    /// Binds an attribute; `None` removes it.
    pub(crate) fn attr_of(
        self,
        name: &'static str,
        value: impl Fn() -> Option<String> + 'static,
    ) -> Self {
        self.attr_boxed(name, Box::new(value))
    }

    fn attr_boxed(self, name: &'static str, value: Box<dyn Fn() -> Option<String>>) -> Self {
        let element = self.0.clone();
        let last = RefCell::new(None);
        effect_boxed(Box::new(move || {
            let now = value();
            if *last.borrow() != now {
                set_attribute(&element, name, now.as_deref());
                last.replace(now);
            }
        }));
        self
    }

    /// Binds a boolean attribute, such as `hidden`, `disabled`, `open`.
    pub(crate) fn flag_of(self, name: &'static str, is_set: impl Fn() -> bool + 'static) -> Self {
        self.flag_boxed(name, Box::new(is_set))
    }

    fn flag_boxed(self, name: &'static str, is_set: Box<dyn Fn() -> bool>) -> Self {
        self.attr_of(name, move || is_set().then(String::new))
    }

    /// Shows the element while `is_shown` returns true.
    pub(crate) fn shown_if(self, is_shown: impl Fn() -> bool + 'static) -> Self {
        self.flag_of("hidden", move || !is_shown())
    }

    /// Binds a property, such as `value` of an input.
    pub(crate) fn prop_of(self, name: &'static str, value: impl Fn() -> JsValue + 'static) -> Self {
        self.prop_boxed(name, Box::new(value))
    }

    fn prop_boxed(self, name: &'static str, value: Box<dyn Fn() -> JsValue>) -> Self {
        let element = self.0.clone();
        effect_boxed(Box::new(move || {
            let value = value();
            let name = JsValue::from_str(name);
            if js_sys::Reflect::get(&element, &name).is_ok_and(|now| now != value) {
                // Fails only for a frozen object.
                drop(js_sys::Reflect::set(&element, &name, &value));
            }
        }));
        self
    }

    /// Binds a field's value one way. Use `on("input", …)` to read edits.
    pub(crate) fn value_of(self, value: impl Fn() -> String + 'static) -> Self {
        self.prop_of("value", move || JsValue::from_str(&value()))
    }

    /// Binds a style property, such as `--share`.
    pub(crate) fn style_of(self, name: &'static str, value: impl Fn() -> String + 'static) -> Self {
        self.style_boxed(name, Box::new(value))
    }

    fn style_boxed(self, name: &'static str, value: Box<dyn Fn() -> String>) -> Self {
        let element = self.0.clone();
        effect_boxed(Box::new(move || {
            let style = element.unchecked_ref::<HtmlElement>().style();
            // Fails only for a read-only style.
            drop(style.set_property(name, &value()));
        }));
        self
    }

    /// Adds an event listener. It may fire after the element's reactive scope has ended and its
    /// signals are disposed.
    pub(crate) fn on(self, event: &str, listener: impl FnMut(Event) + 'static) -> Self {
        listen(&self.0, event, Box::new(listener));
        self
    }

    /// Calls `listener` for each click.
    pub(crate) fn on_click(self, mut listener: impl FnMut() + 'static) -> Self {
        self.on("click", move |_| listener())
    }

    /// Returns the underlying DOM element.
    pub(crate) fn element(&self) -> Element {
        self.0.clone()
    }
}

/// Wraps a listener so that it runs in the current reactive scope and its tasks end with that
/// scope.
pub(crate) fn within(mut run: impl FnMut() + 'static) -> impl FnMut() + 'static {
    let owner = Owner::current().unwrap_or_default();
    move || owner.with(&mut run)
}

/// Adds a listener that lives as long as its target. The listener runs in the reactive scope that
/// created it, so it sees that scope's contexts and its tasks end with that scope.
pub(crate) fn listen(
    target: &web_sys::EventTarget,
    event: &str,
    mut listener: Box<dyn FnMut(Event)>,
) {
    let owner = Owner::current().map(|owner| owner.downgrade());
    let owned: Box<dyn FnMut(Event)> =
        Box::new(
            move |event| match owner.as_ref().and_then(WeakOwner::upgrade) {
                Some(owner) => owner.with(|| listener(event)),
                None => listener(event),
            },
        );
    let listener = Closure::wrap(owned).into_js_value();
    // Fails only for an invalid listener.
    drop(target.add_event_listener_with_callback(event, listener.unchecked_ref()));
}

/// Runs `run` now, and again whenever a signal that it read changes, until the current reactive
/// scope ends.
pub(crate) fn effect(run: impl FnMut() + 'static) {
    effect_boxed(Box::new(run));
}

fn effect_boxed(mut run: Box<dyn FnMut()>) {
    // Store the effect in the current scope, because dropping an effect stops it.
    StoredValue::new_local(RenderEffect::new(move |_| run()));
}

/// Rebuilds `body` whenever `key` changes. `body` runs untracked.
pub(crate) fn switch<K: PartialEq + Clone + 'static>(
    key: impl Fn() -> K + 'static,
    body: impl Fn(K) -> View + 'static,
) -> View {
    let last = Rc::new(RefCell::new(None));
    let shown = Rc::clone(&last);
    let changed = move || {
        let now = Some(key());
        let is_other = *last.borrow() != now;
        if is_other {
            last.replace(now);
        }
        is_other
    };
    let body = move || {
        let key = shown.borrow().clone();
        key.map_or_else(View::none, &body)
    };
    switch_boxed(Box::new(changed), Box::new(body))
}

/// Renders `body` while `condition` holds.
pub(crate) fn when(
    condition: impl Fn() -> bool + 'static,
    body: impl Fn() -> View + 'static,
) -> View {
    when_boxed(Box::new(condition), Box::new(body))
}

fn when_boxed(condition: Box<dyn Fn() -> bool>, body: Box<dyn Fn() -> View>) -> View {
    switch(
        condition,
        move |holds| if holds { body() } else { View::none() },
    )
}

fn switch_boxed(changed: Box<dyn Fn() -> bool>, body: Box<dyn Fn() -> View>) -> View {
    let (all, begin, end) = placeholder();
    // The body's effects and tasks must survive reruns of this effect, unless the body is rebuilt.
    let parent = Owner::current().unwrap_or_default();
    let shown = Cell::new(None::<Owner>);
    effect_boxed(Box::new(move || {
        if !changed() {
            return;
        }
        if let Some(last) = shown.take() {
            last.cleanup();
        }
        let owner = parent.child();
        let view = owner.with(|| untrack(&body));
        shown.set(Some(owner));
        clear(&begin, &end);
        insert_before(&view.0, &end);
    }));
    View(all)
}

/// Creates a fragment with two comment nodes that delimit dynamic content.
fn placeholder() -> (Node, Node, Node) {
    let all: Node = document().create_document_fragment().into();
    let begin: Node = document().create_comment("").into();
    let end: Node = document().create_comment("").into();
    append(&all, &begin);
    append(&all, &end);
    (all, begin, end)
}

fn clear(begin: &Node, end: &Node) {
    while let Some(next) = begin.next_sibling()
        && next != *end
    {
        if let Some(parent) = next.parent_node() {
            // Cannot fail: `next` is a child of `parent`.
            drop(parent.remove_child(&next));
        }
    }
}

fn insert_before(node: &Node, next: &Node) {
    if let Some(parent) = next.parent_node() {
        // Fails only for a node that contains its new parent.
        drop(parent.insert_before(node, Some(next)));
    }
}

fn append(parent: &Node, node: &Node) {
    // Fails only for a node that contains its new parent.
    drop(parent.append_child(node));
}

fn set_attribute(element: &Element, name: &str, value: Option<&str>) {
    // Fails only for an invalid name.
    drop(match value {
        Some(value) => element.set_attribute(name, value),
        None => element.remove_attribute(name),
    });
}
