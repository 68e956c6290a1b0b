//! The hint on certificates that the browser may not know.

use leptos::prelude::*;

use crate::api::http::{is_https, member_origin};

/// On HTTPS, links to the `unreachable` members, given by name and HTTP address. A page cannot tell
/// an unknown certificate from a node that is down.
#[component]
pub(crate) fn CertificateHint(
    #[prop(into)] unreachable: Signal<Vec<(String, String)>>,
) -> impl IntoView {
    let link = |(node, http): (String, String)| {
        let href = format!("{}/livez", member_origin(&http));
        view! { <a href=href target="_blank" rel="noopener">{format!("Open {node}")}</a> }
    };
    view! {
        <Show when=move || is_https() && !unreachable.read().is_empty()>
            <p class="certificate-hint" data-testid="certificate-hint">
                "A node also looks unreachable if this browser does not know its certificate. "
                "Open the node once to accept it: "
                {move || unreachable.get().into_iter().map(link).collect_view()}
            </p>
        </Show>
    }
    .into_any()
}
