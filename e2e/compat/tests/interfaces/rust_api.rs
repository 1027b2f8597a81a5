//! Facts of the libraries' Rust interfaces, from rustdoc's JSON. A subject is a public path, and its first fact the item's signature.
//!
//! Signatures name types without their modules, and re-exports are followed, so an item may move if its path stays.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use althing_harness::command::run;
use althing_harness::paths::checkout;
use public_api::PublicItem;
use public_api::tokens::Token;
use rustdoc_types::{Attribute, Crate, Id, Impl, Item, ItemEnum, StructKind, Use, VariantKind};

use super::facts::Facts;
use crate::build::Build;

const RUSTDOC: &str = "e2e/compat/rustdoc-json";
/// The other auto traits come and go with private fields, and programs do not rely on them.
const AUTO_TRAITS: [&str; 2] = ["Send", "Sync"];

struct Library {
    docs: Crate,
    signatures: BTreeMap<Id, String>,
}

/// By the names of their crates.
struct Libraries(BTreeMap<String, Library>);

pub(super) fn rust_api(build: &Build) -> Facts {
    documented(|rustdoc| build.run_as_rustdoc(rustdoc))
}

/// The facts of all crates that `document` passes to the program that it is given.
fn documented(document: impl FnOnce(&Path)) -> Facts {
    let directory = tempfile::tempdir().unwrap();
    let rustdoc = directory.path().join("rustdoc");
    symlink(checkout().join(RUSTDOC), &rustdoc).unwrap();
    document(&rustdoc);
    let files = fs::read_dir(directory.path().join("json")).unwrap();
    let libraries = Libraries(files.map(|file| Library::read(&file.unwrap().path())).collect());
    let mut facts = Facts::default();
    for (name, library) in &libraries.0 {
        libraries.add_item(&mut facts, library, library.docs.root, name);
    }
    facts
}

/// Without attributes and modules, and without the `const` of a function: those are facts of their own, or none.
fn signature(item: &PublicItem) -> String {
    let (mut tokens, mut text) = (item.tokens().peekable(), String::new());
    while let Some(token) = tokens.next() {
        let is_module = matches!(token, Token::Identifier(_)) && tokens.peek().is_some_and(|next| next.text() == "::");
        let is_qualifier = matches!(token, Token::Qualifier(word) if word == "pub" || word == "const");
        if is_module || is_qualifier || matches!(token, Token::Annotation(_)) {
            tokens.next();
        } else {
            text += token.text();
        }
    }
    text
}

impl Library {
    fn read(file: &Path) -> (String, Self) {
        let docs: Crate = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
        let api = public_api::Builder::from_rustdoc_json(file).omit_blanket_impls(true);
        let signatures = api
            .build()
            .unwrap()
            .into_items()
            .map(|item| (item.id(), signature(&item)))
            .collect();
        let name = docs.index[&docs.root].name.clone().unwrap();
        (name, Self { docs, signatures })
    }
}

/// What a literal, a match or an implementation has to name. `None` if more may be added.
fn required_parts(docs: &Crate, item: &Item) -> Option<Vec<Id>> {
    let is_required = |id: &Id| {
        matches!(&docs.index[id].inner, ItemEnum::Function(function) if !function.has_body)
            || matches!(
                docs.index[id].inner,
                ItemEnum::AssocType { type_: None, .. } | ItemEnum::AssocConst { value: None, .. }
            )
    };
    if let ItemEnum::Trait(declared) = &item.inner {
        return Some(declared.items.iter().copied().filter(is_required).collect());
    }
    let (parts, has_private) = parts(item)?;
    (!has_private && !item.attrs.contains(&Attribute::NonExhaustive)).then(|| parts.to_vec())
}

/// The named fields, variants or trait items, and whether some are private. Unnamed fields are in the signature.
fn parts(item: &Item) -> Option<(&[Id], bool)> {
    if let ItemEnum::Struct(declared) = &item.inner {
        Some(match &declared.kind {
            StructKind::Unit => (&[], false),
            StructKind::Tuple(fields) => (&[], fields.contains(&None)),
            StructKind::Plain {
                fields,
                has_stripped_fields,
            } => (fields, *has_stripped_fields),
        })
    } else if let ItemEnum::Variant(variant) = &item.inner {
        Some(match &variant.kind {
            VariantKind::Plain | VariantKind::Tuple(_) => (&[], false),
            VariantKind::Struct {
                fields,
                has_stripped_fields,
            } => (fields, *has_stripped_fields),
        })
    } else if let ItemEnum::Enum(declared) = &item.inner {
        Some((&declared.variants, declared.has_stripped_variants))
    } else if let ItemEnum::Trait(declared) = &item.inner {
        Some((&declared.items, false))
    } else {
        None
    }
}

fn implementations(item: &Item) -> &[Id] {
    if let ItemEnum::Struct(declared) = &item.inner {
        &declared.impls
    } else if let ItemEnum::Enum(declared) = &item.inner {
        &declared.impls
    } else if let ItemEnum::Trait(declared) = &item.inner {
        &declared.implementations
    } else {
        &[]
    }
}

impl Libraries {
    fn add_item(&self, facts: &mut Facts, library: &Library, id: Id, path: &str) {
        let item = &library.docs.index[&id];
        if let ItemEnum::Module(module) = &item.inner {
            facts.add(path, "mod");
            return self.add_children(facts, library, &module.items, path);
        }
        facts.add(path, &library.signatures[&id]);
        if matches!(&item.inner, ItemEnum::Function(function) if function.header.is_const) {
            facts.add(path, "const");
        }
        if matches!(&item.inner, ItemEnum::Trait(declared) if declared.is_dyn_compatible) {
            facts.add(path, "dyn compatible");
        }
        if let Some(required) = required_parts(&library.docs, item) {
            facts.add(path, "exhaustive");
            for part in required {
                facts.require(path, library.docs.index[&part].name.as_ref().unwrap());
            }
        }
        self.add_children(facts, library, parts(item).unwrap_or_default().0, path);
        for id in implementations(item) {
            if let Some(ItemEnum::Impl(implementation)) = library.docs.index.get(id).map(|item| &item.inner) {
                self.add_implementation(facts, library, (*id, implementation), path);
            }
        }
    }

    fn add_children(&self, facts: &mut Facts, library: &Library, children: &[Id], path: &str) {
        for child in children.iter().filter_map(|id| library.docs.index.get(id)) {
            if let ItemEnum::Use(export) = &child.inner {
                self.add_export(facts, library, export, path);
            } else if let Some(name) = &child.name {
                self.add_item(facts, library, child.id, &format!("{path}::{name}"));
            }
        }
    }

    fn add_export(&self, facts: &mut Facts, library: &Library, export: &Use, module: &str) {
        let path = format!("{module}::{}", export.name);
        let Some((library, item)) = export.id.and_then(|id| self.resolve(library, id)) else {
            return facts.add(&path, "re-export of a dependency");
        };
        if !export.is_glob {
            self.add_item(facts, library, item.id, &path);
        } else if let ItemEnum::Module(all) = &item.inner {
            self.add_children(facts, library, &all.items, module);
        } else {
            self.add_children(facts, library, parts(item).unwrap().0, module);
        }
    }

    /// The item in this library, or in the one that defines it.
    fn resolve<'a>(&'a self, library: &'a Library, id: Id) -> Option<(&'a Library, &'a Item)> {
        if let Some(item) = library.docs.index.get(&id).filter(|item| item.crate_id == 0) {
            return Some((library, item));
        }
        let wanted = library.docs.paths.get(&id)?;
        let home = self.0.get(&wanted.path[0])?;
        let mut paths = home.docs.paths.iter();
        let (id, _) = paths.find(|(_, known)| known.path == wanted.path && known.kind == wanted.kind)?;
        Some((home, home.docs.index.get(id)?))
    }

    fn add_implementation(&self, facts: &mut Facts, library: &Library, (id, implementation): (Id, &Impl), path: &str) {
        let Some(signature) = library.signatures.get(&id) else {
            return;
        };
        let mut items = implementation.items.clone();
        let Some(implemented) = &implementation.trait_ else {
            // The bounds of the block are those of its methods.
            if !items.is_empty() {
                facts.add(path, signature);
            }
            return self.add_children(facts, library, &items, path);
        };
        let is_noise = implementation.is_synthetic && !AUTO_TRAITS.contains(&&*implemented.path);
        if !is_noise && !implementation.is_negative && implemented.path != "StructuralPartialEq" {
            facts.add(path, signature);
            items.retain(|id| matches!(library.docs.index[id].inner, ItemEnum::AssocType { .. }));
            items.iter().for_each(|id| facts.add(path, &library.signatures[id]));
        }
    }
}

#[test]
fn changes_that_break_a_program_are_found_and_others_are_not() {
    const RELEASED: &str = "
        pub fn open(path: &str) -> Store { Store(path.len()) }
        #[derive(Clone)] pub struct Store(usize);
        pub struct Spec { pub shards: u32 }
        #[non_exhaustive] pub struct Options { pub retries: u32 }
        pub enum State { Live, Moved { to: u32 } }
        pub trait Source { fn head(&self) -> u64; }
        pub const SIZES: [u8; 2] = [1, 2];";
    let facts = |source: &str| {
        documented(|rustdoc| {
            let file = rustdoc.with_file_name("sample.rs");
            fs::write(&file, source).unwrap();
            run(Command::new(rustdoc).arg("--edition=2024").arg(file)).unwrap();
        })
    };
    let released = facts(RELEASED);
    for (old, new, broken) in [
        ("pub fn open", "fn open", Some("open")),
        ("path: &str", "path: &[u8]", Some("open")),
        ("pub shards: u32", "pub shards: u32, pub quota: u64", Some("Spec")),
        ("pub shards: u32", "pub shards: u32, quota: u64", Some("Spec")),
        ("pub shards: u32", "pub shards: u64", Some("Spec::shards")),
        ("pub struct Spec", "#[non_exhaustive] pub struct Spec", Some("Spec")),
        ("Live,", "Live, Frozen,", Some("State")),
        ("to: u32", "to: u32, at: u64", Some("State::Moved")),
        ("#[derive(Clone)]", "", Some("Store")),
        ("Store(usize)", "Store(std::rc::Rc<usize>)", Some("Store")),
        ("-> u64;", "-> u64; fn tail(&self);", Some("Source")),
        ("[u8; 2] = [1, 2]", "[u8; 3] = [1, 2, 3]", Some("SIZES")),
        ("path: &str", "name: &str", None),
        ("pub fn open", "pub const fn open", None),
        ("pub retries: u32", "pub retries: u32, pub pause: u64", None),
        ("-> u64;", "-> u64; fn tail(&self) {}", None),
        (
            "#[derive(Clone)] pub struct Store(usize);",
            "pub use s::Store; pub mod s { #[derive(Clone, Debug)] pub struct Store(usize); }",
            None,
        ),
    ] {
        let changes = released.breaking_changes(&facts(&RELEASED.replace(old, new)));
        let first = changes.first().map(|change| change.split_once(": ").unwrap().0);
        assert_eq!(
            first,
            broken.map(|item| format!("sample::{item}")).as_deref(),
            "{new}: {changes:?}"
        );
    }
}
