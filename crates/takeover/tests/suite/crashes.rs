//! Tests that a crash at any step of a migration leaves nothing that a later start could misinterpret.
use crate::apache::Server;
use crate::home::{Home, state_of};
use base::test_disk::{Call, Faults, Operation, TestDisk};
use base::{Mutex, OpenMode, SystemDisk, World};
use std::io;
use std::sync::Arc;

/// The disk changes so far, and how many more succeed before the crash.
struct CrashPlan(Mutex<(Vec<&'static str>, usize)>);

impl CrashPlan {
    fn step(&self, name: &'static str) -> io::Result<()> {
        let mut life = self.0.lock();
        life.1 = life.1.checked_sub(1).ok_or_else(|| io::Error::other("the process is dead"))?;
        life.0.push(name);
        Ok(())
    }
}

impl Faults for CrashPlan {
    fn intercept(&self, call: Call<'_>) -> io::Result<()> {
        match call.operation {
            Operation::Open(OpenMode::Read) | Operation::Read | Operation::Forget(_) => {}
            Operation::Open(_) | Operation::CreateDir => self.step("create")?,
            Operation::Write { .. } | Operation::SetLen => self.step("write")?,
            Operation::Rename => self.step("rename")?,
            Operation::RemoveFile | Operation::RemoveDir => self.step("remove")?,
            // Only the order of the fsyncs matters here.
            Operation::SyncData | Operation::SyncDir => return self.step("flush"),
        }
        call.perform()
    }
}

/// A world whose disk fails after this many changes, as if the process had died.
pub(crate) fn dying_after(steps: usize) -> World {
    let life = Arc::new(CrashPlan(Mutex::new((Vec::new(), steps))));
    World { disk: Arc::new(TestDisk(life)), ..World::system() }
}

#[test]
fn a_crash_at_any_step_restarts_with_apaches_current_data() {
    for steps in 0.. {
        let mut server = Server::used();
        let home = Home::with(&server.files());
        let life = Arc::new(CrashPlan(Mutex::new((Vec::new(), steps))));
        let is_done = home
            .directories()
            .take_over(&World { disk: Arc::new(TestDisk(life.clone())), ..World::system() })
            .is_ok();
        if home.directories().is_takeover_due(&SystemDisk).expect("it can be read") {
            server.serve(&[(3, 0, 1), (4, 5, 2)]);
            home.put(&server.files());
            home.take_over().expect("the migration starts over");
        }
        assert_eq!(state_of(&home.tree()), server.state, "after {steps} steps");
        if is_done {
            let made = &life.0.lock().0;
            let is_flushed_first = made.windows(2).all(|two| two[1] != "rename" || two[0] == "flush");
            assert!(steps > 10 && is_flushed_first && made.ends_with(&["rename", "flush"]), "{made:?}");
            return;
        }
    }
}
