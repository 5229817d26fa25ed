//! Translates a Java regular expression into one for `fancy-regex` that matches the same text.
//!
//! The dialects share most of their syntax but not its meaning, so nothing is passed through:
//! characters become explicit ranges and anchors become look-around. Unknown syntax is an error.

use regex_syntax::hir::ClassUnicode;

use super::classes::{self, Flags};

/// Bounds the recursion for nested character classes.
const MAX_CLASS_DEPTH: usize = 32;
/// The line terminators other than a line feed and a carriage return.
const OTHER_TERMINATORS: &str = r"\x{85}\x{2028}\x{2029}";

type Result<T> = std::result::Result<T, String>;

pub(super) struct Translation {
    pub(super) pattern: String,
    /// The name of each group by its number, starting with the whole match.
    pub(super) groups: Vec<Option<String>>,
}

pub(super) fn translate(java: &str) -> Result<Translation> {
    let unquoted = expand_quotes(java);
    let mut parser = Parser { rest: &unquoted, flags: Flags::default(), groups: vec![None] };
    // The flags outside each open group, and whether a quantifier may follow.
    let (mut pattern, mut outer, mut has_operand) = (String::new(), Vec::new(), false);
    while let Some(char) = parser.next() {
        let piece = match char {
            '(' => {
                let flags = parser.flags;
                let opening = parser.group()?;
                outer.extend(opening.map(|_| flags));
                opening.unwrap_or_default().to_owned()
            }
            ')' => {
                parser.flags = outer.pop().ok_or("a ) has no (")?;
                ")".to_owned()
            }
            '|' => "|".to_owned(),
            '*' | '+' | '?' | '{' if has_operand => parser.quantifier(char)?,
            '*' | '+' | '?' | '{' => return Err(format!("{char} has nothing to repeat")),
            '[' => classes::print(&parser.class(0)?),
            '.' => parser.dot(),
            '^' => parser.line_start(),
            '$' => parser.line_end(parser.flags.multiline),
            '\\' => parser.escape()?,
            _ => classes::print(&parser.flags.range(char, char)),
        };
        pattern += &piece;
        has_operand = !"(|*+?{".contains(char);
    }
    if !outer.is_empty() {
        return Err("a ( has no )".to_owned());
    }
    Ok(Translation { pattern, groups: parser.groups })
}

/// Replaces `\Q…\E` with an escape for each character. Java also does this before it parses.
fn expand_quotes(pattern: &str) -> String {
    let (mut chars, mut expanded) = (pattern.chars(), String::new());
    while let Some(char) = chars.next() {
        match (char, chars.as_str().strip_prefix('Q')) {
            ('\\', Some(rest)) => {
                let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                expanded.extend(quoted.chars().map(|char| format!(r"\x{{{:x}}}", u32::from(char))));
                chars = rest.chars();
            }
            ('\\', None) => expanded.extend([char].into_iter().chain(chars.next())),
            _ => expanded.push(char),
        }
    }
    expanded
}

/// What an escape stands for, inside or outside a class.
enum Member {
    Char(char),
    Class(ClassUnicode),
}

struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    groups: Vec<Option<String>>,
}

impl<'a> Parser<'a> {
    /// What is left, after the white space and comments that `(?x)` allows.
    fn skip_comments(&mut self) -> &'a str {
        while self.flags.comments {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']);
            let Some(comment) = self.rest.strip_prefix('#') else { break };
            self.rest = comment.trim_start_matches(|char| char != '\n' && char != '\r');
        }
        self.rest
    }

    fn next(&mut self) -> Option<char> {
        self.skip_comments();
        self.next_raw()
    }

    fn next_raw(&mut self) -> Option<char> {
        let char = self.rest.chars().next()?;
        self.rest = &self.rest[char.len_utf8()..];
        Some(char)
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.skip_comments().strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn take_until(&mut self, end: char) -> Result<&'a str> {
        let (text, rest) = self.rest.split_once(end).ok_or(format!("a {end} is missing"))?;
        self.rest = rest;
        Ok(text)
    }

    /// Reads the longest number of at most `digits` digits that does not exceed `max`.
    fn number(&mut self, radix: u32, digits: usize, max: u32) -> Option<(u32, usize)> {
        let (value, length) = (1..=digits).rev().find_map(|length| {
            let text = self.rest.get(..length).filter(|text| !text.starts_with('+'))?;
            Some((u32::from_str_radix(text, radix).ok().filter(|value| *value <= max)?, length))
        })?;
        self.rest = &self.rest[length..];
        Some((value, length))
    }

    /// Reads what follows a `(`. Returns `None` if it only sets flags, and so opens no group.
    fn group(&mut self) -> Result<Option<&'static str>> {
        if !self.take("?") {
            self.groups.push(None);
            return Ok(Some("("));
        }
        for opening in ["(?=", "(?!", "(?>", "(?<=", "(?<!"] {
            if self.take(&opening[2..]) {
                return Ok(Some(opening));
            }
        }
        if self.take("<") {
            let name = self.take_until('>')?.to_owned();
            let is_valid = name.starts_with(|char: char| char.is_ascii_alphabetic())
                && name.chars().all(|char| char.is_ascii_alphanumeric());
            if !is_valid || self.groups.iter().flatten().any(|own| *own == name) {
                return Err(format!("the group name {name:?} is invalid or used twice"));
            }
            self.groups.push(Some(name));
            return Ok(Some("("));
        }
        let mut is_on = true;
        loop {
            match self.next().ok_or("a ( has no )")? {
                ')' => return Ok(None),
                ':' => return Ok(Some("(?:")),
                '-' if is_on => is_on = false,
                flag => self.flags.set(flag, is_on).ok_or(format!("(?{flag} is not supported"))?,
            }
        }
    }

    fn quantifier(&mut self, first: char) -> Result<String> {
        let mut quantifier = first.to_string();
        if first == '{' {
            let counts = self.take_until('}')?;
            let (min, max) = counts.split_once(',').unwrap_or((counts, ""));
            let parse = |text: &str| text.parse::<u32>().ok().filter(|_| !text.starts_with('+'));
            let is_valid = |min| max.is_empty() || parse(max).is_some_and(|max| min <= max);
            if !parse(min).is_some_and(is_valid) {
                return Err(format!("{{{counts}}} is not a repetition count"));
            }
            quantifier = format!("{{{counts}}}");
        }
        quantifier.extend(["?", "+"].into_iter().find(|mode| self.take(mode)));
        Ok(quantifier)
    }

    fn dot(&self) -> String {
        match (self.flags.dot_all, self.flags.unix_lines) {
            (true, _) => "(?s:.)".to_owned(),
            (false, true) => r"[^\n]".to_owned(),
            (false, false) => format!(r"[^\n\r{OTHER_TERMINATORS}]"),
        }
    }

    fn line_start(&self) -> String {
        match (self.flags.multiline, self.flags.unix_lines) {
            (false, _) => r"\A".to_owned(),
            (true, true) => r"(?:(?<![^\n])(?!\z))".to_owned(),
            (true, false) => {
                format!(r"(?:(?:(?<![^\n{OTHER_TERMINATORS}])|(?<=\r)(?!\n))(?!\z))")
            }
        }
    }

    /// Even without `(?m)`, the end also matches before a final line terminator.
    fn line_end(&self, is_multiline: bool) -> String {
        let terminator = match self.flags.unix_lines {
            true => r"\n".to_owned(),
            false => format!(r"(?:\r\n?|(?<!\r)\n|[{OTHER_TERMINATORS}])"),
        };
        format!(r"(?=\z|{terminator}{})", if is_multiline { "" } else { r"\z" })
    }

    /// Reads what follows a backslash outside a class.
    fn escape(&mut self) -> Result<String> {
        if self.rest.starts_with(|char| matches!(char, '1'..='9')) {
            let last = u32::try_from(self.groups.len() - 1).unwrap_or(u32::MAX);
            let number = self.number(10, 3, last).map(|(number, _)| number as usize);
            return self.back_reference(number);
        }
        let word = classes::print(&self.flags.predefined('w').unwrap_or_else(ClassUnicode::empty));
        let before = self.rest;
        Ok(match self.next_raw() {
            Some('A') => r"\A".to_owned(),
            Some('z') => r"\z".to_owned(),
            Some('Z') => self.line_end(false),
            Some('b') => format!("(?:(?<={word})(?!{word})|(?<!{word})(?={word}))"),
            Some('B') => format!("(?:(?<={word})(?={word})|(?<!{word})(?!{word}))"),
            Some('R') => format!(r"(?:\r\n|[\n-\r{OTHER_TERMINATORS}])"),
            Some('k') if self.take("<") => {
                let name = Some(self.take_until('>')?);
                self.back_reference(self.groups.iter().position(|own| own.as_deref() == name))?
            }
            _ => {
                self.rest = before;
                classes::print(&match self.member()? {
                    Member::Char(char) => self.flags.range(char, char),
                    Member::Class(class) => class,
                })
            }
        })
    }

    fn back_reference(&self, group: Option<usize>) -> Result<String> {
        if self.flags.ignores_case {
            return Err("a back-reference cannot ignore case".to_owned());
        }
        Ok(format!(r"(?:\{})", group.ok_or("a back-reference names no earlier group")?))
    }

    /// Reads what follows a backslash, if that may also be inside a class.
    fn member(&mut self) -> Result<Member> {
        let letter = self.next_raw().ok_or("it ends with a backslash")?;
        let invalid = || format!(r"the escape \{letter} is invalid or not supported");
        let class = match letter.to_ascii_lowercase() {
            'p' => {
                let name = match self.take("{") {
                    true => self.take_until('}')?.to_owned(),
                    false => self.next().ok_or_else(invalid)?.to_string(),
                };
                let class = self.flags.property(&name);
                Some(class.ok_or(format!("the character property {name} is not supported"))?)
            }
            lower => self.flags.predefined(lower),
        };
        if let Some(mut class) = class {
            if letter.is_ascii_uppercase() {
                class.negate();
            }
            return Ok(Member::Class(class));
        }
        self.code_point(letter).and_then(char::from_u32).map(Member::Char).ok_or_else(invalid)
    }

    fn code_point(&mut self, letter: char) -> Option<u32> {
        Some(match letter {
            'a' => 0x07,
            'e' => 0x1b,
            'f' => 0x0c,
            'n' => 0x0a,
            'r' => 0x0d,
            't' => 0x09,
            'c' => u32::from(self.next_raw()?) ^ 0x40,
            '0' => self.number(8, 3, 0o377)?.0,
            'x' if self.take("{") => u32::from_str_radix(self.take_until('}').ok()?, 16).ok()?,
            'x' => self.hex(2)?.into(),
            'u' => {
                let mut units = vec![self.hex(4)?];
                if char::from_u32(units[0].into()).is_none() && self.take(r"\u") {
                    units.push(self.hex(4)?);
                }
                char::decode_utf16(units).next()?.ok()?.into()
            }
            _ if letter.is_ascii_alphanumeric() => return None,
            _ => letter.into(),
        })
    }

    fn hex(&mut self, digits: usize) -> Option<u16> {
        let (value, length) = self.number(16, digits, u32::MAX)?;
        u16::try_from(value).ok().filter(|_| length == digits)
    }

    /// Reads what follows a `[`. A `^` negates the whole class, including its intersections.
    fn class(&mut self, depth: usize) -> Result<ClassUnicode> {
        if depth > MAX_CLASS_DEPTH {
            return Err("its classes are nested too deeply".to_owned());
        }
        let is_negated = self.rest.starts_with('^') && self.take("^");
        let mut class = self.union(depth)?;
        while self.take("&&") {
            if self.skip_comments().starts_with([']', '&']) {
                return Err("&& needs a class on each side".to_owned());
            }
            class.intersect(&self.union(depth)?);
        }
        self.take("]");
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    /// Reads members up to a `]` or `&&`. The first member may be a literal `]`.
    fn union(&mut self, depth: usize) -> Result<ClassUnicode> {
        if self.skip_comments().starts_with("&&") {
            return Err("&& needs a class on each side".to_owned());
        }
        let mut class = ClassUnicode::empty();
        loop {
            class.union(&if self.take("[") { self.class(depth + 1)? } else { self.range()? });
            if self.skip_comments().starts_with(']') || self.rest.starts_with("&&") {
                return Ok(class);
            }
        }
    }

    /// Reads a member or a range. A `-` is literal after a class, as in `[\w-.]`, or before one.
    fn range(&mut self) -> Result<ClassUnicode> {
        let first = match self.class_member()? {
            Member::Char(char) => char,
            Member::Class(class) => return Ok(class),
        };
        let is_literal = ["-]", "-["].iter().any(|end| self.skip_comments().starts_with(end));
        if is_literal || !self.take("-") {
            return Ok(self.flags.range(first, first));
        }
        match self.class_member()? {
            Member::Char(last) if first <= last => Ok(self.flags.range(first, last)),
            _ => Err(format!("the range from {first:?} has no valid end")),
        }
    }

    fn class_member(&mut self) -> Result<Member> {
        match self.next().ok_or("a [ has no ]")? {
            '\\' => self.member(),
            char => Ok(Member::Char(char)),
        }
    }
}
