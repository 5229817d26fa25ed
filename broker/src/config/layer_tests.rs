//! Checks that the modules of `config` can be read in layers.

use std::collections::BTreeMap;
use std::path::Path;

/// The code of each module in `dir`, without comments and tests.
fn modules(dir: &str) -> BTreeMap<String, String> {
    let mut modules = BTreeMap::new();
    for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(dir)).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        if path.is_file() && name != "mod" && !name.ends_with("tests") {
            let text = std::fs::read_to_string(&path).unwrap();
            let code = text.split("mod tests {").next().unwrap().lines();
            modules.insert(name, code.filter(|line| !line.trim().starts_with("//")).collect());
        }
    }
    modules
}

fn imports(code: &str, module: &str) -> bool {
    code.split("super::").skip(1).any(|path| {
        let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
        match path.strip_prefix('{') {
            Some(list) => {
                list.split('}').next().unwrap().split(is_separator).any(|it| it == module)
            }
            None => path.split(is_separator).next() == Some(module),
        }
    })
}

#[test]
fn no_modules_import_each_other() {
    for dir in ["src/config", "src/config/sources"] {
        let mut left = modules(dir);
        assert!(left.len() > 3, "{dir} has moved");
        while let Some((lowest, _)) =
            left.iter().find(|(_, code)| !left.keys().any(|other| imports(code, other)))
        {
            let lowest = lowest.clone();
            left.remove(&lowest);
        }
        assert!(left.is_empty(), "these are in or above an import cycle: {:?}", left.keys());
    }
}
