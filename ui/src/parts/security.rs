//! Security notices: an open node that others can reach, and certificates that the browser may not know.

use leptos::prelude::Get;

use crate::{
    api::{
        Live,
        http::{is_https, member_origin},
    },
    dom::{View, el, icon, switch},
    model::access::is_loopback,
};

/// The red bar of a node that other machines can reach without a token.
pub(crate) fn exposed_bar(live: Live) -> View {
    let address = move || {
        let status = live.status.get().filter(|status| status.exposed)?;
        let own = status
            .members
            .iter()
            .find(|member| member.node == status.node);
        let mut addresses = own
            .into_iter()
            .flat_map(|member| [&member.http, &member.raft]);
        let reachable = addresses.find(|address| !is_loopback(address));
        // The status does not have the addresses of -hlisten and -rlisten.
        Some(reachable.map_or("this node", String::as_str).to_owned())
    };
    switch(address, |address| {
        let Some(address) = address else {
            return View::none();
        };
        let text = el("p")
            .class("bar-text")
            .child(el("strong").text(&format!(
                "Anyone who reaches {address} can read, change and delete everything."
            )))
            .text(" Start with ")
            .child(el("code").text("-secure"))
            .text(" to close the node, or with ")
            .child(el("code").text("-insecure"))
            .text(" if it is meant to be open.");
        el("section")
            .class("bar exposed")
            .testid("exposed")
            .attr("aria-label", "Security warning")
            .child(icon("warn"))
            .child(text)
            .into()
    })
}

/// On HTTPS, links to the `unreachable` members, given by name and HTTP address. A page cannot tell
/// an unknown certificate from a node that is down.
pub(crate) fn certificate_hint(unreachable: Box<dyn Fn() -> Vec<(String, String)>>) -> View {
    if !is_https() {
        return View::none();
    }
    switch(unreachable, |members| {
        if members.is_empty() {
            return View::none();
        }
        let links = members.iter().map(|(node, http)| {
            el("a")
                .attr("href", &format!("{}/livez", member_origin(http)))
                .attr("target", "_blank")
                .attr("rel", "noopener")
                .text(&format!("Open {node}"))
        });
        el("p")
            .class("certificate-hint")
            .testid("certificate-hint")
            .text("A node also looks unreachable if this browser does not know its certificate. Open the node once to accept it: ")
            .children(links)
            .into()
    })
}
