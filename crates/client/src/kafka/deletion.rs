//! Retries of deletions. An attempt can take effect and still end with a retriable error, as in a leader change.
use super::Kafka;
use crate::Error;

/// Whether a lookup has found the resource. After a permanent error, the deletion is still sent and reports its own result.
pub(super) fn is_found<T>(lookup: Result<T, Error>) -> Result<bool, Error> {
    match lookup {
        Err(error) if error.is_retriable() => Err(error),
        lookup => Ok(lookup.is_ok()),
    }
}

impl Kafka {
    /// Retries a deletion. A retry that finds nothing to delete is a success if the resource `existed` before the first attempt.
    pub(super) async fn retry_deletion<F>(
        &self,
        existed: bool,
        mut attempt: impl FnMut() -> F,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>>,
    {
        let mut attempts = 0;
        let counted = || {
            attempts += 1;
            attempt()
        };
        match self.with_retries(counted).await {
            Err(error) if error.is_missing() && existed && attempts > 1 => {
                base::mark!("client.retried_deletion_finds_nothing");
                Ok(())
            }
            ended => ended,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::groups::check_group;
    use super::*;
    use crate::Access;
    use kafka_wire::ErrorCode;

    async fn delete(existed: bool, responses: &[ErrorCode]) -> Result<(), Error> {
        let mut responses = responses.iter();
        let attempt = || std::future::ready(check_group(*responses.next().expect("a response"), "billing"));
        Kafka::new(Vec::new(), Access::default()).retry_deletion(existed, attempt).await
    }

    #[tokio::test]
    async fn only_a_retry_for_an_existing_resource_may_find_nothing() {
        let (moved, missing) = (ErrorCode::NOT_COORDINATOR, ErrorCode::GROUP_ID_NOT_FOUND);
        assert_eq!(delete(true, &[moved, missing]).await, Ok(()));
        assert!(delete(false, &[moved, missing]).await.is_err_and(|it| it.is_missing()));
        assert!(delete(true, &[missing]).await.is_err_and(|it| it.is_missing()));
        assert!(delete(true, &[moved, ErrorCode::NON_EMPTY_GROUP]).await.is_err());
    }
}
