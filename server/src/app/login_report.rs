//! Shows the state of `-login` to the core, which does not know the crate that checks log-ins.

use std::sync::Arc;

use conclave_core::metrics::LoginReport;
use conclave_security::login::Login;
use conclave_shared::api::login::{LoginRule, LoginStatus};

#[derive(Debug)]
pub(super) struct ReportedLogin(pub(super) Arc<Login>);

impl LoginReport for ReportedLogin {
    fn status(&self) -> LoginStatus {
        self.0.status()
    }

    fn rules(&self) -> Vec<LoginRule> {
        self.0.rules()
    }
}
