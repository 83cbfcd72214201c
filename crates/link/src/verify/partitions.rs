//! Compares topics, the offsets of their partitions, and the first and last batches that both logs should have.
//!
//! Invariant: the copy is read before the original, so that writes and deletions in between cannot make it appear to be ahead.
//! Tested in `compat/links/test_verify.py`.
use super::rules::Relation;
use super::side::{Query, Side};
use super::{Scope, place};
use crate::follower::{Target, may_be_written_back};
use client::Error;
use client::kafka::list_offsets::{EARLIEST, LATEST};
use client::kafka::{Isolation, Reader, Span, Topic};
use controller::link::{Difference, DifferenceKind as Kind, Holder, LinkState, LinkView};
use controller::view::{is_coordinator_topic, is_internal_topic};
use log::id::format_id;
use log::may_be_same_batch;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The size limit of a fetch for a batch of unknown size.
const BATCH_BYTES_GUESS: usize = 64 << 10;

/// A partition that both clusters have.
#[derive(Clone)]
pub(super) struct Pair {
    pub(super) target: Target,
    pub(super) original: Range<i64>,
    pub(super) copy: Range<i64>,
}

impl Pair {
    /// The resource and the partition of its differences.
    pub(super) fn key(&self) -> (String, Option<i32>) {
        (self.target.topic.to_string(), Some(self.target.index))
    }

    /// The offsets that both logs have.
    pub(super) fn common(&self) -> Range<i64> {
        self.original.start.max(self.copy.start)..self.original.end.min(self.copy.end)
    }
}

/// The topics and offsets of both clusters at one time.
pub(super) struct Survey {
    original: Side,
    copy: Side,
    pub(super) topics: usize,
    pub(super) pairs: Vec<Pair>,
    pub(super) differences: Vec<Difference>,
    /// The differences between log start offsets that the copy's retention may have caused.
    pub(super) tolerated: Vec<Difference>,
}

pub(super) fn difference(
    kind: Kind,
    target: &Target,
    only_in: Option<Holder>,
    message: String,
) -> Difference {
    let message = format!("{}-{}: {message}", target.topic, target.index);
    Difference { kind, resource: target.topic.to_string(), partition: Some(target.index), only_in, message }
}

pub(super) fn offsets_only_in(
    kind: Kind,
    target: &Target,
    holder: Holder,
    offsets: &Range<i64>,
) -> Difference {
    let message = format!("offsets {} to {} exist only {}", offsets.start, offsets.end - 1, place(holder));
    difference(kind, target, Some(holder), message)
}

pub(super) fn unreadable(target: &Target, error: impl std::fmt::Display) -> Difference {
    difference(Kind::Unreadable, target, None, format!("cannot be compared: {error}"))
}

/// The log start offset and the high watermark of each partition of these topics.
type Offsets = BTreeMap<(String, i32), Result<Range<i64>, Error>>;

async fn read_offsets(side: &mut Side, names: &BTreeSet<String>) -> Offsets {
    let mut targets = Vec::new();
    for topic in names.iter().filter_map(|name| side.cluster.topic(name).ok()) {
        let target = |index| Target {
            topic: topic.name.as_str().into(),
            index,
            leader_epoch: -1,
            is_compacted: false,
        };
        targets.extend(topic.partitions.iter().map(|it| target(it.index)));
    }
    let (starts, ends) = (side.offsets(&targets, EARLIEST).await, side.offsets(&targets, LATEST).await);
    let ranges = starts.into_iter().zip(ends).map(|(start, end)| Ok(start?..end?));
    targets.into_iter().map(|it| (it.topic.to_string(), it.index)).zip(ranges).collect()
}

/// Whether two topics with one name are the same. Only the link knows that if the source has none of its own IDs, or has given one to
/// a topic that was written back.
fn is_same_topic(link: &LinkView, local: &Topic, source: &Topic) -> bool {
    local.id == source.id
        || link.topics.get(local.name.as_str()).is_some_and(|entry| {
            entry.hold.is_none()
                && entry.local_id.as_ref().is_none_or(|id| *id == format_id(local.id))
                && entry.source_id.as_ref().is_none_or(|id| *id == format_id(source.id))
        })
}

impl Scope<'_> {
    fn selects(&self, topic: &Topic) -> bool {
        let (link, name) = (self.link, topic.name.as_str());
        match self.relation {
            // The coordinators' topics are not written back.
            Relation::WriteBack | Relation::Detached if is_coordinator_topic(name) => false,
            _ if link.links(name) => true,
            _ if name == registry::TOPIC => true,
            _ => !topic.is_internal && !is_internal_topic(name) && crate::sync::selects_name(link, name),
        }
    }

    pub(super) async fn survey(&self) -> Result<Survey, String> {
        let local =
            Side::open(&self.context.local).await.map_err(|it| format!("cannot read this cluster: {it}"))?;
        let source = Side::open(self.source).await.map_err(|it| format!("cannot read the source: {it}"))?;
        let all = local.cluster.topics.iter().chain(&source.cluster.topics);
        let names: BTreeSet<String> = all.filter(|it| self.selects(it)).map(|it| it.name.clone()).collect();
        let is_mirror = self.relation == Relation::Mirror;
        let (mut original, mut copy) = if is_mirror { (source, local) } else { (local, source) };
        let clusters = (original.cluster.clone(), copy.cluster.clone());
        let offsets = (read_offsets(&mut copy, &names).await, read_offsets(&mut original, &names).await);
        let (offsets, view) = ([offsets.1, offsets.0], self.context.controller.view());
        let mut survey = Survey {
            original,
            copy,
            topics: names.len(),
            pairs: Vec::new(),
            differences: Vec::new(),
            tolerated: Vec::new(),
        };
        for name in &names {
            let topics = [clusters.0.topic(name).ok(), clusters.1.topic(name).ok()];
            if let [Some(original), Some(copy)] = topics {
                let (local, source) = if is_mirror { (copy, original) } else { (original, copy) };
                if !is_same_topic(self.link, local, source) {
                    let (ours, theirs) = (format_id(local.id), format_id(source.id));
                    let message = format!(
                        "{name}: is another topic in this cluster (ID {ours}) than at the source (ID {theirs})"
                    );
                    let (kind, resource, only_in) = (Kind::TopicId, name.clone(), Some(Holder::Both));
                    survey.differences.push(Difference { kind, resource, partition: None, only_in, message });
                    continue;
                }
            }
            let counts = topics.map(|it| it.map_or(0, |it| it.partitions.len() as i32));
            survey.differences.extend(self.compare_counts(name, counts, &offsets));
            let is_compacted = view.may_be_compacted(name);
            for index in 0..counts[0].min(counts[1]) {
                let target = Target { topic: name.as_str().into(), index, leader_epoch: -1, is_compacted };
                match offsets.each_ref().map(|it| it.get(&(name.clone(), index))) {
                    [Some(Ok(original)), Some(Ok(copy))] => {
                        survey.pairs.push(Pair { target, original: original.clone(), copy: copy.clone() })
                    }
                    [Some(Err(error)), _] | [_, Some(Err(error))] => {
                        survey.differences.push(unreadable(&target, error))
                    }
                    _ => survey.differences.push(unreadable(&target, "it is missing from the metadata")),
                }
            }
        }
        self.compare_offsets(&mut survey).await;
        Ok(survey)
    }

    /// `counts` and `offsets` have the original first. Partitions without records are no data that one cluster lacks.
    fn compare_counts(&self, name: &str, counts: [i32; 2], offsets: &[Offsets; 2]) -> Option<Difference> {
        let (larger, (original, copy)) = (usize::from(counts[1] > counts[0]), self.relation.holders());
        let (holder, other) = if larger == 0 { (original, copy) } else { (copy, original) };
        let (more, fewer) = (counts[larger], counts[1 - larger]);
        let has_records =
            |index| !matches!(offsets[larger].get(&(name.to_owned(), index)), Some(Ok(it)) if it.is_empty());
        let only_in = (fewer..more).any(has_records).then_some(holder);
        // A read-only request can create the topic of the schema registry.
        if more == fewer
            || (self.relation == Relation::Detached
                && (only_in != Some(Holder::Source) || self.link.links(name)))
            || (name == registry::TOPIC && only_in.is_none())
        {
            return None;
        }
        let message = match fewer {
            0 => format!("{name}: exists only {}", place(holder)),
            _ => format!("{name}: has {more} partitions {} and {fewer} {}", place(holder), place(other)),
        };
        Some(Difference { kind: Kind::Topic, resource: name.to_owned(), partition: None, only_in, message })
    }

    async fn compare_offsets(&self, survey: &mut Survey) {
        let ((original, copy), mut earlier) = (self.relation.holders(), Vec::new());
        for pair in &mut survey.pairs {
            if let Some(cut) = self.unwritten_cut(&pair.target).filter(|cut| *cut < pair.copy.end) {
                let after = cut.max(pair.copy.start)..std::mem::replace(&mut pair.copy.end, cut);
                survey.differences.extend(self.find_stray_write(&pair.target, after).await);
            }
            for (kind, offsets) in self.relation.compare(&pair.original, &pair.copy) {
                let holder = if kind == Kind::EndOffset { copy } else { original };
                match kind {
                    Kind::StartOffset => earlier.push((pair.target.clone(), offsets)),
                    _ => survey.differences.push(offsets_only_in(kind, &pair.target, holder, &offsets)),
                }
            }
        }
        let (differences, tolerated) = self.compare_starts(&mut survey.original, earlier).await;
        survey.differences.extend(differences);
        survey.tolerated = tolerated;
    }

    /// The end offset at a promotion without a write-back.
    fn unwritten_cut(&self, target: &Target) -> Option<i64> {
        let entry = self.link.topics.get(&target.topic)?;
        let is_promoted = self.relation == Relation::Detached && self.link.state == LinkState::Promoted;
        entry.cut.get(usize::try_from(target.index).ok()?).copied().filter(|_| is_promoted)
    }

    /// The source aborts the transactions that were open at the cut, so only markers may follow it.
    async fn find_stray_write(&self, target: &Target, offsets: Range<i64>) -> Option<Difference> {
        let spans = BTreeMap::from([(target.index, Span { from: offsets.start, until: Some(offsets.end) })]);
        let mut reader = Reader::new(self.source, &target.topic, spans, Isolation::Uncommitted);
        loop {
            let batches = match reader.next().await {
                Ok(fetched) => fetched?.batches,
                Err(error) => return Some(unreadable(target, error)),
            };
            if let Some(stray) = batches.iter().find(|it| !it.header().is_control()) {
                let (first, last) = (stray.header().base_offset, offsets.end - 1);
                let message =
                    format!("offsets {first} to {last} were written to the source after the promotion");
                return Some(difference(Kind::EndOffset, target, Some(Holder::Source), message));
            }
        }
    }

    /// Compares the last common batches, and then the first ones of the other partitions. One that compaction has removed from either
    /// log proves nothing.
    pub(super) async fn compare_batches(&self, survey: &mut Survey) {
        let (local, source) = match self.relation {
            Relation::Mirror => (&mut survey.copy, &mut survey.original),
            _ => (&mut survey.original, &mut survey.copy),
        };
        let is_same = if self.was_written_back() { may_be_written_back } else { may_be_same_batch };
        let mut pairs: Vec<&Pair> = survey.pairs.iter().filter(|it| !it.common().is_empty()).collect();
        for is_last in [true, false] {
            let offset = |pair: &Pair| if is_last { pair.common().end - 1 } else { pair.common().start };
            let queries: Vec<Query> =
                pairs.iter().map(|it| (it.target.clone(), offset(it), BATCH_BYTES_GUESS)).collect();
            let (mut queries_at_source, mut ours, mut next) = (Vec::new(), Vec::new(), Vec::new());
            for (pair, header) in pairs.into_iter().zip(local.next_headers(&queries).await) {
                match header {
                    Ok(Some(header)) if header.base_offset < pair.common().end => {
                        let offset = header.last_offset().min(pair.common().end - 1);
                        queries_at_source.push((pair.target.clone(), offset, header.size()));
                        ours.push((pair, header, offset));
                    }
                    Ok(_) => next.push(pair),
                    Err(error) => survey.differences.push(unreadable(&pair.target, error)),
                }
            }
            for ((pair, ours, offset), theirs) in
                ours.into_iter().zip(source.next_headers(&queries_at_source).await)
            {
                match theirs {
                    Ok(Some(theirs)) if theirs.base_offset <= offset && !is_same(&ours, &theirs) => {
                        let message = format!("the two clusters have different batches at offset {offset}");
                        survey.differences.push(difference(
                            Kind::Records,
                            &pair.target,
                            Some(Holder::Both),
                            message,
                        ));
                    }
                    // The last batch may also be the first.
                    Ok(_) => next.extend((ours.base_offset > pair.common().start).then_some(pair)),
                    Err(error) => survey.differences.push(unreadable(&pair.target, error)),
                }
            }
            next.sort_by_key(|it| (&it.target.topic, it.target.index));
            pairs = next;
        }
    }
}
