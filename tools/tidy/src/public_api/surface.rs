//! Resolves imports, and finds what other crates can reach through `pub mod` and `pub use`.

use std::collections::{BTreeMap, BTreeSet};

use super::items::{Id, Items, Target};

/// What a name stands for, and whether the name is public. The definition is `None` if it is in a
/// dependency or comes from a build script.
type Meaning = (Option<Id>, bool);

/// The public items of all crates.
#[derive(Default)]
pub(super) struct Surface {
    /// One line for each item and member. A further path to an item is one line without members.
    pub(super) lines: BTreeSet<String>,
    /// The exhaustive types, with their listed paths.
    pub(super) exhaustive: BTreeMap<Id, String>,
}

impl Items {
    fn root(&self, id: Id) -> Id {
        self.all[id].parent.map_or(id, |parent| self.root(parent))
    }

    fn roots(&self) -> impl Iterator<Item = Id> {
        (0..self.all.len()).filter(|id| self.all[*id].parent.is_none())
    }

    /// A function can share its name with a module or a type.
    fn is_value(&self, id: Option<Id>) -> bool {
        id.is_some_and(|id| matches!(self.all[id].kind, "fn" | "const" | "static"))
    }

    /// `active` holds the lookups in progress, because imports can form cycles.
    fn lookup(&self, module: Id, name: &str, active: &[(Id, &str)]) -> Vec<Meaning> {
        if active.contains(&(module, name)) {
            return Vec::new();
        }
        let active = &[active, &[(module, name)]].concat();
        let mut own = Vec::new();
        for binding in self.all[module].bindings.iter().filter(|it| it.name == name) {
            let ids = match &binding.target {
                Target::Declared(id) => vec![*id],
                Target::Imported(path) => self.resolve(module, path, active),
            };
            own.extend(ids.is_empty().then_some((None, binding.is_public)));
            own.extend(ids.into_iter().map(|id| (Some(id), binding.is_public)));
        }
        let mut found = own.clone();
        for (source, is_public_glob) in self.globs(module, active) {
            for (id, is_public) in source.map_or(Vec::new(), |it| self.lookup(it, name, active)) {
                if own.iter().all(|(own, _)| self.is_value(*own) != self.is_value(id)) {
                    found.push((id, is_public && is_public_glob));
                }
            }
        }
        found
    }

    /// The modules that `module` imports everything from.
    fn globs(&self, module: Id, active: &[(Id, &str)]) -> Vec<Meaning> {
        if active.contains(&(module, "*")) {
            return Vec::new();
        }
        let active = &[active, &[(module, "*")]].concat();
        let globs = self.all[module].bindings.iter().filter_map(|it| match &it.target {
            Target::Imported(path) if it.name == "*" => {
                let mut ids = self.resolve(module, path, active).into_iter();
                Some((ids.find(|id| self.all[*id].kind == "mod"), it.is_public))
            }
            _ => None,
        });
        globs.collect()
    }

    /// The definitions that `path` names in `module`.
    pub(super) fn resolve(&self, module: Id, path: &[String], active: &[(Id, &str)]) -> Vec<Id> {
        let mut found = vec![module];
        for (index, name) in path.iter().enumerate() {
            let step = |from: Id| match name.as_str() {
                "self" => vec![from],
                "crate" => vec![self.root(from)],
                "super" => Vec::from_iter(self.all[from].parent),
                _ => self.lookup(from, name, active).into_iter().filter_map(|it| it.0).collect(),
            };
            found = found.into_iter().flat_map(step).collect();
            if index == 0 && found.iter().all(|id| self.is_value(Some(*id))) {
                found.extend(self.roots().filter(|id| self.all[*id].name == *name));
            }
        }
        found
    }

    /// The names that `module` may export. `*` stands for a glob of anything but our own modules.
    fn candidates(&self, module: Id, seen: &mut BTreeSet<Id>) -> BTreeSet<&str> {
        let public = self.all[module].bindings.iter().filter(|it| it.is_public && it.name != "*");
        let mut names = BTreeSet::from_iter(public.map(|it| it.name.as_str()));
        for (source, _) in self.globs(module, &[]).into_iter().filter(|(_, is_public)| *is_public) {
            match source {
                Some(source) if seen.insert(source) => names.extend(self.candidates(source, seen)),
                Some(_) => {}
                None => drop(names.insert("*")),
            }
        }
        names
    }

    /// The type behind any aliases.
    fn unaliased(&self, id: Id) -> Id {
        let path = self.all[id].aliased.as_ref().zip(self.all[id].parent);
        let target = path.and_then(|(path, module)| self.resolve(module, path, &[]).pop());
        target.map_or(id, |target| self.unaliased(target))
    }

    pub(super) fn surface(&self) -> Surface {
        let mut methods = BTreeMap::<Id, Vec<&String>>::new();
        for (module, path, members) in self.impls.iter().filter(|it| !it.2.is_empty()) {
            for id in self.resolve(*module, path, &[]) {
                methods.entry(self.unaliased(id)).or_default().extend(members);
            }
        }
        // Members are listed under an item's first path in this order: in its own crate, under its
        // own name, shortest.
        let first = |id: Id| (false, false, 0, self.all[id].name.clone(), id, id);
        let mut queue = BTreeSet::from_iter(self.roots().map(first));
        let (mut surface, mut listed) = (Surface::default(), BTreeSet::new());
        while let Some((_, _, depth, path, id, root)) = queue.pop_first() {
            surface.lines.insert(format!("{path} {}", self.all[id].kind));
            let id = self.unaliased(id);
            let item = &self.all[id];
            if !listed.insert(id) {
                continue;
            }
            let members = item.members.iter().chain(methods.remove(&id).unwrap_or_default());
            surface.lines.extend(members.map(|member| format!("{path}{member}")));
            surface.exhaustive.extend(item.is_exhaustive.then(|| (id, path.clone())));
            for name in self.candidates(id, &mut BTreeSet::new()) {
                let path = format!("{path}::{name}");
                let meanings =
                    if name == "*" { vec![(None, true)] } else { self.lookup(id, name, &[]) };
                for (child, _) in meanings.into_iter().filter(|(_, is_public)| *is_public) {
                    match child {
                        Some(child) if self.all[child].is_internal => {}
                        Some(child) => {
                            let target = self.unaliased(child);
                            let is_alias = target != child || self.all[child].name != name;
                            let is_foreign = self.root(target) != root;
                            queue.insert((
                                is_foreign,
                                is_alias,
                                depth + 1,
                                path.clone(),
                                child,
                                root,
                            ));
                        }
                        None => drop(surface.lines.insert(format!("{path} use"))),
                    }
                }
            }
        }
        surface
    }
}
