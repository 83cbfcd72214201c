//! The commands that lead out of each state and condition of a link, for the status and for refusals.
//!
//! Invariants: every state has one. The next steps name no topic, because clients that may not describe it can read them.
use controller::link::{LinkRecord, LinkState, LinkStatus, PartitionStatus};

/// For the refusal of a command that needs the source.
pub(crate) const IF_SOURCE_IS_LOST: &str =
    "If the source is lost, `zoolog link failover` makes this cluster writable without it";

/// How the link leaves its state.
pub(crate) fn for_state(link: &LinkRecord) -> &'static str {
    match link.state {
        LinkState::Starting => "the link keeps trying to start, and `zoolog link finalize` cancels it",
        LinkState::Following | LinkState::Promoted if link.is_paused => {
            "`zoolog link resume` continues copying"
        }
        LinkState::Following => {
            "`zoolog link forward` or `zoolog link promote` moves clients here without loss, and `zoolog link failover` does so \
             without the source"
        }
        LinkState::Forwarding => {
            "`zoolog link promote` makes this cluster order the writes, and `zoolog link follow` stops forwarding"
        }
        LinkState::Draining | LinkState::Switching => {
            "the promotion completes or is rolled back by itself, and `zoolog link failover` ends it without the source"
        }
        LinkState::Promoted if link.writes_back => {
            "`zoolog link finalize` ends the link, and `zoolog link demote` returns the writes to the source"
        }
        LinkState::Promoted => "`zoolog link finalize` ends the link",
        LinkState::Demoting => {
            "the demotion completes or is rolled back by itself, and `zoolog link status` shows the result"
        }
        LinkState::Detaching | LinkState::FailingOver => {
            "the failover continues by itself once every partition has a leader, and `zoolog link failover` waits for its report"
        }
        LinkState::FailedOver => {
            "`zoolog link finalize` ends the link, and `zoolog link start --failback` on the old cluster makes that a standby"
        }
        LinkState::Finalizing => "the link is being deleted, and `zoolog link finalize` waits for that",
    }
}

/// For a copy with more partitions than its source, as after a fail-back.
pub(crate) fn for_extra_partitions(topic: &str, count: usize) -> String {
    format!(
        "the source does not have this partition, and partitions cannot be removed; run \
         `zoolog topic set {topic} --partitions {count}` at the source"
    )
}

/// The steps for the link's current problems, and then the one for its state.
pub(crate) fn next_steps(status: &LinkStatus) -> Vec<String> {
    let (link, is_failing) = (&status.link, !status.errors.is_empty() && !status.link.is_restored);
    let any = |is_affected: fn(&PartitionStatus) -> bool| status.partitions.iter().any(is_affected);
    let is_promoted = link.state == LinkState::Promoted;
    let conditions = [
        (
            is_failing && (link.state.copies() || link.state == LinkState::Starting || is_promoted),
            "if the source's addresses or credentials have changed, `zoolog link update` changes them",
        ),
        (
            is_failing && link.state.copies() && link.state != LinkState::Following,
            "writes fail while the source is unreachable. If it is lost, `zoolog link failover` makes this cluster writable; \
             forwarded records that were acknowledged but not copied yet are then missing",
        ),
        (
            (link.is_paused || is_failing) && link.state == LinkState::Following,
            "if the source is lost, `zoolog link failover` makes this cluster writable",
        ),
        (
            link.state.copies() && (!status.held_topics.is_empty() || any(|it| it.stopped.is_some())),
            "a held topic or a stopped partition prevents a promotion. `zoolog link release TOPIC` makes the copy \
             follow the source again, and `zoolog link failover` keeps it as it is",
        ),
        (
            is_promoted && any(|it| it.has_stray_write),
            "the source has records that this cluster lacks, so the link cannot be demoted. `zoolog link verify` lists them, and \
             `zoolog link finalize --accept-data-loss` ends the link without them",
        ),
    ];
    let steps = conditions.into_iter().filter_map(|(applies, step)| applies.then_some(step));
    steps.chain([for_state(link)]).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(state: LinkState, edit: impl FnOnce(&mut LinkStatus)) -> String {
        let mut status =
            LinkStatus { link: LinkRecord { state, ..Default::default() }, ..Default::default() };
        edit(&mut status);
        next_steps(&status).join("\n")
    }

    #[test]
    fn each_problem_names_the_command_that_ends_it() {
        let fail = |status: &mut LinkStatus| status.errors.push("connection refused".to_owned());
        assert!(!steps(LinkState::Forwarding, |_| {}).contains("failover"));
        for state in [LinkState::Following, LinkState::Forwarding, LinkState::Switching] {
            let steps = steps(state, fail);
            assert!(
                steps.contains("`zoolog link failover`") && steps.contains("`zoolog link update`"),
                "{steps}"
            );
        }
        assert!(steps(LinkState::Following, |it| it.link.is_paused = true).contains("link resume"));
        let hold = |status: &mut LinkStatus| _ = status.held_topics.insert("secret".into(), "deleted".into());
        let held = steps(LinkState::Following, hold);
        assert!(held.contains("link release TOPIC") && !held.contains("secret"), "{held}");
        let stray = PartitionStatus { has_stray_write: true, ..Default::default() };
        assert!(steps(LinkState::Promoted, |it| it.partitions.push(stray)).contains("--accept-data-loss"));
    }
}
