//! Lists the page's source files for `src/host/files.rs`, which embeds them unchanged.

use std::fmt::Write;
use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    // Watching all of `web` would also scan `node_modules`.
    println!("cargo::rerun-if-changed=web/index.html");
    println!("cargo::rerun-if-changed=web/src");
    let mut paths = vec!["index.html".to_owned()];
    for entry in fs::read_dir("web/src")? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && (name.ends_with(".js") || name.ends_with(".css")) {
            paths.push(format!("src/{name}"));
        }
    }
    paths.sort();
    let mut list = String::new();
    for path in paths {
        let text =
            format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/web/\", {path:?}))");
        let _ = writeln!(list, "({path:?}, {text}),");
    }
    let out = env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR");
    fs::write(Path::new(&out).join("web_files.rs"), format!("&[\n{list}]\n"))
}
