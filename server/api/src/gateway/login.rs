//! Gives an access token for a log-in. It needs no quorum, and stores nothing.

use std::sync::Arc;

use conclave_base::runtime::clock;
use conclave_core::node::ServiceError;
use conclave_security::login::{Entitlement, Login, LoginError, LoginProof};
use conclave_security::security::{TokenKey, revocation_keys};
use conclave_shared::api::login::{LoginGrant, LoginOffer};
use conclave_state::TokenKeys;

use super::Gateway;

/// Why a caller gets no token.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginFailure {
    #[error(transparent)]
    Login(#[from] LoginError),
    #[error(transparent)]
    Service(#[from] ServiceError),
}

impl Gateway {
    /// Offers log-ins. Later calls are ignored.
    pub fn set_login(&self, login: Arc<Login>) {
        drop(self.shared.login.set(login));
    }

    /// Returns how people log in at this node.
    pub(crate) async fn login_offer(&self) -> Result<LoginOffer, LoginError> {
        match self.shared.login.get() {
            Some(login) => login.offer().await,
            None => Ok(LoginOffer::default()),
        }
    }

    /// Exchanges a proof for a token that `key` signs. An open node has no key.
    pub(crate) async fn log_in(
        &self,
        proof: &LoginProof,
        key: Option<&TokenKey>,
    ) -> Result<(LoginGrant, Entitlement), LoginFailure> {
        let (Some(login), Some(key)) = (self.shared.login.get(), key) else {
            let text = "this node offers no log-in: it was started without -login";
            return Err(LoginError::Forbidden(text.to_owned()).into());
        };

        // A code works once, so a node that is starting must not redeem it.
        let node = self.unchecked_node()?;
        let entitlement = login.admit(proof, &node.members()).await?;

        let keys = TokenKeys {
            revocations: revocation_keys(&entitlement.name),
            record: None,
        };
        if node.best_token_facts(&keys).await?.is_revoked {
            let reason = format!("{} was revoked", entitlement.name);
            return Err(LoginError::Unproven(reason).into());
        }
        let claims = entitlement.token_claims(clock::wall_ms() / 1_000);
        let token = key.sign(&claims).map_err(LoginError::Forbidden)?;
        let grant = LoginGrant {
            token: token.expose().to_owned(),
            allow: claims.allow.iter().map(ToString::to_string).collect(),
            expires: claims.expires.unwrap_or_default(),
            expires_in: entitlement.ttl.as_secs(),
            name: claims.name,
        };
        Ok((grant, entitlement))
    }
}
