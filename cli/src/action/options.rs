//! Derives an action's subcommand from its row of the table, and reads its arguments back.

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::{Map, Value, json};
use testkit::model::action::{ActionSpec, Argument, Shape};

/// Every argument is an option. A positional one is also an argument with its name in upper case.
pub(super) fn command(spec: &'static ActionSpec) -> Command {
    // An action whose only argument is optional is complete without it.
    let is_complete = matches!(spec.arguments.as_slice(), [only] if !only.is_required);
    let mut command = Command::new(spec.name)
        .aliases(spec.aliases.iter().copied())
        .about(spec.summary())
        .long_about(&spec.description)
        .override_usage(format!("highwater action {} [OPTIONS]", spec.usage()))
        .arg_required_else_help(!is_complete && spec.arguments.iter().any(|it| it.is_positional));
    for argument in &spec.arguments {
        let name = argument.name.as_str();
        let option = value(name, argument).long(leak(name.replace('_', "-")));
        if !argument.is_positional {
            command = command.arg(option.required(argument.is_required));
            continue;
        }
        let bare = value(leak(name.to_uppercase()), argument).conflicts_with(name);
        let bare = if argument.is_required { bare.required_unless_present(name) } else { bare };
        // Optional ones come together, so that an empty shell variable cannot widen a fault.
        let others = spec.arguments.iter().filter(|it| it.is_positional && it.name != name);
        let required = others.filter(|it| !it.is_required && !argument.is_required);
        let bare = required.fold(bare, |bare, it| bare.requires(leak(it.name.to_uppercase())));
        command = command.arg(bare).arg(option.hide(true));
    }
    command.args(spec.switches.iter().map(|switch| {
        let help = format!("The same as --{}={}", switch.argument.replace('_', "-"), switch.value);
        let flag = Arg::new(switch.name).long(switch.name).action(ArgAction::SetTrue);
        flag.conflicts_with(switch.argument).help(help)
    }))
}

/// The arguments that a subcommand was given, for `Action::from_parts`.
pub(super) fn arguments(spec: &ActionSpec, matches: &ArgMatches) -> Value {
    let mut arguments = Map::new();
    for Argument { name, shape, is_positional, .. } in &spec.arguments {
        let bare = is_positional.then(|| matches.get_many::<Value>(&name.to_uppercase())).flatten();
        let Some(mut values) = bare.or_else(|| matches.get_many(name)) else { continue };
        let value = match shape {
            Shape::Map => {
                Value::Object(values.filter_map(Value::as_object).flat_map(Map::clone).collect())
            }
            Shape::List(item) if **item != Shape::Integer => values.cloned().collect(),
            _ => values.next().cloned().unwrap_or_default(),
        };
        arguments.insert(name.clone(), value);
    }
    for switch in spec.switches.iter().filter(|switch| matches.get_flag(switch.name)) {
        arguments.insert(switch.argument.to_owned(), switch.value.into());
    }
    arguments.into()
}

fn value(id: &'static str, argument: &'static Argument) -> Arg {
    let Argument { name, description, shape, is_positional, .. } = argument;
    let parser = move |text: &str| {
        parse(shape, text).ok_or_else(|| format!("{}. {description}", expected(shape)))
    };
    let arg = Arg::new(id).help(description).value_parser(parser).allow_negative_numbers(true);
    let arg = arg.value_name(leak(name.to_uppercase()));
    match shape {
        Shape::Boolean => arg
            .value_name("BOOL")
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true"),
        Shape::Integer if !is_positional => arg.value_name("N"),
        Shape::Json => arg.value_name("JSON"),
        Shape::Map => arg.value_name("KEY=VALUE").action(ArgAction::Append),
        Shape::List(item) => match **item {
            Shape::Integer => arg.value_name("N,N,..."),
            Shape::List(_) => arg.value_name("N,N,...").action(ArgAction::Append),
            _ => arg.num_args(usize::from(*is_positional)..).action(ArgAction::Append),
        },
        _ => arg,
    }
}

/// Parses one word. It holds a whole list of integers, but only one item of any other list.
fn parse(shape: &Shape, text: &str) -> Option<Value> {
    match shape {
        Shape::Boolean => text.parse::<bool>().ok().map(Value::from),
        Shape::Integer => {
            text.parse::<i64>().map(Value::from).or(text.parse::<u64>().map(Value::from)).ok()
        }
        Shape::Number => text.parse::<f64>().ok().filter(|it| it.is_finite()).map(Value::from),
        Shape::Json => serde_json::from_str(text).ok(),
        Shape::Map => text.split_once('=').map(|(key, value)| json!({ key: value })),
        Shape::List(item) if **item == Shape::Integer => {
            text.split(',').filter(|_| !text.is_empty()).map(|it| parse(item, it.trim())).collect()
        }
        Shape::List(item) => parse(item, text),
        _ => Some(text.into()),
    }
}

fn expected(shape: &Shape) -> &'static str {
    match shape {
        Shape::Boolean => "expected true or false",
        Shape::Integer => "expected a whole number",
        Shape::Number => "expected a number",
        Shape::Map => "expected KEY=VALUE",
        Shape::List(item) if **item == Shape::Integer => "expected numbers separated by commas",
        Shape::List(item) => expected(item),
        _ => "expected JSON",
    }
}

/// clap wants static names, and a process builds its command line once.
fn leak(text: String) -> &'static str {
    text.leak()
}
