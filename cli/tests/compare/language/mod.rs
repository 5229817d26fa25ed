//! The language of `.cases` files. A file contains sequences of steps. A step is one line,
//! continued while a bracket is open or the next line is indented. `#` starts a comment line.
//!
//! ```text
//! let NAME = VALUE                 defines a name; evaluated again at every use
//! sequence NAME [for V in LIST]    has its own connections and names; runs once per V
//! LABEL: [@CONNECTION] API VERSIONS BODY [OPTIONS]
//!                                  one request per version: `4`, `0..13`, `0,4,7` or `v`
//! send LABEL: @CONNECTION API VERSION BODY
//!                                  sends a request without waiting for the response
//! receive LABEL @CONNECTION        reads that response
//! keep NAME = PATH                 captures part of the last response; a captured string is
//!                                  normalized to <NAME> from then on
//! pause MILLISECONDS
//! ```
//!
//! Values are JSON with bare keys, 'strings', names, `...spread`, `+`, `-` and the functions in
//! [`value`]. A string body is sent as raw bytes. In a step with several versions, `v` is the
//! current one, and fields that it lacks are omitted.
//!
//! | option | effect |
//! |---|---|
//! | `for X in LIST` | repeats the step |
//! | `except NAME, NAME` | excludes fields from the comparison |
//! | `hidden` | excludes the whole response |
//! | `verbatim` | also compares the text of error messages |
//! | `until PATH is VALUE` | retries until the response has that value |
//! | `silent` | expects no response |
//! | `written as N` | encodes the request in version N, whichever version the header states |

pub mod parse;
pub mod token;
pub mod value;

use protocol::ApiKey;
use value::{Expression, Path};

/// A parsed `.cases` file: its top-level definitions and its sequences.
#[derive(Debug)]
pub struct CaseFile {
    pub lets: Vec<(String, Expression)>,
    pub sequences: Vec<Sequence>,
}

/// Steps that share connections and names.
#[derive(Debug)]
pub struct Sequence {
    pub name: String,
    /// Runs the sequence once per value.
    pub repeat: Option<Loop>,
    pub steps: Vec<Step>,
}

/// A variable and the list it iterates over.
#[derive(Clone, Debug)]
pub struct Loop {
    pub name: String,
    pub list: Expression,
}

/// One line of a sequence.
#[derive(Debug)]
pub enum Step {
    Let(String, Expression),
    Keep(String, Path),
    Pause(u64),
    Call(Call),
    Send(Call),
    Receive { label: String, connection: String },
}

/// A request, sent once per version and combination of loop values.
#[derive(Debug)]
pub struct Call {
    pub label: String,
    pub connection: String,
    pub api_key: ApiKey,
    /// Evaluates to a list of numbers.
    pub versions: Expression,
    pub body: Expression,
    pub options: Options,
}

/// The options that follow a request body.
#[derive(Debug, Default)]
pub struct Options {
    pub loops: Vec<Loop>,
    pub except: Vec<String>,
    pub hidden: bool,
    pub silent: bool,
    pub verbatim: bool,
    pub until: Option<(Path, Expression)>,
    pub written_as: Option<i16>,
}
