//! Evaluates expressions and their built-in functions.
//!
//! | function | returns |
//! |---|---|
//! | `bytes('abc')`, `hex('00ff')` | bytes (base64, as in a message's JSON form) |
//! | `join(a, b)`, `truncate(a, n)` | bytes concatenated, or without the last n |
//! | `batch([values], {faults})`, `record(delta, key, value)` | Produce payloads; see [`batch`] |
//! | `subscription('t', 'u')` | a classic group member's metadata |
//! | `repeat('x', n)`, `min(a, b)` | a string, a number |
//! | `topic('t')`, `cluster()` | the topic id and cluster id of the broker under test |
//! | `unknown_id(n)` | a UUID that identifies nothing |

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use base64::prelude::{BASE64_STANDARD, Engine};
use protocol::Uuid;
use protocol::reflect::Value;
use serde_json::{Map, json};

use crate::compare::batch;

/// An unevaluated expression.
#[derive(Clone, Debug)]
pub enum Expression {
    Null,
    Bool(bool),
    Number(i64),
    Text(String),
    Name(String),
    /// A field of an object.
    Field(Box<Expression>, String),
    List(Vec<Expression>),
    /// An inclusive range.
    Range(Box<Expression>, Box<Expression>),
    Object(Vec<Part>),
    Sum {
        left: Box<Expression>,
        right: Box<Expression>,
        plus: bool,
    },
    Call(String, Vec<Expression>),
}

/// One entry of an object literal.
#[derive(Clone, Debug)]
pub enum Part {
    Field(String, Expression),
    /// All fields of another object; later entries override earlier ones.
    Spread(Expression),
}

/// A path into a response: field names and list indexes.
#[derive(Clone, Debug)]
pub struct Path(pub Vec<String>);

impl Path {
    /// Returns the value at this path, if the response has it.
    pub fn find<'a>(&self, response: &'a Value) -> Option<&'a Value> {
        self.0.iter().try_fold(response, |value, key| match key.parse::<usize>() {
            Ok(index) => value.get(index),
            Err(_) => value.get(key),
        })
    }
}

/// Looks up the ids that each cluster generates for itself.
pub trait ClusterIds {
    fn topic_id(&mut self, topic: &str) -> Result<String>;
    fn cluster_id(&mut self) -> Result<String>;
}

/// The names visible to an expression.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    pub values: BTreeMap<String, Value>,
    pub lets: BTreeMap<String, Expression>,
}

impl Scope {
    /// Evaluates an expression.
    pub fn value(&self, expression: &Expression, ids: &mut dyn ClusterIds) -> Result<Value> {
        Ok(match expression {
            Expression::Null => Value::Null,
            Expression::Bool(value) => json!(value),
            Expression::Number(number) => json!(number),
            Expression::Text(text) => json!(text),
            Expression::Name(name) => match (self.values.get(name), self.lets.get(name)) {
                (Some(value), _) => value.clone(),
                (None, Some(expression)) => self.value(expression, ids)?,
                (None, None) => bail!("undefined name {name}"),
            },
            Expression::Field(object, field) => {
                let object = self.value(object, ids)?;
                object.get(field).with_context(|| format!("no {field} in {object}"))?.clone()
            }
            Expression::List(list) => {
                list.iter().map(|element| self.value(element, ids)).collect::<Result<_>>()?
            }
            Expression::Range(first, last) => {
                let first = number(&self.value(first, ids)?)?;
                let last = number(&self.value(last, ids)?)?;
                (first..=last).collect()
            }
            Expression::Object(parts) => self.object(parts, ids)?,
            Expression::Sum { left, right, plus } => {
                sum(&self.value(left, ids)?, &self.value(right, ids)?, *plus)?
            }
            Expression::Call(name, arguments) => {
                let arguments = arguments.iter().map(|argument| self.value(argument, ids));
                let arguments: Vec<Value> = arguments.collect::<Result<_>>()?;
                call(name, &arguments, ids).with_context(|| format!("{name}{arguments:?}"))?
            }
        })
    }

    fn object(&self, parts: &[Part], ids: &mut dyn ClusterIds) -> Result<Value> {
        let mut object = Map::new();
        for part in parts {
            match part {
                Part::Field(key, value) => {
                    object.insert(key.clone(), self.value(value, ids)?);
                }
                Part::Spread(value) => match self.value(value, ids)? {
                    Value::Object(more) => object.extend(more),
                    other => bail!("{other} cannot be spread"),
                },
            }
        }
        Ok(Value::Object(object))
    }
}

fn sum(left: &Value, right: &Value, plus: bool) -> Result<Value> {
    let to_text = |value: &Value| value.as_str().map_or(value.to_string(), str::to_owned);
    Ok(match (left, right) {
        (Value::String(left), right) if plus => json!(format!("{left}{}", to_text(right))),
        (Value::Array(left), Value::Array(right)) if plus => {
            left.iter().chain(right).cloned().collect()
        }
        (left, right) => {
            let (left, right) = (number(left)?, number(right)?);
            json!(if plus { left + right } else { left - right })
        }
    })
}

/// Converts a value to an integer.
pub fn number(value: &Value) -> Result<i64> {
    value.as_i64().with_context(|| format!("{value} is not an integer"))
}

fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("{value} is not a string"))
}

/// Decodes a base64 string.
pub fn raw(value: &Value) -> Result<Vec<u8>> {
    BASE64_STANDARD.decode(text(value)?).with_context(|| format!("{value} is not base64"))
}

fn call(name: &str, arguments: &[Value], ids: &mut dyn ClusterIds) -> Result<Value> {
    let argument = |index: usize| arguments.get(index).context("too few arguments");
    let bytes = |bytes: &[u8]| json!(BASE64_STANDARD.encode(bytes));
    Ok(match name {
        "bytes" => bytes(text(argument(0)?)?.as_bytes()),
        "hex" => bytes(&hex::decode(text(argument(0)?)?)?),
        "join" => bytes(&arguments.iter().map(raw).collect::<Result<Vec<_>>>()?.concat()),
        "truncate" => {
            let whole = raw(argument(0)?)?;
            let keep = whole.len().saturating_sub(number(argument(1)?)? as usize);
            bytes(&whole[..keep])
        }
        "batch" => {
            let values = argument(0)?.as_array().context("expected a list of values")?;
            let faults = arguments.get(1).cloned().unwrap_or_else(|| json!({}));
            bytes(&batch::batch(values, &faults)?)
        }
        "record" => bytes(&batch::record(number(argument(0)?)?, argument(1)?, argument(2)?)?),
        "subscription" => {
            let topics = arguments.iter().map(text).collect::<Result<Vec<_>>>()?;
            bytes(&subscription(&topics))
        }
        "repeat" => json!(text(argument(0)?)?.repeat(number(argument(1)?)? as usize)),
        "min" => json!(number(argument(0)?)?.min(number(argument(1)?)?)),
        "topic" => json!(ids.topic_id(text(argument(0)?)?)?),
        "cluster" => json!(ids.cluster_id()?),
        "unknown_id" => json!(Uuid([number(argument(0)?)? as u8; 16]).to_base64()),
        _ => bail!("unknown function {name}"),
    })
}

/// Version 0 of a consumer's subscription, without user data.
fn subscription(topics: &[&str]) -> Vec<u8> {
    let mut bytes = vec![0, 0];
    bytes.extend_from_slice(&(topics.len() as i32).to_be_bytes());
    for topic in topics {
        bytes.extend_from_slice(&(topic.len() as i16).to_be_bytes());
        bytes.extend_from_slice(topic.as_bytes());
    }
    bytes.extend_from_slice(&(-1i32).to_be_bytes());
    bytes
}
