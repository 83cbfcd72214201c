//! Overlaps producing buffers with consuming them, for example decoding a file with building its in-memory form.
//!
//! Invariants: the result equals that of alternating the two steps on one thread, as the simulator does. Memory is bounded by
//! [`BUFFERS`]. Used buffers return to the producer, so their content is freed on the thread that allocated it.
use crate::Workers;
use std::sync::mpsc::sync_channel;

/// One for each side, and two to absorb variations in speed.
const BUFFERS: usize = 4;

impl Workers {
    /// Passes each buffer that `produce` has filled to `consume`, on the calling thread. Each returns whether to continue; the
    /// buffer for which `produce` returns false is the last one consumed. A thread is started only if there is a second buffer.
    pub fn pipeline<T: Default + Send, E: Send>(
        self,
        mut produce: impl FnMut(&mut T) -> Result<bool, E> + Send,
        mut consume: impl FnMut(&mut T) -> Result<bool, E>,
    ) -> Result<(), E> {
        let mut buffer = T::default();
        loop {
            let has_more = produce(&mut buffer)?;
            if !consume(&mut buffer)? || !has_more {
                return Ok(());
            }
            if self == Workers::Threads
                && let Some(result) = in_parallel(&mut produce, &mut consume)
            {
                return result;
            }
        }
    }
}

/// Returns `None` if no thread can be started.
fn in_parallel<T: Default + Send, E: Send>(
    produce: &mut (impl FnMut(&mut T) -> Result<bool, E> + Send),
    consume: &mut impl FnMut(&mut T) -> Result<bool, E>,
) -> Option<Result<(), E>> {
    std::thread::scope(|scope| {
        let (send_filled, filled) = sync_channel(BUFFERS);
        let (send_used, used) = sync_channel(BUFFERS);
        let producer = move || {
            for mut buffer in std::iter::repeat_with(T::default).take(BUFFERS).chain(used) {
                let result = produce(&mut buffer);
                let has_more = matches!(result, Ok(true));
                if send_filled.send(result.map(|_| buffer)).is_err() || !has_more {
                    break;
                }
            }
        };
        std::thread::Builder::new().name("read-ahead".to_owned()).spawn_scoped(scope, producer).ok()?;
        for result in filled {
            match result.and_then(|mut buffer| Ok(consume(&mut buffer)?.then_some(buffer))) {
                // The producer may have finished.
                Ok(Some(buffer)) => drop(send_used.send(buffer)),
                Ok(None) => break,
                Err(error) => return Some(Err(error)),
            }
        }
        Some(Ok(()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_side_can_stop_or_fail_at_any_buffer() {
        let cases = [(Ok(false), Ok(true)), (Err(()), Ok(true)), (Ok(true), Ok(false)), (Ok(true), Err(()))];
        for workers in [Workers::Threads, Workers::Tasks] {
            for (last, (producer, consumer)) in (1..12).flat_map(|last| cases.map(|case| (last, case))) {
                let (mut produced, mut consumed) = (0, Vec::new());
                let result = workers.pipeline(
                    |buffer: &mut usize| {
                        produced += 1;
                        *buffer = produced;
                        if produced == last { producer } else { Ok(true) }
                    },
                    |buffer| {
                        consumed.push(*buffer);
                        if *buffer == last { consumer } else { Ok(true) }
                    },
                );
                assert_eq!(result, producer.and(consumer).map(drop));
                assert!(consumed.into_iter().eq(1..=last - usize::from(producer.is_err())));
                assert!(produced < last + BUFFERS);
            }
        }
    }
}
