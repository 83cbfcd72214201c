//! Creates, renews and removes delegation tokens. The caller is responsible for authorization.
use super::AdminError;
use crate::controller::Controller;
use crate::layout;
use crate::registration::create_if_absent;
use crate::tokens::DelegationToken;
use ensemble::{Coordinator, CoordinatorError, Write};
use log::id::{format_id, random_id};
use std::sync::Arc;
use tree::{AclList, CreateMode, TreeError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenChange {
    /// Sets the expiry time, in milliseconds since 1970.
    Until(i64),
    /// Deletes the token.
    Removed,
}

impl Controller {
    /// An id that no token has.
    pub fn new_token_id(&self) -> String {
        format_id(random_id(&*self.shared.options.world.random))
    }

    /// Writes a new token. Its id must be new.
    pub async fn create_token(&self, token: &DelegationToken, timeout_ms: u64) -> Result<(), AdminError> {
        let coordinator = self.coordinator()?;
        create_if_absent(&*coordinator, layout::TOKENS, None).await?;
        let create = Write::Create {
            path: layout::token_path(&token.id),
            data: Some(token.encode()),
            mode: CreateMode::Persistent,
            acl: Some(AclList::closed()),
        };
        protect_parent(&*coordinator).await?;
        coordinator.multi(vec![create]).await?;
        self.wait_until(timeout_ms, |view| view.access.token(&token.id).is_some()).await
    }

    /// Applies the change that `decide` returns for the token's current state. `None` if there is no such token.
    pub async fn change_token<E>(
        &self,
        id: &str,
        timeout_ms: u64,
        decide: impl Fn(&DelegationToken) -> Result<TokenChange, E> + Send,
    ) -> Result<Option<Result<TokenChange, E>>, AdminError> {
        let coordinator = self.coordinator()?;
        let path = layout::token_path(id);
        loop {
            let Some((data, stat)) = coordinator.get(&path).await? else { return Ok(None) };
            let Ok(token) = DelegationToken::decode(id, &data.unwrap_or_default()) else { return Ok(None) };
            let change = match decide(&token) {
                Ok(change) => change,
                refused => return Ok(Some(refused)),
            };
            let version = stat.version;
            let write = match change {
                TokenChange::Until(expires_ms) => {
                    let data = Some(token.until(expires_ms).encode());
                    Write::Set { path: path.clone(), data, version }
                }
                TokenChange::Removed => Write::Delete { path: path.clone(), version },
            };
            match coordinator.multi(vec![write]).await {
                Ok(_) => {}
                Err(error) if matches!(error.refused(), Some(TreeError::BadVersion | TreeError::NoNode)) => {
                    coordinator.sync().await?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            self.wait_until(timeout_ms, |view| match (change, view.access.token(id)) {
                (TokenChange::Until(expires_ms), Some(token)) => token.expires_ms == expires_ms,
                (_, token) => token.is_none(),
            })
            .await?;
            return Ok(Some(Ok(change)));
        }
    }
}

/// Restricts the ACL of the tokens' parent znode, because write access would allow forging a token for any user.
async fn protect_parent(coordinator: &dyn Coordinator) -> Result<(), CoordinatorError> {
    if coordinator.get(layout::TOKENS).await?.is_none_or(|(_, stat)| stat.aversion > 0) {
        return Ok(());
    }
    let close = Write::SetAcl { path: layout::TOKENS.to_owned(), acl: AclList::closed(), version: 0 };
    match coordinator.multi(vec![close]).await {
        // Another node did the same.
        Err(error) if error.refused() == Some(TreeError::BadVersion) => Ok(()),
        other => other.map(|_| ()),
    }
}

/// Removes expired tokens and returns their number.
pub(crate) async fn remove_expired<'a>(
    coordinator: &dyn Coordinator,
    tokens: impl Iterator<Item = &'a Arc<DelegationToken>>,
    now_ms: i64,
) -> Result<usize, CoordinatorError> {
    let mut removed = 0;
    for token in tokens.filter(|token| token.has_expired(now_ms)) {
        let path = layout::token_path(&token.id);
        let Some((data, stat)) = coordinator.get(&path).await? else { continue };
        // It may have been renewed meanwhile.
        let now = DelegationToken::decode(&token.id, &data.unwrap_or_default());
        if now.is_ok_and(|now| now.has_expired(now_ms)) {
            match coordinator.multi(vec![Write::Delete { path, version: stat.version }]).await {
                Err(error) if error.refused().is_none() => return Err(error),
                outcome => removed += usize::from(outcome.is_ok()),
            }
        }
    }
    Ok(removed)
}
