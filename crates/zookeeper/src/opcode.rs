//! The names of operations in statistics, and which operations go through the log.
//!
//! Invariant: the names are ZooKeeper's, because dashboards depend on them.
use jute::OpCode;

/// The name that `cons` shows as `lop`.
pub(crate) fn short_name(op: OpCode) -> &'static str {
    match op {
        OpCode::Create
        | OpCode::Create2
        | OpCode::CreateContainer
        | OpCode::CreateTtl
        | OpCode::CreateIfNotExists => "CREA",
        OpCode::Delete | OpCode::DeleteContainer | OpCode::TryRemove | OpCode::RemoveRecursive => "DELE",
        OpCode::Exists => "EXIS",
        OpCode::GetData => "GETD",
        OpCode::SetData => "SETD",
        OpCode::GetAcl => "GETA",
        OpCode::SetAcl => "SETA",
        OpCode::GetChildren
        | OpCode::GetChildren2
        | OpCode::FilteredList
        | OpCode::ListWithStatsAndData
        | OpCode::ListRecursive => "GETC",
        OpCode::Sync => "SYNC",
        OpCode::Ping => "PING",
        OpCode::Check | OpCode::CheckNotExists | OpCode::CheckStat => "CHEC",
        OpCode::Multi => "MULT",
        OpCode::MultiRead => "MLTR",
        OpCode::Reconfig => "RECO",
        OpCode::History => "HIST",
        OpCode::CheckWatches => "CHKW",
        OpCode::RemoveWatches => "REMW",
        OpCode::AddWatch => "ADDW",
        OpCode::SetWatches => "SETW",
        OpCode::SetWatches2 => "STW2",
        OpCode::GetEphemerals => "GETE",
        OpCode::GetAllChildrenNumber => "GETACN",
        OpCode::WhoAmI => "HOMI",
        OpCode::CreateSession => "SESS",
        OpCode::CloseSession => "CLOS",
        OpCode::Auth | OpCode::Sasl | OpCode::Notification | OpCode::Error => "NA",
    }
}

/// The name in the keys `zk_op_count_<name>` of `mntr`; several operations share one.
pub(crate) fn metric_name(op: OpCode) -> Option<&'static str> {
    Some(match op {
        OpCode::Create
        | OpCode::Create2
        | OpCode::CreateContainer
        | OpCode::CreateTtl
        | OpCode::CreateIfNotExists => "create",
        OpCode::Delete | OpCode::DeleteContainer | OpCode::TryRemove | OpCode::RemoveRecursive => "delete",
        OpCode::Exists => "exists",
        OpCode::GetData => "get_data",
        OpCode::SetData => "set_data",
        OpCode::GetAcl => "get_acl",
        OpCode::SetAcl => "set_acl",
        OpCode::GetChildren
        | OpCode::GetChildren2
        | OpCode::FilteredList
        | OpCode::ListWithStatsAndData
        | OpCode::ListRecursive => "get_children",
        OpCode::Sync => "sync",
        OpCode::Ping => "ping",
        OpCode::Check | OpCode::CheckNotExists | OpCode::CheckStat => "check",
        OpCode::Multi => "multi",
        OpCode::MultiRead => "multi_read",
        OpCode::Reconfig => "reconfig",
        OpCode::History => return None,
        OpCode::CheckWatches => "check_watches",
        OpCode::RemoveWatches => "remove_watches",
        OpCode::AddWatch => "add_watch",
        OpCode::SetWatches | OpCode::SetWatches2 => "set_watches",
        OpCode::GetEphemerals => "get_ephemerals",
        OpCode::GetAllChildrenNumber => "get_all_children_number",
        OpCode::WhoAmI => "who_am_i",
        OpCode::CreateSession => "create_session",
        OpCode::CloseSession => "close_session",
        OpCode::Auth | OpCode::Sasl | OpCode::Notification | OpCode::Error => return None,
    })
}

/// Whether it goes through the log.
pub(crate) fn is_write(op: OpCode) -> bool {
    matches!(
        op,
        OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::Delete
            | OpCode::DeleteContainer
            | OpCode::CreateIfNotExists
            | OpCode::TryRemove
            | OpCode::RemoveRecursive
            | OpCode::SetData
            | OpCode::SetAcl
            | OpCode::Multi
            | OpCode::Reconfig
            | OpCode::CreateSession
            | OpCode::CloseSession
    )
}
