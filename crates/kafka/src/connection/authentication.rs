//! The SASL exchange of a connection: the first authentication and re-authentication (KIP-368).
//!
//! Invariant: no request of a client is served on the basis of a SASL configuration that the broker's dynamic configuration had already
//! replaced when the client authenticated.
use super::{Connection, Fault, in_memory, last_stage};
use crate::acceptor::Stage;
use crate::api::Inbound;
use crate::dynamic_tls::Startup;
use crate::login::{Admission, Login, LoginFault, Registry, SaslNext, SaslStep};
use crate::quorum;
use bytes::Bytes;
use controller::access::AccessView;
use kafka_wire::ApiKey;
use std::sync::Arc;
use std::time::Duration;

/// The authentication timeout. Clients also give up after 30 seconds.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

impl Connection {
    /// Whether a failed authentication looks like that of a node.
    pub(super) fn may_be_rejected_node(&self, fault: &LoginFault) -> bool {
        match fault {
            LoginFault::TooEarly(api) => quorum::is_between_nodes(*api),
            LoginFault::Mechanism(_) | LoginFault::Refused(_) => {
                self.login.as_ref().is_some_and(|it| !it.has_client_id)
            }
            _ => false,
        }
    }

    /// What becomes of a request, as far as authentication is concerned.
    pub(super) fn admit(&self, api: ApiKey) -> Admission {
        match &self.provisional_tls {
            Some(tls) if tls.startup() == Startup::Unusable => Admission::Expired,
            _ => self.admit_to_ensemble(api),
        }
    }

    /// The same for a request to the ensemble. The quorum keeps working if the dynamic TLS configuration cannot be loaded.
    pub(super) fn admit_to_ensemble(&self, api: ApiKey) -> Admission {
        match self.provisional_tls.as_ref().map(|tls| tls.startup()) {
            Some(Startup::OtherClients) => return Admission::Expired,
            Some(Startup::Unusable) if !quorum::is_for_nodes(api) => return Admission::Expired,
            _ => {}
        }
        let Some(login) = &self.login else { return Admission::Served };
        if login.is_superseded(&self.acceptor, &self.peer.listener) {
            return Admission::Expired;
        }
        login.admit(api, self.acceptor.world.clock.monotonic_ms())
    }

    /// Serves only authentication requests until authentication completes. `renewal` is the request that started a
    /// re-authentication, if any. Returns false if the connection was closed or must close.
    pub(super) async fn log_in(&mut self, renewal: Option<Inbound>) -> Result<bool, Fault> {
        let time_limit = LOGIN_TIMEOUT.min(self.idle_time_limit());
        let exchanged = tokio::time::timeout(time_limit, self.run_sasl_exchange(renewal)).await;
        let Some(SaslStep { response, then }) = exchanged.map_err(|_| LoginFault::Slow)?? else {
            return Ok(false);
        };
        if let SaslNext::Failed(fault) = then {
            if Box::pin(self.may_succeed_later()).await {
                return Ok(false);
            }
            // Delay the response to slow down password guessing. This blocks no other connection.
            let delay = self.acceptor.config().network.failed_authentication_delay_ms;
            let delay = Duration::from_millis(u64::try_from(delay).unwrap_or(0));
            let leaving = self.stages.wait_for(|stage| *stage >= Stage::Closing);
            let _left = tokio::time::timeout(delay, leaving).await;
            self.held.push(in_memory(response));
            return Err(fault.into());
        }
        self.held.push(in_memory(response));
        self.flush().await?;
        Ok(true)
    }

    /// After a failed authentication: whether the dynamic configuration, which a starting node has not read yet, may accept the client. The
    /// connection is then closed without a response, because clients retry a disconnect but not SASL_AUTHENTICATION_FAILED.
    async fn may_succeed_later(&mut self) -> bool {
        let Some(login) = self.login.take_if(|it| it.is_provisional && it.has_client_id) else {
            return false;
        };
        let acceptor = self.acceptor.clone();
        let served = tokio::time::timeout(LOGIN_TIMEOUT, self.unless_closed(acceptor.served())).await;
        served.is_err() || login.is_superseded(&acceptor, &self.peer.listener)
    }

    /// Runs the SASL exchange and returns its last step unsent; `None` if the connection was closed or must close before that.
    async fn run_sasl_exchange(&mut self, renewal: Option<Inbound>) -> Result<Option<SaslStep>, Fault> {
        let Some(mut login) = self.login.take() else { return Ok(None) };
        login.refresh(&self.acceptor, &self.peer.listener);
        let registry = Registry { acceptor: &self.acceptor, access: &AccessView::default() };
        let mut begun = renewal.map(|request| login.renew(request, &registry)).transpose()?;
        loop {
            let turn = match begun.take() {
                Some(turn) => turn,
                None => match self.next_turn(&mut login).await? {
                    Some(turn) => turn,
                    None => return Ok(None),
                },
            };
            match &turn.then {
                SaslNext::Continue => {
                    self.held.push(in_memory(turn.response));
                    self.flush().await?;
                }
                SaslNext::Authenticated(subject) => {
                    self.peer.set_subject(subject.clone());
                    self.peer.can_be_node |= login.is_node && !self.acceptor.config().access.has_authorizer;
                    self.peer.software.adopt(&mut login.software);
                    self.login = Some(login);
                    return Ok(Some(turn));
                }
                SaslNext::Failed(_) => {
                    self.login = Some(login);
                    return Ok(Some(turn));
                }
            }
        }
    }

    /// Reads and handles the next authentication frame; `None` if the connection was closed or must close.
    async fn next_turn(&mut self, login: &mut Login) -> Result<Option<SaslStep>, Fault> {
        let Some(frame) = self.next_frame().await? else { return Ok(None) };
        let acceptor = self.acceptor.clone();
        login.refresh(&acceptor, &self.peer.listener);
        let mut access = Arc::default();
        if login.needs_stored_credentials() {
            // Nodes cannot wait for the tree: they must authenticate to elect its leader.
            let has_accounts =
                acceptor.inter_node.listener(&self.peer.listener).is_some_and(|it| it.has_credentials());
            if (login.has_client_id || !has_accounts) && self.unless_closed(acceptor.served()).await.is_none()
            {
                return Ok(None);
            }
            access = acceptor
                .frontend()
                .map(|frontend| frontend.node.controller.view().access.clone())
                .unwrap_or_default();
        }
        if let Some(oauth) = login.oauth()
            && self.unless_closed(oauth.ready()).await.is_none()
        {
            return Ok(None);
        }
        Ok(Some(login.take(frame, &Registry { acceptor: &acceptor, access: &access })?))
    }

    /// Reads a complete authentication frame; `None` if the connection was closed or must close.
    async fn next_frame(&mut self) -> Result<Option<Bytes>, Fault> {
        loop {
            if let Some(frame) = self.frames.next_frame()? {
                return Ok(Some(frame));
            }
            tokio::select! {
                biased;
                _ = self.stages.wait_for(|stage| *stage >= last_stage(self.is_client)) => return Ok(None),
                readable = self.stream.readable() => readable?,
            }
            if self.read()? == Some(0) {
                return Ok(None);
            }
        }
    }
}
