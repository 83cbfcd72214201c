//! Locks that sleep when contended: the standard library's, without poisoning.
//!
//! Invariant: a waiting thread never yields the CPU before it sleeps. Locks that call `sched_yield` while they spin, such as
//! parking_lot's, give a busy CPU to another thread for up to a whole 3 ms time slice, and resume long after the lock was
//! released. With few CPUs, that dominates the p99 write latency.
use std::fmt;
use std::sync::{LockResult, PoisonError, TryLockError, TryLockResult};

pub use std::sync::{MutexGuard, RwLockReadGuard, RwLockWriteGuard};

#[inline(always)]
fn acquired<G>(attempt: TryLockResult<G>) -> Option<G> {
    match attempt {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

#[inline(always)]
fn acquire<G>(attempt: impl Fn() -> TryLockResult<G>, sleep: impl Fn() -> LockResult<G>) -> G {
    match acquired(attempt()) {
        Some(guard) => guard,
        None => contended(attempt, sleep),
    }
}

#[cold]
#[inline(never)]
fn contended<G>(attempt: impl Fn() -> TryLockResult<G>, sleep: impl Fn() -> LockResult<G>) -> G {
    let mut guard = None;
    crate::contention::wait(&mut |may_sleep| {
        guard = match may_sleep {
            true => Some(sleep().unwrap_or_else(PoisonError::into_inner)),
            false => acquired(attempt()),
        };
        guard.is_some()
    });
    guard.expect("the wait ends only with the lock")
}

/// A mutex without poisoning: after a panic, the next holder gets the value as it was left.
#[derive(Default)]
pub struct Mutex<T: ?Sized>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(std::sync::Mutex::new(value))
    }

    /// Consumes the mutex and returns the value.
    pub fn into_inner(self) -> T {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: ?Sized> Mutex<T> {
    /// Waits until the lock is free, and takes it.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        acquire(|| self.0.try_lock(), || self.0.lock())
    }

    /// Takes the lock if it is free.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        acquired(self.0.try_lock())
    }

    /// The value, without locking: the exclusive borrow rules out other holders.
    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A read-write lock without poisoning. Readers that arrive while a writer waits queue behind it.
#[derive(Default)]
pub struct RwLock<T: ?Sized>(std::sync::RwLock<T>);

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> RwLock<T> {
        RwLock(std::sync::RwLock::new(value))
    }
}

impl<T: ?Sized> RwLock<T> {
    /// Acquires the lock for reading.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        acquire(|| self.0.try_read(), || self.0.read())
    }

    /// Acquires the lock for writing.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        acquire(|| self.0.try_write(), || self.0.write())
    }

    /// Takes the lock exclusively if it is free.
    pub fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
        acquired(self.0.try_write())
    }
}

impl<T: ?Sized + fmt::Debug> fmt::Debug for RwLock<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_under_a_lock_leaves_it_usable() {
        let (mutex, lock) = (Mutex::new(1), RwLock::new(1));
        std::thread::scope(|scope| {
            let panics = scope.spawn(|| {
                let (mut alone, mut writing) = (mutex.lock(), lock.write());
                (*alone, *writing) = (2, 2);
                panic!("on purpose");
            });
            assert!(panics.join().is_err());
        });
        assert_eq!(*mutex.lock(), 2);
        assert_eq!(*lock.read(), 2);
        assert_eq!(*lock.write(), 2);
    }
}
