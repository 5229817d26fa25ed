//! Regular expressions for subscriptions and ListTransactions. They use RE2 syntax (Kafka uses
//! RE2/J) and must match the whole name.
//!
//! The `regex` crate accepts nearly the same syntax and also matches in linear time. Constructs
//! that it interprets differently inside a class (`[`, `&&`, `--`, `~~`) or lacks (`\Q...\E`, `\C`)
//! are translated first. This module also bounds compilation cost, because `regex` builds Unicode
//! classes before it checks its size limit.

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag, Flags};

/// Memory limit for one compiled pattern.
const MAX_COMPILED_BYTES: usize = 1 << 20;
/// Limit on non-ASCII character classes, each of which needs a table of up to several kilobytes.
const MAX_WIDE_CLASSES: usize = 256;
/// Limit on non-ASCII classes that need case folding, which takes milliseconds per class.
const MAX_FOLDED_CLASSES: usize = 8;

/// A compiled regular expression.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern. The error is a one-line description.
    pub(crate) fn compile(text: &str) -> Result<Pattern, String> {
        let translated = translated(text);
        // Parse before anchoring: the enclosing group would make `a)(b` valid.
        let parsed = ast::parse::Parser::new().parse(&translated);
        ast::visit(&parsed.map_err(|error| error.kind().to_string())?, Cost::default())?;
        let whole = RegexBuilder::new(&format!("^(?:{translated})$"))
            .size_limit(MAX_COMPILED_BYTES)
            .build();
        whole.map(Pattern).map_err(|error| reason(&error))
    }

    /// Whether the whole name matches.
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

/// Counts the constructs that are expensive to compile.
#[derive(Default)]
struct Cost {
    ignores_case: bool,
    /// Non-ASCII classes that need no case folding, such as `\w` outside brackets.
    caseless: usize,
    /// All other non-ASCII classes.
    foldable: usize,
}

impl ast::Visitor for Cost {
    type Output = ();
    type Err = String;

    fn visit_pre(&mut self, node: &Ast) -> Result<(), String> {
        let ignores_case = |flags: &Flags| flags.flag_state(Flag::CaseInsensitive) == Some(true);
        match node {
            Ast::Flags(set) => self.ignores_case |= ignores_case(&set.flags),
            Ast::Group(group) => self.ignores_case |= group.flags().is_some_and(ignores_case),
            Ast::ClassPerl(_) => self.caseless += 1,
            Ast::ClassUnicode(_) => self.foldable += 1,
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), String> {
        self.foldable += usize::from(match item {
            ClassSetItem::Empty(_) | ClassSetItem::Literal(_) | ClassSetItem::Union(_) => false,
            ClassSetItem::Range(range) => !range.end.c.is_ascii(),
            ClassSetItem::Ascii(class) => class.negated,
            ClassSetItem::Unicode(_) | ClassSetItem::Perl(_) | ClassSetItem::Bracketed(_) => true,
        });
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), String> {
        self.foldable += 1;
        Ok(())
    }

    fn finish(self) -> Result<(), String> {
        if self.caseless + self.foldable > MAX_WIDE_CLASSES
            || self.ignores_case && self.foldable > MAX_FOLDED_CLASSES
        {
            return Err("too many non-ASCII character classes; use ASCII ranges such as [a-z0-9]"
                .to_owned());
        }
        Ok(())
    }
}

fn reason(error: &regex::Error) -> String {
    let text = error.to_string();
    let last = text.lines().last().unwrap_or_default();
    last.strip_prefix("error: ").unwrap_or(last).to_owned()
}

fn translated(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    // `Some` inside a character class; `true` if a `]` at this position is a literal.
    let mut class: Option<bool> = None;
    while let Some(next) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix("\\Q").filter(|_| class.is_none()) {
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            out.push_str(&regex::escape(literal));
            rest = after;
            continue;
        }
        let taken = match (next, class) {
            ('\\', _) => escape(rest, &mut out),
            ('[', None) => {
                let negated = rest.starts_with("[^");
                out.push_str(if negated { "[^" } else { "[" });
                class = Some(true);
                1 + usize::from(negated)
            }
            ('[', Some(_)) if rest.starts_with("[:") && rest.contains(":]") => {
                let end = rest.find(":]").map_or(rest.len(), |at| at + 2);
                out.push_str(&rest[..end]);
                class = Some(false);
                end
            }
            (']', Some(true)) => {
                out.push_str("\\]");
                class = Some(false);
                1
            }
            (']', Some(false)) => {
                out.push(']');
                class = None;
                1
            }
            ('[' | '&' | '~', Some(_)) => {
                out.push('\\');
                out.push(next);
                class = Some(false);
                1
            }
            ('-', Some(true)) => {
                out.push_str("\\-");
                class = Some(false);
                1
            }
            ('-', Some(false)) if rest.starts_with("--") => {
                // A range that ends with a dash.
                out.push_str("-\\-");
                2
            }
            _ => {
                out.push(next);
                class = class.map(|_| false);
                next.len_utf8()
            }
        };
        rest = &rest[taken..];
        if next == '\\' {
            class = class.map(|_| false);
        }
    }
    out
}

/// Translates an escape sequence and returns the number of bytes consumed.
fn escape(rest: &str, out: &mut String) -> usize {
    let taken: usize = rest.chars().take(2).map(char::len_utf8).sum();
    match &rest[..taken] {
        "\\C" => out.push_str("(?s:.)"),
        plain => out.push_str(plain),
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, name: &str) -> bool {
        Pattern::compile(pattern).expect("a valid pattern").matches(name)
    }

    #[test]
    fn a_pattern_must_match_the_whole_name() {
        assert!(matches("a|b", "a") && matches("a|b", "b"));
        assert!(!matches("a|b", "ab") && !matches("a", "xa") && !matches("a", "ax"));
        assert!(matches("orders.*", "orders-eu") && matches("(?i)ORDERS", "orders"));
    }

    #[test]
    fn re2_specific_syntax_is_translated() {
        assert!(matches(r"\Qa.b\E.*", "a.bc") && !matches(r"\Qa.b\E.*", "axbc"));
        assert!(matches("[[a]+", "[a") && matches("[]a]+", "]a") && matches("[^]a]", "b"));
        assert!(matches("[a&&b]", "&") && matches("[[:alpha:]-]+", "a-b"));
        assert!(
            matches("[a~~b]", "~")
                && matches("[+--]", ",")
                && matches("[--0]", ".")
                && matches(r"[\]a]", "]")
        );
        assert!(matches(r"\C+", "abc") && matches(r"a\.b", "a.b") && !matches(r"a\.b", "axb"));
    }

    #[test]
    fn expensive_patterns_are_rejected_before_compilation() {
        for class in [r"\p{Any}", r"[\s\S]", r"[a-\x{10FFFF}]", "[[:^digit:]]"] {
            assert!(
                matches(&format!("(?i){class}"), "A") && matches(&class.repeat(9), "abcdefghi")
            );
            for expensive in [
                format!("(?i){}", class.repeat(9)),
                format!("(?i:{})", class.repeat(9)),
                class.repeat(257),
            ] {
                let reason = Pattern::compile(&expensive).expect_err(&expensive);
                assert!(reason.starts_with("too many non-ASCII character classes"), "{reason}");
            }
        }
    }

    #[test]
    fn invalid_pattern_has_a_one_line_error() {
        for wrong in ["(foo", "foo)", "a)(b", "[a", "*", r"\", "(?=a)", r"(a)\1", "a{1,100000}"] {
            let reason = Pattern::compile(wrong).expect_err(wrong);
            assert!(!reason.is_empty() && !reason.contains('\n'), "{wrong}: {reason}");
        }
    }
}
