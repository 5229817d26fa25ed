//! Launches Apache Kafka's Java programs, for `live_kafka` tests only.

use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use super::workspace_root;

pub const CONSOLE_CONSUMER: &str = "consumer.ConsoleConsumer";

const LAUNCHER: &str = "tools/reference-kafka/refkafka";

/// Resolved once per process, because the first use downloads the jars.
static CLASSPATH: LazyLock<String> = LazyLock::new(|| {
    let output = Command::new(workspace_root().join(LAUNCHER)).arg("jars").output();
    let output = output.expect("refkafka needs Python 3");
    assert!(
        output.status.success(),
        "cannot fetch Kafka; are Java and Maven installed? {output:?}"
    );
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
});

/// The script that starts Kafka clusters.
pub fn launcher() -> PathBuf {
    LazyLock::force(&CLASSPATH);
    workspace_root().join(LAUNCHER)
}

/// The value of `KAFKA_HOME` for the reference release.
pub fn home() -> PathBuf {
    CLASSPATH.trim_end_matches("/libs/*").into()
}

/// Downloads another release, with the logging library of its own distribution.
pub fn home_of(version: &str) -> PathBuf {
    let home = workspace_root().join(format!("target/kafka-{version}"));
    let dependency = |group: &str, artifact: &str, version: &str| {
        format!(
            "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>"
        )
    };
    let pom = format!(
        "<project><modelVersion>4.0.0</modelVersion><groupId>reference</groupId>\
         <artifactId>kafka</artifactId><version>1</version><dependencies>{}{}</dependencies></project>",
        dependency("org.apache.kafka", "kafka_2.13", version),
        dependency("org.slf4j", "slf4j-log4j12", "1.7.30"),
    );
    std::fs::create_dir_all(&home).expect("a directory");
    std::fs::write(home.join("pom.xml"), pom).expect("a file");
    let mut maven = Command::new("mvn");
    maven.args(["-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=libs"]);
    let output = maven.current_dir(&home).output().expect("Maven runs");
    assert!(output.status.success(), "cannot fetch Kafka {version}: {output:?}");
    home
}

/// A JVM with Kafka on its classpath, tuned for programs that run for seconds.
pub fn java() -> Command {
    let mut command = Command::new("java");
    command.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    command.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", &CLASSPATH]);
    command
}

/// One of Kafka's command-line tools. `class` is relative to `org.apache.kafka.tools`.
pub fn tool(class: &str, bootstrap: &str) -> Command {
    let mut command = java();
    command.args([&format!("org.apache.kafka.tools.{class}"), "--bootstrap-server", bootstrap]);
    command
}
