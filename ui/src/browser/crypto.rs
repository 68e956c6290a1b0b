//! Randomness and SHA-256 from the browser, which offers both only to HTTPS and loopback pages.

use js_sys::{Array, Function, Promise, Reflect, Uint8Array};
use leptos::prelude::window;
use wasm_bindgen::{JsCast, JsValue};

fn property(object: &JsValue, name: &str) -> Option<JsValue> {
    Reflect::get(object, &name.into()).ok()
}

fn call(object: &JsValue, method: &str, arguments: &Array) -> Option<JsValue> {
    let method: Function = property(object, method)?.unchecked_into();
    Reflect::apply(&method, object, arguments).ok()
}

/// Returns 72 hexadecimal digits and hyphens, which hold 244 random bits.
pub(crate) fn random_text() -> Option<String> {
    let crypto = property(&window(), "crypto")?;
    let half = || call(&crypto, "randomUUID", &Array::new())?.as_string();
    Some(half()? + &half()?)
}

pub(crate) async fn sha256(text: &str) -> Option<Vec<u8>> {
    let subtle = property(&property(&window(), "crypto")?, "subtle")?;
    let arguments = Array::of2(&"SHA-256".into(), &Uint8Array::from(text.as_bytes()));
    let digest: Promise = call(&subtle, "digest", &arguments)?.unchecked_into();
    Some(Uint8Array::new(&digest.await.ok()?).to_vec())
}
