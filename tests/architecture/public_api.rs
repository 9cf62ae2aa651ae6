//! A snapshot of the public Rust API. It is complete: it keeps working, and gains nothing.
//!
//! `unreachable_pub` makes `pub` mean public, so the syntax is enough. `macro_made.rs` has what macros generate.

use std::collections::{BTreeMap, BTreeSet};

use syn::{Attribute, Ident, ImplItem, Item, TraitItem, Visibility};

use crate::modules::Crate;

/// Each public item of a module, with its public fields, variants and methods.
type Items = BTreeMap<String, BTreeSet<String>>;

fn is_hidden(attributes: &[Attribute]) -> bool {
    let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.any(|list| list.path.is_ident("doc") && list.tokens.to_string() == "hidden")
}

pub fn is_public(visibility: &Visibility, attributes: &[Attribute]) -> bool {
    matches!(visibility, Visibility::Public(_)) && !is_hidden(attributes)
}

fn public_member(item: &ImplItem) -> Option<&Ident> {
    match item {
        ImplItem::Fn(method) if is_public(&method.vis, &method.attrs) => Some(&method.sig.ident),
        ImplItem::Const(constant) if is_public(&constant.vis, &constant.attrs) => Some(&constant.ident),
        _ => None,
    }
}

fn trait_member(item: &TraitItem) -> Option<&Ident> {
    match item {
        TraitItem::Fn(method) if !is_hidden(&method.attrs) => Some(&method.sig.ident),
        TraitItem::Const(constant) => Some(&constant.ident),
        TraitItem::Type(associated) => Some(&associated.ident),
        _ => None,
    }
}

/// Returns the name and the members of an item, if it is public.
fn describe(item: &Item) -> Option<(&Ident, Vec<&Ident>)> {
    Some(match item {
        Item::Const(item) if is_public(&item.vis, &item.attrs) => (&item.ident, Vec::new()),
        Item::Static(item) if is_public(&item.vis, &item.attrs) => (&item.ident, Vec::new()),
        Item::Type(item) if is_public(&item.vis, &item.attrs) => (&item.ident, Vec::new()),
        Item::Mod(item) if is_public(&item.vis, &item.attrs) => (&item.ident, Vec::new()),
        Item::Fn(item) if is_public(&item.vis, &item.attrs) => (&item.sig.ident, Vec::new()),
        Item::Struct(item) if is_public(&item.vis, &item.attrs) => {
            let fields = item.fields.iter().filter(|field| is_public(&field.vis, &field.attrs));
            (&item.ident, fields.filter_map(|field| field.ident.as_ref()).collect())
        }
        Item::Enum(item) if is_public(&item.vis, &item.attrs) => {
            (&item.ident, item.variants.iter().map(|variant| &variant.ident).collect())
        }
        Item::Trait(item) if is_public(&item.vis, &item.attrs) => {
            (&item.ident, item.items.iter().filter_map(trait_member).collect())
        }
        Item::Impl(item) if !is_hidden(&item.attrs) => {
            let syn::Type::Path(owner) = &*item.self_ty else { return None };
            let members: Vec<&Ident> = item.items.iter().filter_map(public_member).collect();
            if members.is_empty() {
                return None;
            }
            (&owner.path.segments.last()?.ident, members)
        }
        _ => return None,
    })
}

fn list(source: &str) -> String {
    let mut items = Items::new();
    for (name, members) in syn::parse_file(source).unwrap().items.iter().filter_map(describe) {
        items.entry(name.to_string()).or_default().extend(members.iter().map(ToString::to_string));
    }
    let line = |(name, members): (String, BTreeSet<String>)| {
        if members.is_empty() {
            format!("  {name}\n")
        } else {
            format!("  {name}: {}\n", Vec::from_iter(members).join(" "))
        }
    };
    items.into_iter().map(line).collect()
}

#[test]
fn only_public_and_documented_names_are_listed() {
    let source =
        "pub struct A { pub b: u8, c: u8 } impl A { pub fn d() {} pub(crate) fn e() {} } #[doc(hidden)] pub fn f() {}";
    assert_eq!(list(source), "  A: b d\n");
}

/// A new item is `pub(crate)`, or `#[doc(hidden)]` if only our other crates need it.
#[test]
fn public_api_is_unchanged() {
    let mut text = String::new();
    for dir in crate::CRATES {
        for (path, module) in &Crate::load(dir).modules {
            let items = list(&crate::read(&module.file));
            if !items.is_empty() {
                text += &format!("{dir}/{}\n{items}", path.join("/"));
            }
        }
    }
    insta::assert_snapshot!(text);
}
