//! Keeps absolute paths out of the files of a search, which are sent to other people.

use std::path::Path;

use scenarios::file::ProgramRun;
use scenarios::output::ViolationKind;

/// A path relative to the working directory, or only its file name if it is outside that.
pub(crate) fn relative(path: &Path) -> &Path {
    let inside = std::env::current_dir().ok().and_then(|current| path.strip_prefix(current).ok());
    let name = path.file_name().filter(|_| path.is_absolute()).map(Path::new);
    inside.or(name).unwrap_or(path)
}

/// Shortens the paths in what the user's commands have printed, as in stack traces.
pub(crate) fn shorten_output(run: &mut ProgramRun) {
    let violations = run.output.iter_mut().flat_map(|output| &mut output.comparison.violations);
    let printed = violations.filter(|violation| violation.kind != ViolationKind::OpenTransaction);
    let outputs = run.instances.iter_mut().map(|instance| &mut instance.output);
    for text in printed.map(|violation| &mut violation.detail).chain(outputs) {
        *text = shorten_paths(text);
    }
}

/// Replaces each path of at least two parts with its last part, also after a prefix such as `file:`.
pub(crate) fn shorten_paths(text: &str) -> String {
    let is_separator = |c: char| c.is_whitespace() || "\"'`()[]<>=,;".contains(c);
    let shorten = |word: &str| {
        let start = if word.starts_with('/') { Some(0) } else { word.find(":/").map(|at| at + 1) };
        let (prefix, path) = word.split_at(start.unwrap_or(word.len()));
        let has_host = path.starts_with("//") && !path.starts_with("///");
        match path.trim_start_matches('/').rsplit_once('/').filter(|_| !has_host) {
            Some((_, name)) => format!("{prefix}.../{name}"),
            None => word.to_owned(),
        }
    };
    text.split_inclusive(is_separator).map(shorten).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_paths_lose_their_directories_and_other_text_stays() {
        let trace = "File \"/home/ann/app.py\", line 3\n at f (file:///srv/x/a.js:1:2) db=/var/o.db jar:file:/opt/a.jar";
        let short =
            "File \".../app.py\", line 3\n at f (file:.../a.js:1:2) db=.../o.db jar:file:.../a.jar";
        assert_eq!(shorten_paths(trace), short);
        let other = "3/4 of /order at https://example.org/a/b and src/app.py";
        assert_eq!(shorten_paths(other), other);
    }

    #[test]
    fn a_path_is_relative_to_the_working_directory_or_only_a_name() {
        let inside = std::env::current_dir().unwrap().join("findings/finding-1.yaml");
        for (path, expected) in [
            (inside.as_path(), "findings/finding-1.yaml"),
            (Path::new("/elsewhere/finding-1.yaml"), "finding-1.yaml"),
            (Path::new("../out/finding-1.yaml"), "../out/finding-1.yaml"),
        ] {
            assert_eq!(relative(path), Path::new(expected));
        }
    }
}
