//! The directory entries of the in-memory disk, ordered by path.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::Entry;

/// Sorts below every byte of a name, and cannot be part of one.
const SEPARATOR: u8 = 0;

/// A map in the order of [`Path`], in which the entries under a directory follow it directly.
#[derive(Clone, Debug, Default)]
pub(super) struct Tree(BTreeMap<Vec<u8>, (PathBuf, Entry)>);

/// Comparing paths parses both of them each time, so the keys are their components as bytes.
fn key(path: &Path) -> Vec<u8> {
    let mut key = Vec::with_capacity(path.as_os_str().len() + 2);
    for component in path.components() {
        key.extend_from_slice(component.as_os_str().as_encoded_bytes());
        key.push(SEPARATOR);
    }
    key
}

impl Tree {
    pub(super) fn get(&self, path: &Path) -> Option<&Entry> {
        self.0.get(&key(path)).map(|(_, entry)| entry)
    }

    pub(super) fn insert(&mut self, path: PathBuf, entry: Entry) {
        self.0.insert(key(&path), (path, entry));
    }

    pub(super) fn remove(&mut self, path: &Path) -> Option<Entry> {
        self.0.remove(&key(path)).map(|(_, entry)| entry)
    }

    /// `root` and everything under it, in order.
    pub(super) fn subtree(&self, root: &Path) -> impl Iterator<Item = &(PathBuf, Entry)> + use<'_> {
        let root = key(root);
        let from_root = self.0.range(root.clone()..);
        from_root.take_while(move |(key, _)| key.starts_with(&root)).map(|(_, found)| found)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Entry> {
        self.0.values().map(|(_, entry)| entry)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.0.values_mut().map(|(_, entry)| entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subtree_is_in_path_order_and_excludes_longer_names() {
        let mut paths = ["/d/t-1.x", "/d/t-10/a", "/d/t-1/b", "/d/t-1", "/d", "/d/t-1/a", "/e"];
        let mut tree = Tree::default();
        paths.iter().for_each(|path| tree.insert(path.into(), Entry::Dir));
        let under = |root: &str| -> Vec<_> {
            tree.subtree(Path::new(root)).filter_map(|(path, _)| path.to_str()).collect()
        };
        paths.sort_by_key(|path| Path::new(*path));
        assert_eq!(under("/"), paths);
        assert_eq!(under("/d//t-1/"), ["/d/t-1", "/d/t-1/a", "/d/t-1/b"]);
    }
}
