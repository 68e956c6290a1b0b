//! The rows of the route table for tokens and log-in.

use conclave_core::metrics::Route::Other;
use conclave_shared::ErrorScope::{Login, Read, RecordedToken, Token, Write};
use conclave_shared::api::{login, tokens};

use super::api;
use super::routing::{Needs, RouteRow, delete, get, json, post, put};

pub(super) fn token_routes() -> Vec<RouteRow> {
    vec![
        get("/api/whoami", api::tokens::whoami)
            .about(Other, Needs::Status, "Show the caller's own access")
            .returns(200, json::<tokens::OwnAccess>()),
        get("/api/tokens", api::tokens::list)
            .about(Other, Needs::Admin, "List who has access")
            .returns(200, json::<tokens::TokenList>())
            .errors(&[Read]),
        post("/api/tokens", api::tokens::create)
            .about(Other, Needs::Admin, "Record a token, or replace one")
            .body(json::<tokens::CreateToken>())
            .returns(201, json::<tokens::TokenChanged>())
            .errors(&[Read, Write, RecordedToken]),
        put("/api/tokens/{name}", api::tokens::set)
            .about(Other, Needs::Admin, "Change the permissions of a token")
            .body(json::<tokens::SetPermissions>())
            .returns(200, json::<tokens::TokenChanged>())
            .errors(&[Read, Write, RecordedToken]),
        delete("/api/tokens/{name}", api::tokens::delete)
            .about(Other, Needs::Admin, "Delete a token, and revoke its name")
            .returns(200, json::<tokens::TokenChanged>())
            .errors(&[Read, Write, RecordedToken]),
        post("/api/tokens/{name}/revoke", api::tokens::revoke)
            .about(Other, Needs::Admin, "Revoke all tokens of a name")
            .returns(200, json::<tokens::TokenChanged>())
            .errors(&[Read, Write]),
    ]
}

pub(super) fn login_routes() -> Vec<RouteRow> {
    vec![
        get("/api/login", api::login::offer)
            .about(Other, Needs::Nothing, "Show how people log in")
            .returns(200, json::<login::LoginOffer>())
            .errors(&[Login, Token]),
        post("/api/login", api::login::log_in)
            .about(Other, Needs::Nothing, "Log in by an identity provider")
            .body(json::<login::LoginRequest>())
            .returns(200, json::<login::LoginGrant>())
            .errors(&[Login, Token, Write]),
    ]
}
