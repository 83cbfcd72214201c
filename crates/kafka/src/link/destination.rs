//! The one interface through which handlers execute what they have authorized, here or at the source of a cluster link.
//! `group_destination` has its methods for groups.
//!
//! Invariant: handlers cannot see which of the two it is. A method that takes a `local` future or function runs it only if this
//! cluster executes the request.
use super::upstream::{CoordinatorKind, PartitionName};
use super::{Admission, Mode, Relay};
use crate::errors::Failure;
use crate::frontend::Node;
use broker::{DeleteRecords, DeletedRecords, Isolation, ListOffset, ListedOffset};
use client::kafka::Call;
use controller::admin::{ConfigResource, CreatedTopic, NewTopic};
use kafka_wire::messages::list_transactions::TransactionState;
use kafka_wire::messages::{
    AddPartitionsToTxnRequest, InitProducerIdRequest, InitProducerIdResponse, ListTransactionsRequest,
};
use kafka_wire::{ErrorCode, Str};

/// The link's decision about a request. The default is that of a cluster without a link.
#[derive(Clone, Copy, Default)]
pub(crate) struct Route<'a>(Option<&'a Admission<'a>>);

impl<'a> Route<'a> {
    pub(crate) fn new(admission: &'a Admission<'a>) -> Route<'a> {
        Route(Some(admission))
    }

    /// The destination of a request with this version.
    pub(crate) fn destination(self, node: &'a Node, version: i16) -> Destination<'a> {
        Destination { node, version, admission: self.0, relay: self.0.and_then(|it| it.relay.as_ref()) }
    }
}

/// Executes the authorized parts of one request.
#[derive(Clone, Copy)]
pub(crate) struct Destination<'a> {
    pub(super) node: &'a Node,
    pub(super) version: i16,
    pub(super) admission: Option<&'a Admission<'a>>,
    pub(super) relay: Option<&'a Relay<'a>>,
}

/// Topics and partitions.
impl Destination<'_> {
    pub(crate) async fn search_offsets(
        self,
        isolation: Isolation,
        wanted: &[ListOffset],
        timeout_ms: i32,
    ) -> Vec<ListedOffset> {
        let mut listed = self.node.broker.search_offsets(isolation, wanted, timeout_ms).await;
        if let Some(relay) = self.relay {
            Box::pin(relay.correct_offsets(isolation, wanted, &mut listed)).await;
        }
        listed
    }

    pub(crate) async fn delete_records(
        self,
        wanted: Vec<DeleteRecords>,
        timeout_ms: i32,
    ) -> Vec<DeletedRecords> {
        match self.relay {
            Some(relay) => relay.delete_records(wanted, timeout_ms).await,
            None => self.node.broker.delete_records(wanted, timeout_ms).await,
        }
    }

    pub(crate) async fn create_topic(
        self,
        topic: &NewTopic,
        validate_only: bool,
        local: impl Future<Output = Result<CreatedTopic, Failure>>,
    ) -> Result<CreatedTopic, Failure> {
        match self.relay.filter(|relay| relay.creates(&topic.name)) {
            Some(relay) => Box::pin(relay.create_topic(topic, validate_only)).await,
            None => local.await,
        }
    }

    pub(crate) async fn create_partitions(
        self,
        name: &str,
        count: i32,
        validate_only: bool,
        local: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        match self.relay.filter(|relay| relay.handles(name)) {
            Some(relay) => Box::pin(relay.create_partitions(name, count, validate_only)).await,
            None => local.await,
        }
    }

    /// Deletes a linked topic in both clusters, because the link would keep the copy.
    pub(crate) async fn delete_topic(
        self,
        name: &str,
        local: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        if let Some(relay) = self.relay.filter(|relay| relay.handles(name))
            && relay.forwarder.view().broker_config.topics.delete_enable
        {
            Box::pin(relay.delete_topic(name)).await?;
        }
        local.await
    }
}

type CodeAndMessage = (ErrorCode, Option<Str>);

/// Configuration, ACLs and quotas.
impl Destination<'_> {
    /// Changes the configuration of one resource. `result` extracts its error code and message from the source's response.
    pub(crate) async fn alter_config<C: Call>(
        self,
        resource: &ConfigResource,
        request: C,
        result: fn(C::Reply) -> Option<CodeAndMessage>,
        local: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let topic = if let ConfigResource::Topic(name) = resource { Some(&**name) } else { None };
        match self.relay.filter(|relay| relay.configures(resource)) {
            Some(relay) => Box::pin(relay.change(topic, request, result)).await,
            None => local.await,
        }
    }

    /// Executes a change, all of which the client is authorized to make. `is_final` decides whether the source's response
    /// stands. Otherwise `local` runs too, and gets that response.
    pub(crate) async fn administer<C: Call + Clone, F: Future<Output = C::Reply>>(
        self,
        request: &C,
        is_final: fn(&C::Reply) -> bool,
        local: impl FnOnce(Option<C::Reply>) -> F,
    ) -> Result<C::Reply, Failure> {
        let Some(relay) = self.relay else { return Ok(local(None).await) };
        let response = Box::pin(relay.administer(request.clone())).await?;
        Ok(if is_final(&response) { response } else { local(Some(response)).await })
    }

    /// Fails for a request of a share group that cannot be executed in the link's state.
    pub(crate) fn check_share_group(self) -> Result<(), Failure> {
        match self.relay.map(|relay| relay.mode) {
            None => Ok(()),
            Some(Mode::Paused) => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE.into()),
            Some(Mode::Forward | Mode::ReadOnly) => Err(Failure::new(
                ErrorCode::UNSUPPORTED_VERSION,
                "A cluster link does not forward share groups; use the link's source until this cluster is promoted.",
            )),
        }
    }
}

/// Producers and transactions.
impl Destination<'_> {
    /// The broker that coordinates a transactional ID, or forwards its requests.
    pub(crate) async fn find_transaction(self, id: &str) -> Result<i32, Failure> {
        if let Some(relay) = self.relay {
            Box::pin(relay.prepare_coordinator(CoordinatorKind::Transaction, id)).await?;
        }
        Ok(self.node.coordinators.transactions().find(id).await?)
    }

    /// Executes a request at the coordinator of a transactional ID.
    pub(crate) async fn call_transaction<C: Call + Clone>(
        self,
        id: &Str,
        request: &C,
        local: impl Future<Output = Result<C::Reply, ErrorCode>>,
    ) -> Result<C::Reply, ErrorCode> {
        match self.relay {
            Some(relay) => {
                relay.call_transaction(id.clone(), self.version, request.clone()).await.map_err(|it| it.code)
            }
            None => local.await,
        }
    }

    pub(crate) async fn init_producer_id(
        self,
        request: &InitProducerIdRequest,
        local: impl Future<Output = Result<InitProducerIdResponse, ErrorCode>>,
    ) -> Result<InitProducerIdResponse, ErrorCode> {
        match self.relay {
            Some(relay) => {
                Box::pin(relay.init_producer_id(self.version, request.clone())).await.map_err(|it| it.code)
            }
            None => local.await,
        }
    }

    /// Adds partitions to a transaction, and returns an error code for each of `names`.
    pub(crate) async fn add_partitions(
        self,
        request: &AddPartitionsToTxnRequest,
        names: &[PartitionName],
        local: impl Future<Output = Vec<ErrorCode>>,
    ) -> Vec<ErrorCode> {
        match self.relay {
            Some(relay) => Box::pin(relay.add_partitions(self.version, request, names)).await,
            None => local.await,
        }
    }

    /// The transactional IDs that this node coordinates, or whose requests it forwards.
    pub(crate) async fn list_transactions(
        self,
        request: &ListTransactionsRequest,
        local: impl FnOnce() -> Result<Vec<TransactionState>, ErrorCode>,
    ) -> Result<Vec<TransactionState>, ErrorCode> {
        let Some(relay) = self.relay else { return local() };
        let mut states = Vec::new();
        for response in relay.call_all(self.version, request.clone()).await.map_err(|failure| failure.code)? {
            if response.error_code.is_error() {
                return Err(response.error_code);
            }
            states.extend(response.transaction_states);
        }
        states.retain(|it| relay.coordinates(CoordinatorKind::Transaction, &it.transactional_id));
        Ok(states)
    }
}
