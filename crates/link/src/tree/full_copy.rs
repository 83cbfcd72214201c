//! Replaces the local znodes with the source's: at the start, at a fail-back, and when the source no longer has the log to continue.
//!
//! Invariants: nothing is written before the source's whole tree has arrived, and before znodes that the source may lack are in a file.
//! Tested in `compat/links/test_tree.py`.
use super::follower::Follower;
use super::source::{Source, invalid};
use super::{blocking, changes};
use ensemble::link::{Chunk, Origin, Position, ReadStart, Rejection, StoredState};
use ensemble::{Ensemble, TreeReplay, ZNODES_TOPIC};
use history::Znodes;
use history::link::Scope;
use log::{CheckedBatches, Notice};
use tree::{Op, Tree};

/// The limit for a snapshot and the log after it.
const DOWNLOAD_BYTES_MAX: u64 = 8 << 30;

pub(super) async fn run(follower: &mut Follower<'_>, source: &mut Source<'_>) -> Result<(), Rejection> {
    let ensemble = follower.ensemble;
    let (replay, position, last) = download(ensemble, source).await?;
    // The source may have been restored since it reported that the log is gone, or this node of it may be behind.
    if follower.progress.position.is_some_and(|known| known.offset > position.offset) {
        return Err(Rejection::Unavailable("a node of the source is behind the copy".to_owned()));
    }
    history::link::end_sessions(ensemble).await?;
    let ops = blocking(ensemble, move |ensemble| {
        compare(ensemble, replay.tree().ok_or("the source's snapshot is incomplete")?)
    })
    .await?;
    if std::mem::take(&mut follower.progress.has_own_changes)
        && ensemble.read(|view| super::has_own_znodes(view.tree()))
    {
        let own_id = super::cluster_id(ensemble)?;
        let origin = last.origin.filter(|origin| origin.cluster_id == own_id);
        if !is_lossless(&follower.stored, &follower.progress.cluster_id, origin.as_ref()) && !ops.is_empty() {
            follower.progress.set_aside = Some(blocking(ensemble, move |it| set_aside(it, origin)).await?);
        }
    }
    follower.stored.state.fence.iter_mut().for_each(|fence| fence.is_active = false);
    follower.stored.state.record_jump(last.furthest_jump, ensemble.world().clock.wall_ms());
    let count = ops.len();
    follower.progress.highest_end = follower.progress.highest_end.max(follower.progress.source_end);
    (follower.progress.position, follower.progress.source_end) = (None, last.end);
    let ops = follower.commit_all_but_last(ops).await?;
    follower.reach(position);
    follower.commit(ops).await?;
    tracing::info!(changes = count, position.offset, "copied the source's znodes");
    Ok(())
}

/// Builds the source's tree as of the first response or later. Also returns the last response.
pub(super) async fn download(
    ensemble: &Ensemble,
    source: &mut Source<'_>,
) -> Result<(TreeReplay, Position, Chunk), Rejection> {
    let (mut replay, mut cursor, mut first_end, mut bytes) =
        (TreeReplay::new(None), ReadStart::Start, None, 0);
    loop {
        let (mut chunk, next) = source.read(cursor).await?;
        bytes += chunk.batches.len() as u64;
        if bytes > DOWNLOAD_BYTES_MAX {
            return Err(Rejection::Refused(format!("the source's znodes exceed {DOWNLOAD_BYTES_MAX} bytes")));
        }
        let batches = std::mem::take(&mut chunk.batches);
        replay.omit(chunk.omitted);
        replay = blocking(ensemble, move |_| {
            for batch in CheckedBatches::new(batches) {
                let batch = batch.map_err(|error| error.to_string())?;
                let _continues = replay.apply(&batch).map_err(|error| error.to_string())?;
            }
            Ok(replay)
        })
        .await
        .map_err(invalid)?;
        let end = *first_end.get_or_insert(chunk.end);
        match next {
            ReadStart::Log(position) if (end..=chunk.end).contains(&position.offset) => {
                return Ok((replay, position, chunk));
            }
            _ if next == cursor => return Err(invalid("the position does not advance")),
            _ => cursor = next,
        }
    }
}

/// Whether the source has copied all of this tree, which has been read-only since. `origin` is the source's, if it names this cluster.
pub(super) fn is_lossless(stored: &StoredState, source_id: &str, origin: Option<&Origin>) -> bool {
    let fence = stored.state.fence.as_ref();
    fence.is_some_and(|it| it.is_active && it.promotion.cluster_id == source_id)
        && origin.is_some_and(|it| it.is_complete)
}

/// How many of this cluster's znodes the source lacks, or has with other data or ACLs.
pub(super) fn count_replaced(ensemble: &Ensemble, source: &Tree) -> Result<usize, String> {
    let (own, wanted) = (Scope::of(source).znodes(ensemble)?, Znodes::of(source));
    let replaced = own.nodes.iter().filter(|(path, node)| {
        !history::is_of_sql_worker(path)
            && wanted.nodes.get(*path).is_none_or(|it| it.data != node.data || it.acl != node.acl)
    });
    Ok(replaced.count())
}

fn compare(ensemble: &Ensemble, source: &Tree) -> Result<Vec<Op>, String> {
    super::check_chroot(ensemble, &history::link::kafka_chroot(source))?;
    let (scope, mut wanted) = (Scope::of(source), Znodes::of(source));
    wanted.nodes.retain(|path, node| scope.includes(path) && node.session().is_none());
    Ok(changes::difference(&scope.znodes(ensemble)?, &wanted))
}

/// Saves the tree as a snapshot file and reports it. Returns the message for the operator.
fn set_aside(ensemble: &Ensemble, origin: Option<Origin>) -> Result<String, String> {
    let (world, config) = (ensemble.world(), ensemble.config());
    let (mut znodes, mut content) = (Znodes::default(), Vec::new());
    let zxid = ensemble.copy_tree(|view| znodes.add(view))?;
    // A cluster that starts from the file must not be a standby.
    let link = ensemble.read(|view| super::kafka_path(view.tree(), controller::layout::LINK));
    [ensemble::link::STATE_ZNODE, tree::READ_ONLY, &link]
        .into_iter()
        .for_each(|path| znodes.remove_all(path));
    znodes.sessions.clear();
    znodes.nodes.retain(|_, node| node.session().is_none());
    let dir = config.dir.join(format!("{ZNODES_TOPIC}-0"));
    let path = dir.join(format!("before-link-{:x}.zk", zxid.0));
    takeover::write_snapshot(&mut content, &znodes, zxid)
        .and_then(|()| world.disk.write_file_atomic(&path, &content))
        .map_err(|error| format!("cannot save the znodes in {}: {error}", path.display()))?;
    let lost = match origin {
        Some(origin) => format!("lacks the changes of this cluster from zxid {:#x} on", origin.offset),
        None => "has another history".to_owned(),
    };
    let (file, node) = (path.display(), config.node_id);
    let text = format!(
        "the znodes were replaced by those of the link's source, which {lost}; the snapshot file {file} on node {node} has the previous ones"
    );
    tracing::error!("{text}");
    Notice::RecordsSetAside.report(world, &dir, &text);
    Ok(text)
}
