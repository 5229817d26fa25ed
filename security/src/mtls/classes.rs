//! The character classes of Java's regular expressions, which are ASCII unless a flag is set.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// Each POSIX class by its name, in ASCII and with `(?U)`.
const POSIX: [(&str, &str, &str); 13] = [
    ("Lower", "a-z", r"\p{Lowercase}"),
    ("Upper", "A-Z", r"\p{Uppercase}"),
    ("ASCII", "[:ascii:]", "[:ascii:]"),
    ("Alpha", "[:alpha:]", r"\p{Alphabetic}"),
    ("Digit", "0-9", r"\d"),
    ("Alnum", "[:alnum:]", r"\p{Alphabetic}\d"),
    ("Punct", "[:punct:]", r"\p{P}"),
    ("Graph", "[:graph:]", r"^\p{Z}\p{Cc}\p{Cn}"),
    ("Print", "[:print:]", r"^\p{Zl}\p{Zp}\p{Cc}\p{Cn}"),
    ("Blank", "[:blank:]", r"\t\p{Zs}"),
    ("Cntrl", "[:cntrl:]", r"\p{Cc}"),
    ("XDigit", "[:xdigit:]", r"\d\p{Hex_Digit}"),
    ("Space", "[:space:]", r"\s"),
];
/// The classes that are named after methods of `Character`.
const METHODS: [(&str, &str); 6] = [
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaDigit", r"\d"),
    ("javaLetter", r"\p{L}"),
    ("javaLetterOrDigit", r"\p{L}\d"),
];

/// The inline flags, such as `(?i)`.
#[derive(Clone, Copy, Default)]
pub(super) struct Flags {
    pub(super) ignores_case: bool,
    pub(super) unicode_case: bool,
    pub(super) unicode_classes: bool,
    pub(super) dot_all: bool,
    pub(super) multiline: bool,
    pub(super) unix_lines: bool,
    pub(super) comments: bool,
}

impl Flags {
    pub(super) fn set(&mut self, letter: char, is_on: bool) -> Option<()> {
        match letter {
            'i' => self.ignores_case = is_on,
            'u' => self.unicode_case = is_on,
            'U' => (self.unicode_classes, self.unicode_case) = (is_on, is_on),
            's' => self.dot_all = is_on,
            'm' => self.multiline = is_on,
            'd' => self.unix_lines = is_on,
            'x' => self.comments = is_on,
            _ => return None,
        }
        Some(())
    }

    /// The characters from `first` to `last`, and their other cases if the flags ask for those.
    pub(super) fn range(self, first: char, last: char) -> ClassUnicode {
        let of = |first, last| ClassUnicode::new([ClassUnicodeRange::new(first, last)]);
        let mut class = of(first, last);
        if !self.ignores_case {
            return class;
        }
        let letters = ('a'..='z').map(|lower| vec![lower, lower.to_ascii_uppercase()]);
        // Java also equates the dotted and dotless i, which Unicode's simple folding does not.
        for cases in letters.chain(self.unicode_case.then(|| vec!['i', 'I', 'İ', 'ı'])) {
            if cases.iter().any(|case| (first..=last).contains(case)) {
                cases.into_iter().for_each(|case| class.union(&of(case, case)));
            }
        }
        if self.unicode_case {
            class.case_fold_simple();
        }
        class
    }

    /// The class of an escape such as `\w`, by its letter in lower case.
    pub(super) fn predefined(self, letter: char) -> Option<ClassUnicode> {
        parse(match (letter, self.unicode_classes) {
            ('d', false) => "0-9",
            ('d', true) => r"\d",
            ('s', false) => "[:space:]",
            ('s', true) => r"\s",
            ('w', false) => "[:word:]",
            ('w', true) => r"\w",
            ('h', _) => r"\t\x{180e}\p{Zs}",
            ('v', _) => r"\n-\r\x{85}\x{2028}\x{2029}",
            _ => return None,
        })
    }

    /// The class of `\p{name}`.
    pub(super) fn property(self, name: &str) -> Option<ClassUnicode> {
        if !name.chars().all(|char| char.is_ascii_alphabetic() || "_=".contains(char)) {
            return None;
        }
        let (is_prefixed, bare) =
            name.strip_prefix("Is").map_or((false, name), |bare| (true, bare));
        let is_unicode = is_prefixed || self.unicode_classes;
        if self.ignores_case {
            match bare.trim_start_matches("gc=").trim_start_matches("general_category=") {
                "Lower" | "Upper" if !is_unicode => return parse("[:alpha:]"),
                "Lu" | "Ll" | "Lt" => return parse(r"\p{LC}"),
                "Lower" | "Upper" | "Lowercase" | "Uppercase" | "javaLowerCase"
                | "javaUpperCase" => return parse(r"\p{Cased}"),
                _ => {}
            }
        }
        if let Some((_, ascii, unicode)) = POSIX.iter().find(|class| class.0 == bare) {
            return parse(if is_unicode { unicode } else { ascii });
        }
        if let Some((_, items)) = METHODS.iter().find(|class| class.0 == bare) {
            return parse(items);
        }
        match name.split_once('=') {
            Some(("sc" | "script" | "gc" | "general_category", _)) => {
                parse(&format!(r"\p{{{name}}}"))
            }
            None if is_prefixed => parse(&format!(r"\p{{{bare}}}")),
            None if name.len() <= 2 => parse(&format!(r"\p{{gc={name}}}")),
            _ => None,
        }
    }
}

/// Parses the inside of a bracketed class in the syntax of the `regex` crate.
fn parse(items: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(&format!("[{items}]")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(literal) => {
            let only = str::from_utf8(&literal.0).ok()?.chars().next()?;
            Some(Flags::default().range(only, only))
        }
        _ => None,
    }
}

/// Writes a class as explicit ranges, which no flag or dialect reads differently.
pub(super) fn print(class: &ClassUnicode) -> String {
    let range = |own: &ClassUnicodeRange| {
        format!(r"\x{{{:x}}}-\x{{{:x}}}", u32::from(own.start()), u32::from(own.end()))
    };
    match class.ranges() {
        [] => r"[^\s\S]".to_owned(),
        ranges => format!("[{}]", ranges.iter().map(range).collect::<String>()),
    }
}
