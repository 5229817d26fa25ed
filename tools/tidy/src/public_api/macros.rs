//! Expands a crate's own `macro_rules!` macros where they declare items, which `syn` leaves opaque.

use proc_macro2::{Delimiter, Group, Ident, TokenStream, TokenTree};
use syn::ext::IdentExt;
use syn::parse::discouraged::Speculative;
use syn::parse::{ParseStream, Parser};

/// A part of a rule's matcher or transcriber.
enum Node {
    Token(TokenTree),
    Group(Delimiter, Vec<Node>),
    Variable { name: String, fragment: String },
    Repetition { body: Vec<Node>, separator: Option<TokenTree> },
}

/// The tokens that a variable matched, in the given round of each enclosing repetition.
struct Capture {
    name: String,
    rounds: Vec<usize>,
    tokens: TokenStream,
}

/// A `macro_rules!` definition.
pub(super) struct Macro {
    name: String,
    rules: Vec<(Vec<Node>, Vec<Node>)>,
}

fn is_punct(token: &TokenTree, any_of: &str) -> bool {
    matches!(token, TokenTree::Punct(punct) if any_of.contains(punct.as_char()))
}

fn nodes(tokens: TokenStream, is_matcher: bool) -> Vec<Node> {
    let (mut tokens, mut found) = (tokens.into_iter(), Vec::new());
    while let Some(token) = tokens.next() {
        found.push(match token {
            TokenTree::Group(it) => Node::Group(it.delimiter(), nodes(it.stream(), is_matcher)),
            token if !is_punct(&token, "$") => Node::Token(token),
            _ => match tokens.next().unwrap() {
                TokenTree::Group(body) => {
                    let separator = tokens.next().filter(|token| !is_punct(token, "*+?"));
                    if separator.is_some() {
                        tokens.next();
                    }
                    Node::Repetition { body: nodes(body.stream(), is_matcher), separator }
                }
                name if name.to_string() == "crate" => Node::Token(name),
                name => {
                    let fragment = is_matcher.then(|| tokens.nth(1).unwrap().to_string());
                    Node::Variable {
                        name: name.to_string(),
                        fragment: fragment.unwrap_or_default(),
                    }
                }
            },
        });
    }
    found
}

/// The macros that a file defines at its top level.
pub(super) fn definitions(file: TokenStream) -> Vec<Macro> {
    use TokenTree::{Group, Ident};
    let rule = |tokens: &[TokenTree]| match tokens {
        [Group(from), _, _, Group(to)] => {
            Some((nodes(from.stream(), true), nodes(to.stream(), false)))
        }
        _ => None,
    };
    let definition = |tokens: &[TokenTree]| match tokens {
        [Ident(keyword), _, name, Group(body)] if keyword == "macro_rules" => {
            let body = Vec::from_iter(body.stream());
            let rules = body.split(|token| is_punct(token, ";")).filter_map(rule).collect();
            Some(Macro { name: name.to_string(), rules })
        }
        _ => None,
    };
    Vec::from_iter(file).windows(4).filter_map(definition).collect()
}

fn parse_fragment(fragment: &str, input: ParseStream) -> syn::Result<TokenStream> {
    let (mut cursor, mut tokens) = (input.cursor(), TokenStream::new());
    match fragment {
        "expr" => drop(input.parse::<syn::Expr>()?),
        "ident" => drop(Ident::parse_any(input)?),
        "literal" => drop(input.parse::<syn::Lit>()?),
        "meta" => drop(input.parse::<syn::Meta>()?),
        "path" | "ty" => drop(input.parse::<syn::Type>()?),
        "tt" => drop(input.parse::<TokenTree>()?),
        "vis" => drop(input.parse::<syn::Visibility>()?),
        _ => panic!("add the fragment specifier `{fragment}` to {}", file!()),
    }
    while cursor != input.cursor() {
        let (token, rest) = cursor.token_tree().unwrap();
        tokens.extend([token]);
        cursor = rest;
    }
    Ok(tokens)
}

fn parse_token(expected: &TokenTree, input: ParseStream) -> syn::Result<()> {
    let is_equal = input.parse::<TokenTree>()?.to_string() == expected.to_string();
    if is_equal { Ok(()) } else { Err(input.error("another token")) }
}

fn capture(
    matcher: &[Node],
    input: ParseStream,
    rounds: &[usize],
    found: &mut Vec<Capture>,
) -> syn::Result<()> {
    for node in matcher {
        match node {
            Node::Token(token) => parse_token(token, input)?,
            Node::Group(delimiter, body) => {
                let group: Group = input.parse()?;
                if group.delimiter() != *delimiter {
                    return Err(input.error("another delimiter"));
                }
                (|input: ParseStream| capture(body, input, rounds, found))
                    .parse2(group.stream())?;
            }
            Node::Variable { name, fragment } => {
                let tokens = parse_fragment(fragment, input)?;
                found.push(Capture { name: name.clone(), rounds: rounds.to_vec(), tokens });
            }
            Node::Repetition { body, separator } => {
                for round in 0.. {
                    let (fork, before) = (input.fork(), found.len());
                    let mut separator = separator.iter().filter(|_| round > 0);
                    let result = separator
                        .try_for_each(|token| parse_token(token, &fork))
                        .and_then(|()| capture(body, &fork, &[rounds, &[round]].concat(), found));
                    if result.is_err() {
                        found.truncate(before);
                        break;
                    }
                    input.advance_to(&fork);
                }
            }
        }
    }
    Ok(())
}

fn mentions(nodes: &[Node], variable: &str) -> bool {
    nodes.iter().any(|node| match node {
        Node::Token(_) => false,
        Node::Variable { name, .. } => name == variable,
        Node::Group(_, body) | Node::Repetition { body, .. } => mentions(body, variable),
    })
}

/// `captures` are those of the current round of the `depth` enclosing repetitions.
fn transcribe(nodes: &[Node], captures: &[&Capture], depth: usize) -> TokenStream {
    let mut tokens = TokenStream::new();
    for node in nodes {
        match node {
            Node::Token(token) => tokens.extend([token.clone()]),
            Node::Group(delimiter, body) => {
                let group = Group::new(*delimiter, transcribe(body, captures, depth));
                tokens.extend([TokenTree::Group(group)]);
            }
            Node::Variable { name, .. } => {
                tokens.extend(captures.iter().find(|it| it.name == *name).unwrap().tokens.clone());
            }
            Node::Repetition { body, separator } => {
                let used = Vec::from_iter(captures.iter().filter(|it| mentions(body, &it.name)));
                let count = used.iter().filter_map(|it| Some(it.rounds.get(depth)? + 1)).max();
                for round in 0..count.unwrap_or(0) {
                    let is_current =
                        |it: &&Capture| it.rounds.get(depth).is_none_or(|n| *n == round);
                    let current = Vec::from_iter(used.iter().map(|it| **it).filter(is_current));
                    tokens.extend(separator.clone().filter(|_| round > 0));
                    tokens.extend(transcribe(body, &current, depth + 1));
                }
            }
        }
    }
    tokens
}

impl Macro {
    fn apply(&self, arguments: &TokenStream) -> TokenStream {
        let expanded = self.rules.iter().find_map(|(matcher, transcriber)| {
            let mut found = Vec::new();
            let parser = |input: ParseStream| capture(matcher, input, &[], &mut found);
            parser.parse2(arguments.clone()).ok()?;
            Some(transcribe(transcriber, &Vec::from_iter(&found), 0))
        });
        expanded.unwrap_or_else(|| panic!("no rule of {}! matches {arguments}", self.name))
    }
}

/// Expands the calls of `macros` that are in the position of an item. The first macro of a name
/// applies. The bodies of functions and macro definitions are emptied, as they export nothing.
pub(super) fn expand(items: TokenStream, macros: &[&Macro]) -> TokenStream {
    let (items, mut expanded) = (Vec::from_iter(items), TokenStream::new());
    let (mut rest, mut starts_item, mut awaits_body) = (&items[..], true, false);
    while let [token, after @ ..] = rest {
        if let [TokenTree::Ident(name), bang, TokenTree::Group(arguments), after @ ..] = rest
            && starts_item
            && is_punct(bang, "!")
            && let Some(found) = macros.iter().find(|it| *name == it.name)
        {
            expanded.extend(expand(found.apply(&arguments.stream()), macros));
            rest = &after[usize::from(after.first().is_some_and(|it| is_punct(it, ";")))..];
            continue;
        }
        let mut token = token.clone();
        starts_item = is_punct(&token, ";");
        awaits_body &= !starts_item;
        match &mut token {
            TokenTree::Ident(word) if word == "macro_rules" => awaits_body = true,
            TokenTree::Ident(word) if word == "fn" => {
                awaits_body |= matches!(after, [TokenTree::Ident(_), ..]);
            }
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                let body = (!awaits_body).then(|| expand(group.stream(), macros));
                *group = Group::new(Delimiter::Brace, body.unwrap_or_default());
                (starts_item, awaits_body) = (true, false);
            }
            // An attribute.
            TokenTree::Group(group) => starts_item = group.delimiter() == Delimiter::Bracket,
            _ => {}
        }
        expanded.extend([token]);
        rest = after;
    }
    expanded
}
