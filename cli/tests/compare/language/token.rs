//! Tokenizer for `.cases` files.

use anyhow::{Result, bail};

/// One lexical element of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    Word(String),
    Number(i64),
    Text(String),
    /// Punctuation; `..` and `...` are single tokens.
    Punctuation(&'static str),
}

const PUNCTUATION: [&str; 14] =
    ["...", "..", "{", "}", "[", "]", "(", ")", ",", ":", ".", "+", "-", "@"];

/// Splits a step into its tokens.
pub fn tokens(line: &str) -> Result<Vec<Token>> {
    let mut tokens = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let length;
        if first.is_ascii_digit() {
            length = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
            tokens.push(Token::Number(rest[..length].parse()?));
        } else if first.is_ascii_alphabetic() || first == '_' {
            let end = |c: char| !c.is_ascii_alphanumeric() && c != '_';
            length = rest.find(end).unwrap_or(rest.len());
            tokens.push(Token::Word(rest[..length].to_owned()));
        } else if first == '\'' {
            let Some(end) = rest[1..].find('\'') else { bail!("unterminated string: {rest}") };
            length = end + 2;
            tokens.push(Token::Text(rest[1..=end].to_owned()));
        } else if first == '=' {
            length = 1;
            tokens.push(Token::Punctuation("="));
        } else if let Some(symbol) = PUNCTUATION.iter().find(|symbol| rest.starts_with(**symbol)) {
            length = symbol.len();
            tokens.push(Token::Punctuation(symbol));
        } else {
            bail!("unexpected character at: {rest}");
        }
        rest = rest[length..].trim_start();
    }
    Ok(tokens)
}

/// Counts the brackets that the line leaves open, ignoring those in strings.
pub fn open_brackets(line: &str) -> i32 {
    let mut in_text = false;
    let mut open = 0;
    for c in line.chars() {
        match c {
            '\'' => in_text = !in_text,
            '{' | '[' | '(' if !in_text => open += 1,
            '}' | ']' | ')' if !in_text => open -= 1,
            _ => {}
        }
    }
    open
}
