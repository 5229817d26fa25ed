//! `ssl.principal.mapping.rules` (KIP-371): a list of `RULE:pattern/replacement/[L|U]` and
//! `DEFAULT`. The first rule whose pattern matches the whole subject applies.

use fancy_regex::{Captures, Regex};

use super::{pattern, subject};
use crate::Principal;

const SYNTAX: &str =
    "each rule must be DEFAULT or RULE:pattern/replacement/ with an optional L or U";

/// Maps client certificates to principals. The default uses the subject unchanged.
#[derive(Clone, Debug)]
pub struct PrincipalMapper(Vec<Option<Rule>>);

#[derive(Clone, Debug)]
struct Rule {
    whole: Regex,
    pattern: Regex,
    /// The name of each group by its number.
    groups: Vec<Option<String>>,
    replacement: String,
    /// `L`, `U` or nothing.
    case: Option<char>,
}

impl Default for PrincipalMapper {
    fn default() -> Self {
        PrincipalMapper(vec![None])
    }
}

impl PrincipalMapper {
    /// Parses the rules, or explains what is wrong with them.
    ///
    /// ```
    /// use security::mtls::PrincipalMapper;
    ///
    /// let mapper = PrincipalMapper::parse("RULE:^CN=(.*?),OU=ops$/$1/L, DEFAULT")?;
    /// assert_eq!(mapper.map("CN=Alice,OU=ops").as_deref(), Some("alice"));
    /// # Ok::<(), String>(())
    /// ```
    pub fn parse(text: &str) -> Result<PrincipalMapper, String> {
        let (mut rules, mut rest) = (Vec::new(), text);
        loop {
            rest = rest.trim_start_matches(|char: char| char == ',' || char.is_whitespace());
            if rest.is_empty() {
                return Ok(PrincipalMapper(rules));
            }
            let (rule, after) = match rest.strip_prefix("DEFAULT") {
                Some(after) => (None, after),
                None => Rule::parse(rest).map(|(rule, after)| (Some(rule), after))?,
            };
            rest = after.trim_start();
            if !rest.is_empty() && !rest.starts_with(',') {
                return Err(SYNTAX.to_owned());
            }
            rules.push(rule);
        }
    }

    /// The user name for a subject, or `None` if no rule matches or the matching rule fails.
    pub fn map(&self, subject: &str) -> Option<String> {
        self.name(subject).ok()
    }

    /// A rule that fails ends the search, because a later rule might grant another identity.
    fn name(&self, subject: &str) -> Result<String, String> {
        for rule in &self.0 {
            let Some(rule) = rule else { return Ok(subject.to_owned()) };
            let name = rule.apply(subject).map_err(|cause| {
                format!("ssl.principal.mapping.rules fails for the subject {subject:?}: {cause}")
            })?;
            if let Some(name) = name {
                return Ok(name);
            }
        }
        Err(format!("no rule in ssl.principal.mapping.rules matches the subject {subject:?}"))
    }

    /// The principal of a client with this verified DER certificate, or with none. The error is
    /// the cause for which to disconnect it.
    pub fn principal(&self, certificate: Option<&[u8]>) -> Result<Principal, String> {
        let Some(certificate) = certificate else { return Ok(Principal::ANONYMOUS) };
        let subject = subject::of(certificate).ok_or("the certificate's subject is malformed")?;
        Ok(Principal::user(&self.name(&subject)?))
    }
}

/// Splits at the first slash that is not escaped.
fn split_field(text: &str) -> Result<(&str, &str), &'static str> {
    let mut chars = text.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '\\' => _ = chars.next(),
            '/' => return Ok((&text[..at], &text[at + 1..])),
            _ => {}
        }
    }
    Err(SYNTAX)
}

impl Rule {
    fn parse(text: &str) -> Result<(Rule, &str), String> {
        let (pattern, rest) = split_field(text.strip_prefix("RULE:").ok_or(SYNTAX)?)?;
        let (replacement, rest) = split_field(rest)?;
        let case = rest.chars().next().filter(|flag| matches!(flag, 'L' | 'U'));
        let unusable = |cause: String| format!("unusable pattern {pattern:?} ({cause})");
        let translation = pattern::translate(pattern).map_err(unusable)?;
        let compile = |text: &str| Regex::new(text).map_err(|error| unusable(error.to_string()));
        let rule = Rule {
            pattern: compile(&translation.pattern)?,
            whole: compile(&format!(r"\A(?:{})\z", translation.pattern))?,
            groups: translation.groups,
            replacement: replacement.to_owned(),
            case,
        };
        Ok((rule, &rest[usize::from(case.is_some())..]))
    }

    /// Replaces every match as Java does, which includes an empty match right after another.
    fn apply(&self, subject: &str) -> Result<Option<String>, Box<dyn std::error::Error>> {
        if !self.whole.is_match(subject)? {
            return Ok(None);
        }
        let (mut name, mut copied, mut from) = (String::new(), 0, Some(0));
        while let Some(start) = from
            && let Some(groups) = self.pattern.captures_from_pos(subject, start)?
            && let Some(found) = groups.get(0)
        {
            name += &subject[copied..found.start()];
            self.expand(&groups, &mut name)?;
            copied = found.end();
            from = match found.range().is_empty() {
                true => subject[copied..].chars().next().map(|char| copied + char.len_utf8()),
                false => Some(copied),
            };
        }
        name += &subject[copied..];
        Ok(Some(match self.case {
            Some('L') => name.to_lowercase(),
            Some(_) => name.to_uppercase(),
            None => name,
        }))
    }

    /// Appends the replacement. As in Kafka, a number beyond the last group is literal text if the
    /// pattern has groups, and any other invalid reference is an error.
    fn expand(&self, groups: &Captures<'_, str>, name: &mut String) -> Result<(), &'static str> {
        let mut chars = self.replacement.chars();
        while let Some(char) = chars.next() {
            let reference = (char == '$').then(|| self.reference(chars.as_str())).flatten();
            let is_number = chars.as_str().starts_with(|next: char| next.is_ascii_digit());
            match (char, reference) {
                (_, Some((group, rest))) => {
                    name.push_str(groups.get(group).map_or("", |found| found.as_str()));
                    chars = rest.chars();
                }
                ('$', None) if !is_number || self.groups.len() == 1 => {
                    return Err(
                        r"a $ in the replacement names no group; write \$ for the character",
                    );
                }
                ('\\', _) => name.extend(chars.next()),
                _ => name.push(char),
            }
        }
        Ok(())
    }

    /// The group that `text` starts with, as `{name}` or the longest valid number, and the rest.
    fn reference<'a>(&self, text: &'a str) -> Option<(usize, &'a str)> {
        if let Some((name, rest)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) {
            return Some((self.groups.iter().position(|own| own.as_deref() == Some(name))?, rest));
        }
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        (1..=digits).rev().find_map(|end| {
            let group = text[..end].parse().ok()?;
            (group < self.groups.len()).then_some((group, &text[end..]))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_rule_applies() {
        let subject = "CN=Ann/B,OU=Ops,O=Acme";
        for (rules, expected) in [
            ("DEFAULT", Some(subject)),
            ("RULE:^CN=(.*?),OU=Dev.*$/$1/, DEFAULT", Some(subject)),
            ("RULE:^CN=(.*?),OU=Dev.*$/$1/", None),
            ("RULE:CN=Ann/x/", None),
            ("RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/L,DEFAULT", Some("ann/b@ops")),
            (r"RULE:^CN=(\w+)\/B.*$/$1_x\/\$1/U", Some("ANN_X/$1")),
            ("RULE:^CN=(?<first>A).*$/${first}$10$4/", Some("AA0$4")),
            ("RULE:.*/x/", Some("xx")),
        ] {
            let mapper = PrincipalMapper::parse(rules).expect(rules);
            assert_eq!(mapper.map(subject).as_deref(), expected, "{rules}");
        }
    }

    #[test]
    fn a_rule_that_backtracks_without_end_refuses_the_client() {
        let mapper = PrincipalMapper::parse(r"RULE:^CN=(a|a\B)*b$/x/, DEFAULT").unwrap();
        let error = mapper.name(&format!("CN={}", "a".repeat(64))).unwrap_err();
        assert!(error.contains("fails for the subject"), "{error}");
    }

    #[test]
    fn malformed_rules_are_rejected() {
        for rules in
            ["default", "DEFAULTS", "RULE:a", "RULE:a/b", "RULE:a/b/X", "RULE:(/b/", r"RULE:\X/b/"]
        {
            assert!(PrincipalMapper::parse(rules).is_err(), "{rules}");
        }
    }
}
