//! Writes and reads database files of bbolt, the library that etcd keeps its state with.
//!
//! A file has buckets, and each bucket is a tree of pages with its rows in the order of their keys. Contract: a
//! [`Writer`] takes the rows in this order and gives the pages in the order of the file, so neither the rows nor the pages
//! have to fit into memory.
//!
//! The first pages of a file say where the others end. So a file that is sent and not stored is written twice: the first
//! time only to find out its [`Shape`], and then again behind [`Shape::head`].
//!
//! What it is not: it changes no file, and it does not know what etcd writes into its buckets.

pub mod database;
#[doc(hidden)]
pub mod fuzz;
mod pages;
#[cfg(any(test, feature = "reader"))]
pub mod reader;
#[cfg(test)]
mod tests;

use pages::{Branch, Element, HEAD_PAGES, Kind, Leaf, PageKind};
use std::collections::BTreeMap;
use std::mem;

pub use pages::{PAGE_BYTES, Shape};

/// Makes a whole file in memory, for a few small buckets.
///
/// # Panics
/// If a key is empty, or two buckets have one name.
#[must_use]
pub fn file<'n>(buckets: impl IntoIterator<Item = (&'n str, BTreeMap<Vec<u8>, Vec<u8>>)>) -> Vec<u8> {
    let mut writer = Writer::default();
    for (name, rows) in buckets {
        for (key, value) in &rows {
            writer.put(key, value);
        }
        writer.end_bucket(name);
    }
    let shape = writer.finish();
    [shape.head(), writer.take()].concat()
}

/// Writes the pages of a file behind its [`Shape::head`].
pub struct Writer {
    /// Pages that were not taken yet.
    pages: Vec<u8>,
    /// The number of the next page.
    next: u64,
    /// The last key of the present bucket.
    last: Vec<u8>,
    /// The page that the present bucket's next rows go to.
    leaf: Leaf,
    /// The pages above it, the lowest level first.
    branches: Vec<Branch>,
    /// Where each bucket begins.
    buckets: BTreeMap<String, u64>,
}

impl Default for Writer {
    fn default() -> Self {
        Self {
            pages: Vec::new(),
            next: HEAD_PAGES,
            last: Vec::new(),
            leaf: Leaf::default(),
            branches: Vec::new(),
            buckets: BTreeMap::new(),
        }
    }
}

impl Writer {
    /// Adds a row to the present bucket.
    ///
    /// # Panics
    /// If the key is empty, or is not after the one before.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.add(Kind::Row, key, value);
    }

    /// Ends a bucket, which has the rows since the one before.
    ///
    /// # Panics
    /// If there is a bucket of this name.
    pub fn end_bucket(&mut self, name: &str) {
        let root = self.end_tree();
        let before = self.buckets.insert(name.to_owned(), root);
        assert!(before.is_none(), "invariant: each bucket is written once, also {name}");
    }

    /// Ends the file behind its last bucket.
    pub fn finish(&mut self) -> Shape {
        for (name, root) in mem::take(&mut self.buckets) {
            // Behind the page there is a counter, which etcd does not use.
            let value = [root.to_le_bytes(), [0; 8]].concat();
            self.add(Kind::Bucket, name.as_bytes(), &value);
        }
        let root = self.end_tree();
        Shape { root, pages: self.next }
    }

    /// Bytes of the pages that can be taken.
    #[must_use]
    pub fn ready(&self) -> usize {
        self.pages.len()
    }

    /// Takes the pages that are ready.
    pub fn take(&mut self) -> Vec<u8> {
        mem::take(&mut self.pages)
    }

    fn add(&mut self, kind: Kind, key: &[u8], value: &[u8]) {
        assert!(
            key > &self.last[..],
            "invariant: keys come in order, and none is empty: {key:?} after {:?}",
            self.last
        );
        self.last.clear();
        self.last.extend_from_slice(key);
        let row = Element::new(kind, key, value);
        if !self.leaf.has_room(&row) {
            self.end_leaf();
        }
        self.leaf.add(row);
    }

    fn end_leaf(&mut self) {
        let rows = mem::take(&mut self.leaf).rows;
        let page = self.write(PageKind::Leaf, &rows);
        // Only an empty bucket has no first row, and then nothing reads the key.
        let first = rows.first().map(Element::key).unwrap_or_default();
        self.add_child(0, Element::new(Kind::Child(page), first, &[]));
    }

    fn end_branch(&mut self, level: usize, children: &[Element]) {
        let page = self.write(PageKind::Branch, children);
        let first = children.first().map(Element::key).unwrap_or_default();
        self.add_child(level + 1, Element::new(Kind::Child(page), first, &[]));
    }

    fn add_child(&mut self, level: usize, child: Element) {
        if level == self.branches.len() {
            self.branches.push(Branch::default());
        }
        if let Some(full) = self.branches[level].add(child) {
            self.end_branch(level, &full);
        }
    }

    /// Writes what is left of the present tree. Returns the page that it begins at.
    fn end_tree(&mut self) -> u64 {
        self.end_leaf();
        self.last.clear();
        let mut level = 0;
        loop {
            let branch = mem::take(&mut self.branches[level]);
            // A level that has had a page before has more than one child left.
            if let Some(root) = branch.only_child() {
                self.branches.clear();
                return root;
            }
            for children in branch.into_pages() {
                self.end_branch(level, &children);
            }
            level += 1;
        }
    }

    /// Writes a page. Returns its number.
    fn write(&mut self, kind: PageKind, elements: &[Element]) -> u64 {
        let page = self.next;
        self.next += pages::put_page(page, kind, elements, &mut self.pages);
        page
    }
}
