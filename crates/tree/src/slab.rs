//! Stores nodes by index. Their names and data are packed together per chunk of nodes.
//!
//! Invariants: a vacant slot is never reachable from the root or the index. Slots never move. All spans of a chunk's texts belong
//! to its nodes.

use crate::node::{Node, NodeId};
use crate::text::{Span, Texts};

/// Nodes per chunk: packing their texts takes microseconds, and growing never copies more than a list of chunks.
const CHUNK: usize = 1 << 6;

/// A group of nodes and their texts.
struct Chunk {
    nodes: Vec<Node>,
    texts: Texts,
}

fn spans(nodes: &mut [Node]) -> impl Iterator<Item = &mut Span> {
    nodes.iter_mut().map(|node| &mut node.text)
}

impl Chunk {
    fn add_text(&mut self, place: usize, name: &str, data: Option<&[u8]>) {
        self.nodes[place].text = self.texts.add(name, data, spans(&mut self.nodes));
    }

    fn remove_text(&mut self, place: usize) {
        let span = std::mem::take(&mut self.nodes[place].text);
        self.texts.remove(span, spans(&mut self.nodes));
    }
}

/// Nodes by index.
#[derive(Default)]
pub(crate) struct Slab {
    chunks: Vec<Chunk>,
    free: Vec<NodeId>,
    /// The number of slots ever used.
    slots: u32,
}

impl Slab {
    /// The number of slots ever used. Every node's index is below it.
    pub(crate) fn slots(&self) -> u32 {
        self.slots
    }

    /// Number of nodes.
    pub(crate) fn len(&self) -> usize {
        self.slots as usize - self.free.len()
    }

    pub(crate) fn insert(&mut self, node: Node, name: &str, data: Option<&[u8]>) -> NodeId {
        let id = match self.free.pop() {
            Some(id) => {
                *self.get_mut(id) = node;
                id
            }
            None => self.push(node),
        };
        self.chunks[id as usize / CHUNK].add_text(id as usize % CHUNK, name, data);
        id
    }

    /// Puts a node without a text into a new slot.
    fn push(&mut self, node: Node) -> NodeId {
        let id = self.slots;
        assert!(id < Node::VACANT, "a tree holds fewer than 2^32 - 2 znodes");
        match self.chunks.last_mut() {
            Some(chunk) if chunk.nodes.len() < CHUNK => chunk.nodes.push(node),
            full => {
                // The new chunk reuses the buffer in which the previous chunk's texts grew.
                let memory = full.map(|chunk| chunk.texts.seal(spans(&mut chunk.nodes))).unwrap_or_default();
                let mut nodes = Vec::with_capacity(CHUNK);
                nodes.push(node);
                self.chunks.push(Chunk { nodes, texts: Texts::within(memory) });
            }
        }
        self.slots += 1;
        id
    }

    /// Makes the slot vacant.
    pub(crate) fn remove(&mut self, id: NodeId) {
        debug_assert!(!self.get(id).is_vacant(), "slot {id} is freed twice");
        self.chunks[id as usize / CHUNK].remove_text(id as usize % CHUNK);
        *self.get_mut(id) = Node::vacant();
        self.free.push(id);
    }

    pub(crate) fn get(&self, id: NodeId) -> &Node {
        &self.chunks[id as usize / CHUNK].nodes[id as usize % CHUNK]
    }

    pub(crate) fn get_mut(&mut self, id: NodeId) -> &mut Node {
        &mut self.chunks[id as usize / CHUNK].nodes[id as usize % CHUNK]
    }

    /// The node in a slot, or none if it is vacant.
    pub(crate) fn occupied(&self, id: NodeId) -> Option<&Node> {
        Some(self.get(id)).filter(|node| !node.is_vacant())
    }

    /// Whether a node is the child of `parent` with this name.
    pub(crate) fn is_child(&self, id: NodeId, parent: NodeId, name: &str) -> bool {
        let chunk = &self.chunks[id as usize / CHUNK];
        let node = &chunk.nodes[id as usize % CHUNK];
        node.parent == parent && chunk.texts.name(node.text) == name.as_bytes()
    }

    pub(crate) fn name(&self, id: NodeId) -> &str {
        let name = self.chunks[id as usize / CHUNK].texts.name(self.get(id).text);
        std::str::from_utf8(name).expect("a name is copied from a str")
    }

    pub(crate) fn data(&self, id: NodeId) -> Option<&[u8]> {
        self.chunks[id as usize / CHUNK].texts.data(self.get(id).text)
    }

    pub(crate) fn data_length(&self, id: NodeId) -> usize {
        self.data(id).map_or(0, <[u8]>::len)
    }

    pub(crate) fn set_data(&mut self, id: NodeId, data: Option<&[u8]>) {
        let span = self.get(id).text;
        if !self.chunks[id as usize / CHUNK].texts.replace_data(span, data) {
            let name = self.name(id).to_owned();
            let (chunk, place) = (&mut self.chunks[id as usize / CHUNK], id as usize % CHUNK);
            chunk.remove_text(place);
            chunk.add_text(place, &name, data);
        }
    }

    /// Adds `child` to the children of `parent`.
    pub(crate) fn link(&mut self, parent: NodeId, child: NodeId) {
        debug_assert!(!self.get(parent).is_vacant(), "the parent of a new znode is vacant");
        self.get_mut(child).place = self.get_mut(parent).add_child(child);
    }

    /// Removes `child` from the children of `parent`. The last child moves into its position.
    pub(crate) fn unlink(&mut self, parent: NodeId, child: NodeId) {
        let place = self.get(child).place;
        debug_assert!(
            self.get(parent).children().get(place as usize) == Some(&child),
            "a znode is not among the children of its parent"
        );
        if let Some(moved) = self.get_mut(parent).remove_child(place) {
            self.get_mut(moved).place = place;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl_table::AclId;
    use crate::node::NO_NODE;
    use crate::owner::Owner;
    use crate::stat::RawStat;
    use std::collections::BTreeMap;

    #[test]
    fn nodes_keep_their_texts_while_others_are_added_and_removed() {
        let mut slab = Slab::default();
        let mut wanted: BTreeMap<NodeId, (String, Option<Vec<u8>>)> = BTreeMap::new();
        let mut drawn: u64 = 11;
        let mut draw = |below: u64| {
            drawn = drawn.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (drawn >> 33) % below
        };
        for step in 0..60_000 {
            let data = match draw(9) {
                0 => None,
                1 => Some(vec![step as u8; draw(2_000) as usize]),
                _ => Some(vec![step as u8; draw(200) as usize]),
            };
            // The number of nodes repeatedly grows to several hundred and shrinks to zero.
            let grows = step / 3_000 % 2 == 0;
            let some = wanted.keys().nth(draw(wanted.len().max(1) as u64) as usize).copied();
            match (some, draw(4)) {
                (Some(id), 0) => {
                    slab.set_data(id, data.as_deref());
                    wanted.entry(id).and_modify(|text| text.1 = data);
                }
                (Some(id), 1..) if !grows => {
                    slab.remove(id);
                    wanted.remove(&id);
                }
                _ if grows => {
                    let name = format!("n{step}");
                    let stat = RawStat::default();
                    let node = Node::new(NO_NODE, AclId::default(), Owner::Persistent, &stat, 0);
                    let id = slab.insert(node, &name, data.as_deref());
                    assert!(wanted.insert(id, (name, data)).is_none(), "a slot was given twice");
                }
                _ => {}
            }
            if step % 100 == 0 {
                for (id, (name, data)) in &wanted {
                    assert_eq!((slab.name(*id), slab.data(*id)), (name.as_str(), data.as_deref()));
                }
                assert_eq!(slab.len(), wanted.len());
            }
        }
    }
}
