//! Parses library crates into a table of modules and their items.

use std::collections::BTreeMap;

use proc_macro2::TokenStream;
use regex::Regex;
use syn::{Attribute, Fields, ImplItem, Item, Meta, TraitItem, Type, UseTree, Visibility};

use super::macros::{self, Macro};

/// The text of Rust and Protobuf files, by path.
pub(super) type Sources = BTreeMap<String, String>;
/// An index in [`Items::all`].
pub(super) type Id = usize;
/// The segments of a path as written.
pub(super) type Path = Vec<String>;

#[derive(Default)]
pub(super) struct Definition {
    pub(super) name: String,
    /// The keyword that declares it.
    pub(super) kind: &'static str,
    /// The enclosing module. A crate's root has none.
    pub(super) parent: Option<Id>,
    /// Whether other crates can build it, or match it without a wildcard.
    pub(super) is_exhaustive: bool,
    /// Whether this is a crate's `internal` module.
    pub(super) is_internal: bool,
    /// The public fields, variants and associated items, each as a suffix of the path.
    pub(super) members: Vec<String>,
    /// The type that an alias stands for.
    pub(super) aliased: Option<Path>,
    /// The names that a module declares or imports. A glob import has the name `*`.
    pub(super) bindings: Vec<Binding>,
}

pub(super) struct Binding {
    pub(super) name: String,
    pub(super) is_public: bool,
    pub(super) target: Target,
}

pub(super) enum Target {
    Declared(Id),
    Imported(Path),
}

#[derive(Default)]
pub(super) struct Items {
    pub(super) all: Vec<Definition>,
    /// The module, type and public members of each inherent `impl` block.
    pub(super) impls: Vec<(Id, Path, Vec<String>)>,
    pub(super) problems: Vec<String>,
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn has(attributes: &[Attribute], name: &str) -> bool {
    attributes.iter().any(|it| it.path().is_ident(name))
}

/// The arguments of each attribute `name`, without spaces.
fn arguments(attributes: &[Attribute], name: &str) -> impl Iterator<Item = String> {
    let lists = attributes.iter().filter_map(|it| it.meta.require_list().ok());
    lists.filter(move |it| it.path.is_ident(name)).map(|it| it.tokens.to_string().replace(' ', ""))
}

fn is_for_tests(attributes: &[Attribute]) -> bool {
    arguments(attributes, "cfg").any(|it| it == "test" || it.starts_with("all(test,"))
}

fn disclaims_compatibility(attributes: &[Attribute]) -> bool {
    let lines = attributes.iter().filter_map(|it| match &it.meta {
        Meta::NameValue(syn::MetaNameValue { value: syn::Expr::Lit(text), .. }) => {
            match &text.lit {
                syn::Lit::Str(line) => Some(line.value()),
                _ => None,
            }
        }
        _ => None,
    });
    String::from_iter(lines).to_lowercase().contains("no compatibility promise")
}

fn path_of(of: &Type) -> Option<Path> {
    let path = match of {
        Type::Path(it) => &it.path,
        Type::TraitObject(it) => match it.bounds.first()? {
            syn::TypeParamBound::Trait(it) => &it.path,
            _ => return None,
        },
        _ => return None,
    };
    Some(path.segments.iter().map(|it| it.ident.to_string()).collect())
}

/// The fields that other crates see. Those of a variant have no visibility of their own.
fn fields(fields: &Fields, of_variant: bool) -> Vec<String> {
    let named = fields.iter().enumerate().filter(|(_, it)| !is_for_tests(&it.attrs));
    let visible = named.filter(|(_, it)| of_variant || is_public(&it.vis));
    let name = |index: usize, field: &syn::Field| match &field.ident {
        Some(name) => format!(".{name}"),
        None => format!(".{index}"),
    };
    visible.map(|(index, field)| name(index, field)).collect()
}

fn variant_members(variant: &syn::Variant) -> Vec<String> {
    let suffixes = [String::new()].into_iter().chain(fields(&variant.fields, true));
    suffixes.map(|suffix| format!("::{}{suffix}", variant.ident)).collect()
}

fn trait_member(item: &TraitItem) -> Option<String> {
    match item {
        TraitItem::Fn(it) if !is_for_tests(&it.attrs) => Some(format!("::{}()", it.sig.ident)),
        TraitItem::Const(it) => Some(format!("::{}", it.ident)),
        TraitItem::Type(it) => Some(format!("::{}", it.ident)),
        _ => None,
    }
}

fn impl_member(item: &ImplItem) -> Option<String> {
    let (attributes, visibility, member) = match item {
        ImplItem::Fn(it) => (&it.attrs, &it.vis, format!("::{}()", it.sig.ident)),
        ImplItem::Const(it) => (&it.attrs, &it.vis, format!("::{}", it.ident)),
        _ => return None,
    };
    (is_public(visibility) && !is_for_tests(attributes)).then_some(member)
}

/// Each name that a `use` declaration binds, with its path.
fn imports(tree: &UseTree, prefix: &[String]) -> Vec<(String, Path)> {
    let to = |last: &syn::Ident| {
        let last = (last != "self" || prefix.is_empty()).then(|| last.to_string());
        prefix.iter().cloned().chain(last).collect::<Path>()
    };
    match tree {
        UseTree::Path(it) => imports(&it.tree, &to(&it.ident)),
        UseTree::Name(it) => vec![(to(&it.ident).pop().unwrap(), to(&it.ident))],
        UseTree::Rename(it) => vec![(it.rename.to_string(), to(&it.ident))],
        UseTree::Glob(_) => vec![("*".to_owned(), prefix.to_vec())],
        UseTree::Group(it) => it.items.iter().flat_map(|tree| imports(tree, prefix)).collect(),
    }
}

/// Adds one crate to the table.
struct Parser<'a> {
    items: &'a mut Items,
    sources: &'a Sources,
    /// The crate's macros, by the file that defines them.
    macros: BTreeMap<&'a str, Vec<Macro>>,
    root: Id,
}

impl Items {
    /// Parses each crate that has a `src/lib.rs`. It is named after its directory.
    pub(super) fn parse(sources: &Sources) -> Self {
        let mut items = Self::default();
        for directory in sources.keys().filter_map(|path| path.strip_suffix("/src/lib.rs")) {
            let (name, source) = (directory.replace(['/', '-'], "_"), format!("{directory}/src"));
            let macros = sources
                .iter()
                .filter(|(path, text)| path.starts_with(&source) && text.contains("macro_rules!"))
                .map(|(path, text)| (path.as_str(), macros::definitions(text.parse().unwrap())))
                .collect();
            let root = items.all.len();
            items.all.push(Definition { name, kind: "mod", ..Definition::default() });
            let mut parser = Parser { items: &mut items, sources, macros, root };
            let file = parser.file(&format!("{source}/lib.rs"));
            file.items.iter().for_each(|item| parser.item(item, root, &source));
        }
        items
    }
}

impl Parser<'_> {
    fn file(&self, path: &str) -> syn::File {
        let text = self.sources.get(path).unwrap_or_else(|| panic!("{path} is missing"));
        let own = self.macros.get(path).into_iter().flatten();
        let macros = Vec::from_iter(own.chain(self.macros.values().flatten()));
        let tokens = text.parse::<TokenStream>().map_err(syn::Error::from);
        let file = tokens.and_then(|tokens| syn::parse2(macros::expand(tokens, &macros)));
        file.unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    fn declare(&mut self, module: Id, is_public: bool, definition: Definition) -> Id {
        let (all, name) = (&mut self.items.all, definition.name.clone());
        let id = all.len();
        all.push(Definition { parent: Some(module), ..definition });
        all[module].bindings.push(Binding { name, is_public, target: Target::Declared(id) });
        id
    }

    /// `directory` holds the files of the module's children.
    fn item(&mut self, item: &Item, module: Id, directory: &str) {
        let mut new = Definition::default();
        let (attributes, visibility, kind, name) = match item {
            Item::Const(it) => (&it.attrs, &it.vis, "const", &it.ident),
            Item::Static(it) => (&it.attrs, &it.vis, "static", &it.ident),
            Item::Fn(it) => (&it.attrs, &it.vis, "fn", &it.sig.ident),
            Item::Union(it) => (&it.attrs, &it.vis, "union", &it.ident),
            Item::Type(it) => {
                new.aliased = path_of(&it.ty);
                (&it.attrs, &it.vis, "type", &it.ident)
            }
            Item::Struct(it) => {
                new.members = fields(&it.fields, false);
                new.is_exhaustive = new.members.len() == fields(&it.fields, true).len();
                (&it.attrs, &it.vis, "struct", &it.ident)
            }
            Item::Enum(it) => {
                let variants = it.variants.iter().filter(|it| !is_for_tests(&it.attrs));
                (new.members, new.is_exhaustive) =
                    (variants.flat_map(variant_members).collect(), true);
                (&it.attrs, &it.vis, "enum", &it.ident)
            }
            Item::Trait(it) => {
                new.members = it.items.iter().filter_map(trait_member).collect();
                (&it.attrs, &it.vis, "trait", &it.ident)
            }
            Item::Impl(it) if it.trait_.is_none() && !is_for_tests(&it.attrs) => {
                let members = it.items.iter().filter_map(impl_member).collect();
                return self
                    .items
                    .impls
                    .extend(path_of(&it.self_ty).map(|of| (module, of, members)));
            }
            Item::Use(it) if !is_for_tests(&it.attrs) => {
                let bindings = imports(&it.tree, &[]).into_iter().map(|(name, path)| Binding {
                    name,
                    is_public: is_public(&it.vis),
                    target: Target::Imported(path),
                });
                return self.items.all[module].bindings.extend(bindings);
            }
            Item::Mod(it) if !is_for_tests(&it.attrs) => return self.module(it, module, directory),
            Item::Macro(it) if !is_for_tests(&it.attrs) => {
                return self.unexpanded(it, module, directory);
            }
            _ => return,
        };
        if !is_for_tests(attributes) {
            new.is_exhaustive &= !has(attributes, "non_exhaustive");
            let definition = Definition { name: name.to_string(), kind, ..new };
            self.declare(module, is_public(visibility), definition);
        }
    }

    fn module(&mut self, module: &syn::ItemMod, parent: Id, directory: &str) {
        let (name, is_public) = (module.ident.to_string(), is_public(&module.vis));
        let directory = format!("{directory}/{name}");
        let (mut attributes, mut items) = (module.attrs.clone(), Vec::new());
        if module.content.is_none() {
            let (flat, nested) = (format!("{directory}.rs"), format!("{directory}/mod.rs"));
            let file = self.file(if self.sources.contains_key(&flat) { &flat } else { &nested });
            attributes.extend(file.attrs);
            items = file.items;
        }
        if is_for_tests(&attributes) {
            return;
        }
        let is_internal = parent == self.root && name == "internal" && is_public;
        let is_hidden = arguments(&attributes, "doc").any(|it| it == "hidden");
        if is_internal && !(is_hidden && disclaims_compatibility(&attributes)) {
            self.items.problems.push(format!(
                "{directory} must be `#[doc(hidden)]` and documented as \"no compatibility promise\""
            ));
        }
        let definition = Definition { name, kind: "mod", is_internal, ..Definition::default() };
        let id = self.declare(parent, is_public, definition);
        for item in module.content.as_ref().map_or(&items, |(_, inline)| inline) {
            self.item(item, id, &directory);
        }
    }

    /// A macro's definition, or a call of one that the crate does not define.
    fn unexpanded(&mut self, item: &syn::ItemMacro, module: Id, directory: &str) {
        if let Some(name) = item.ident.as_ref().filter(|_| has(&item.attrs, "macro_export")) {
            let definition =
                Definition { name: name.to_string(), kind: "macro", ..Default::default() };
            self.declare(self.root, true, definition);
        }
        let text = item.mac.tokens.to_string();
        if Regex::new(r"(?-u)\bpub \w").unwrap().is_match(&text) {
            self.items.problems.push(format!("{directory}: declare this outside a macro: {text}"));
        }
        // prost names its output after the package, and every type that it generates is exhaustive.
        let included = text.split(['/', '"']).find_map(|word| word.strip_suffix(".rs"));
        let Some(package) = included.map(|name| format!("\npackage {name};")) else { return };
        let declaration = Regex::new(r"(?m-u)^(message|enum) (\w+)").unwrap();
        let protos = self.sources.values().filter(|text| text.contains(&package));
        for found in protos.flat_map(|text| declaration.captures_iter(text)) {
            let kind = if &found[1] == "enum" { "enum" } else { "struct" };
            let name = found[2].to_owned();
            self.declare(
                module,
                true,
                Definition { name, kind, is_exhaustive: true, ..Default::default() },
            );
        }
    }
}
