//! A property test of every kind of repair, while clients recreate parents and use sequential znodes.
//!
//! A sequential create never fails with NodeExists. After a repair, each sequence number and version is higher than all
//! that the path has had. The seed fixes the operations; their interleaving is real, and the properties hold for any.
use super::*;
use ::history::{Restore, Znodes};
use jute::ErrorCode;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use testkit::zookeeper::{Node, create, delete, get_children, node_with, set_data};

const QUEUES: [&[&str]; 2] = [&["/p", "/p/a"], &["/p", "/p/b", "/p/b/c"]];
const ROUNDS: usize = 12;

/// A queue, and `number` or `version`.
type Key = (&'static str, &'static str);

/// What the applications have been issued.
#[derive(Default)]
struct Issued {
    seed: u64,
    highest: RefCell<HashMap<Key, i32>>,
    /// Between a deletion and its repair, a recreated znode counts from 0, as in ZooKeeper.
    is_repaired: Cell<bool>,
    seen: RefCell<Vec<(Key, i32)>>,
}

impl Issued {
    fn record(&self, queue: &'static str, kind: &'static str, value: i32) {
        let highest = self.highest.borrow().get(&(queue, kind)).copied().unwrap_or(-1);
        assert!(
            value > highest || !self.is_repaired.get(),
            "seed {}: {queue} has issued {kind} {value} after {highest}",
            self.seed
        );
        self.seen.borrow_mut().push(((queue, kind), value));
    }

    /// Responses of different clients arrive in any order, so they are compared only with earlier phases.
    fn end_phase(&self) {
        for (key, value) in self.seen.take() {
            self.highest.borrow_mut().entry(key).and_modify(|it| *it = value.max(*it)).or_insert(value);
        }
    }
}

async fn children(client: &mut Client, path: &str) -> Vec<String> {
    let packet = client.call(get_children(path, false)).await;
    if packet.header.err != 0 {
        return Vec::new();
    }
    let Response::GetChildren(response) = packet.response(OpCode::GetChildren.code()) else {
        panic!("no children")
    };
    response.children.iter().map(|name| format!("{path}/{name}")).collect()
}

async fn run_application(client: &mut Client, mut random: Random, issued: &Issued) {
    for _ in 0..random.below(12) {
        let ancestry = QUEUES[random.below(QUEUES.len())];
        let queue = ancestry[ancestry.len() - 1];
        let request = match random.below(5) {
            0 => set_data(queue, b"progress", -1),
            1 => match children(client, queue).await.iter().min() {
                Some(oldest) => delete(oldest, -1),
                None => continue,
            },
            _ => create(&format!("{queue}/"), b"item", SEQUENTIAL),
        };
        let (op, packet) = (request.op_code(), client.call(request).await);
        assert_ne!(
            packet.header.err,
            ErrorCode::NodeExists.code(),
            "seed {}: {queue} is jammed",
            issued.seed
        );
        if packet.header.err != 0 {
            for parent in ancestry {
                client.call(create(parent, b"", PERSISTENT)).await;
            }
            continue;
        }
        match packet.response(op.code()) {
            Response::Create(it) => {
                issued.record(queue, "number", it.path[queue.len() + 1..].parse().expect("a suffix"))
            }
            Response::SetData(it) => issued.record(queue, "version", it.stat.version),
            _ => {}
        }
    }
}

async fn run_applications(
    [first, second]: &mut [Client; 2],
    random: &mut Random,
    issued: &Issued,
    beside: impl Future<Output = ()>,
) {
    let mut fork = || Random(random.below(usize::MAX) as u64);
    tokio::join!(run_application(first, fork(), issued), run_application(second, fork(), issued), beside);
    issued.end_phase();
}

/// Starts again whenever an application has added a child.
async fn delete_recursively(client: &mut Client) {
    loop {
        let (mut paths, mut listed) = (vec!["/p".to_owned()], 0);
        while let Some(path) = paths.get(listed).cloned() {
            paths.extend(children(client, &path).await);
            listed += 1;
        }
        let mut last = 0;
        for path in paths.iter().rev() {
            last = client.call(delete(path, -1)).await.header.err;
        }
        if last != ErrorCode::NotEmpty.code() {
            return;
        }
    }
}

/// Like the online snapshot restore, it stops at a concurrent write and is then repeated.
async fn restore_snapshot(node: &Node, snapshot: &Znodes) {
    let ensemble = node.running.ensemble();
    'attempt: loop {
        let mut restore = Restore::new(ensemble.read(|view| Znodes::of(view.tree())), None, snapshot.clone());
        restore.read_history(ensemble).expect("the history is readable");
        for (ops, _) in restore.transactions(4, usize::MAX) {
            if ensemble.write(None, &[tree::AuthId::superuser()], tree::Request::Multi(ops)).await.is_err() {
                continue 'attempt;
            }
        }
        return;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_repair_repeats_a_number_or_jams_a_queue() {
    let chosen = std::env::var("PROPTEST_RNG_SEED").map_or(4, |seed| seed.parse().unwrap());
    for seed in [1, 2, 3, chosen] {
        let node =
            node_with(|_, config| (config.snapshot_every, config.segment_bytes) = (150, 16 << 10)).await;
        let (apps, operator) = (&mut [node.client().await, node.client().await], &mut node.client().await);
        let (random, issued) = (&mut Random(seed), &Issued { seed, ..Issued::default() });
        create_all(operator, &["/p", "/p/a", "/p/b", "/p/b/c"]).await;
        for round in 0..=ROUNDS {
            issued.is_repaired.set(true);
            run_applications(apps, random, issued, async {}).await;
            let (zxid, snapshot) =
                (last_zxid(operator).await, node.running.ensemble().read(|view| Znodes::of(view.tree())));
            run_applications(apps, random, issued, async {}).await;
            issued.is_repaired.set(false);
            let (kind, deleter) = (round % 4, &mut node.client().await);
            // The last deletion is only one accident. The other repairs cover a period.
            for _ in 0..if kind == 0 { 1 } else { 1 + random.below(3) } {
                run_applications(apps, random, issued, delete_recursively(deleter)).await;
                run_applications(apps, random, issued, async {}).await;
            }
            let repair = async {
                let request = match kind {
                    0 => HistoryRequest {
                        from: Point::Zxid(zxid + 1),
                        ..undo_last(AccidentKind::Delete, "/p")
                    },
                    1 => HistoryRequest {
                        session: deleter.session.session_id,
                        ..request(Operation::Undo, "/", zxid + 1)
                    },
                    2 => request(Operation::Restore, "/p", zxid),
                    _ => return restore_snapshot(&node, &snapshot).await,
                };
                call(operator, request).await;
            };
            run_applications(apps, random, issued, repair).await;
        }
        assert!(
            issued.highest.borrow().values().all(|highest| *highest > 3),
            "seed {seed} has done too little"
        );
        node.stop().await;
    }
}
