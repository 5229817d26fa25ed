//! What to explore, and for how long.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::num::{NonZeroU16, NonZeroUsize};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use scenarios::file::{ScenarioFile, UserCommand, printable, shell_word};
use scenarios::internal::{Secrets, check_pointer, user_command};
use scenarios::output::{Expectation, Guarantee, Identity, listed};
use testkit::model::BackendKind;
use testkit::model::internal::is_sensitive;
use testkit::real::ClusterBuilder;

use crate::paths::relative;
use crate::{Error, Shard};

/// After this time, a search without limits of the user's only tries the kinds of fault that are left.
const DEFAULT_TIME: Duration = Duration::from_secs(90);
const SHRINK_TIME: Duration = Duration::from_secs(90);
const DEFAULT_COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// One of the two parts of a search.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Only {
    /// Short runs, each with a fault that is aimed at one of the program's requests.
    Aimed,
    /// Long runs with many random faults.
    Random,
}

/// The options of `highwater explore`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options<'a> {
    /// The program and its arguments. It is empty if there are `services`.
    pub command: Vec<OsString>,
    /// The name and the shell command of each service.
    pub services: Vec<(String, String)>,
    /// Number of copies of the program, or of each service.
    pub instances: NonZeroUsize,
    /// A shell command that starts after the services, and is never faulted.
    pub workload: Option<String>,
    /// The topics that are checked and count as progress. The default is all that are written.
    pub output_topics: Vec<String>,
    /// The topics in which a record is not lost.
    pub dead_letters: Vec<String>,
    /// Whether `check` alone decides.
    pub check_only: bool,
    /// Topics, each with a file of its input: JSON, CSV, plain lines or whole records.
    pub inputs: Vec<(String, PathBuf)>,
    /// The column, field or JSON pointer that holds the keys of that input.
    pub input_key: Option<String>,
    /// Configuration for every node, such as that of SASL or TLS. No finding stores it.
    pub settings: BTreeMap<String, String>,
    /// The properties files that some of `settings` were read from. A replay command names them.
    pub config_files: Vec<PathBuf>,
    /// The keys of `settings` whose values are from those files.
    pub keys_from_files: BTreeSet<String>,
    /// The rules that the nodes follow. The default is those of `file`, or else Highwater's.
    pub rules: Option<testkit::model::Rules>,
    /// The release of Apache Kafka that the nodes imitate. The default is that of `file`.
    pub kafka_version: Option<testkit::model::KafkaVersion>,
    /// How to start each run's nodes.
    pub cluster: ClusterBuilder,
    /// The cluster, topics and input. The default is a fast cluster that creates topics on demand.
    pub file: Option<ScenarioFile>,
    /// What the program promises.
    pub guarantee: Guarantee,
    /// The part of an output record that identifies it.
    pub id: Identity,
    /// What identifies a record in these topics instead.
    pub id_by_topic: BTreeMap<String, Identity>,
    /// The JSON pointers of the fields that are left out where whole values are compared.
    pub ignore: Vec<String>,
    /// The ids or titles of known findings. They go to [`Summary::accepted`](crate::Summary::accepted).
    pub accept: Vec<String>,
    /// Whether [warnings](crate::Summary::warnings) are findings.
    pub strict: bool,
    /// The part of the faults to run. Its aimed faults have no default time limit.
    pub shard: Option<Shard>,
    /// A shell command that checks the effects outside Kafka after each run.
    pub check: Option<String>,
    /// A shell command that removes those effects before each run.
    pub reset: Option<String>,
    /// The first broker's port. By default, each run has its own.
    pub port: Option<NonZeroU16>,
    /// Number of plans to run, not counting shrinking and reruns.
    pub runs: Option<NonZeroUsize>,
    /// The time after which only failures are confirmed. Without this and `runs`, a search tries
    /// every kind of fault, further faults until 90 s have passed, and a few random runs.
    pub time: Option<Duration>,
    /// Number of findings that end the search.
    pub max_findings: Option<NonZeroUsize>,
    /// Number of runs at a time. By default, it follows the machine's load.
    pub jobs: Option<NonZeroUsize>,
    /// The part of the search to run. The default is the aimed faults, and then random runs.
    pub only: Option<Only>,
    /// Selects the random runs.
    pub seed: u64,
    /// Whether to try unclean elections, which lose acknowledged records.
    pub unclean_elections: bool,
    /// Whether to try power loss, which loses records that were not synced.
    pub power_loss: bool,
    /// Whether to replay the findings on the Apache Kafka in `KAFKA_HOME`, after the search.
    pub confirm_on_kafka: bool,
    /// The longest time that the program may keep working in one run.
    pub command_timeout: Duration,
    /// The directory for the findings and the report.
    pub out: PathBuf,
    /// Setting this flag ends the search promptly.
    pub interrupted: Option<&'a AtomicBool>,
}

impl Options<'_> {
    /// The default search of `command`.
    pub fn new(command: Vec<OsString>, cluster: ClusterBuilder) -> Self {
        Self {
            command,
            services: Vec::new(),
            instances: NonZeroUsize::MIN,
            workload: None,
            output_topics: Vec::new(),
            dead_letters: Vec::new(),
            check_only: false,
            inputs: Vec::new(),
            input_key: None,
            settings: BTreeMap::new(),
            config_files: Vec::new(),
            keys_from_files: BTreeSet::new(),
            rules: None,
            kafka_version: None,
            cluster,
            file: None,
            guarantee: Guarantee::default(),
            id: Identity::default(),
            id_by_topic: BTreeMap::new(),
            ignore: Vec::new(),
            accept: Vec::new(),
            strict: false,
            shard: None,
            check: None,
            reset: None,
            port: None,
            runs: None,
            time: None,
            max_findings: None,
            jobs: None,
            only: None,
            seed: 1,
            unclean_elections: false,
            power_loss: false,
            confirm_on_kafka: false,
            command_timeout: DEFAULT_COMMAND_TIMEOUT,
            out: "findings".into(),
            interrupted: None,
        }
    }

    pub(crate) fn user_command(&self) -> Result<UserCommand, Error> {
        let (program, workload) = ((&*self.command, &*self.services), self.workload.as_deref());
        let command = user_command(program, self.instances, workload, self.command_timeout);
        command.map_err(|error| Error::Input(error.to_string()))
    }

    /// How the output is checked, before the expected records are known.
    pub(crate) fn expectation(&self) -> Result<Expectation, Error> {
        if self.check_only && self.check.is_none() {
            return Err(Error::Input("--check-only needs --check COMMAND".into()));
        } else if let Some(topic) =
            self.output_topics.iter().find(|it| self.dead_letters.contains(it))
        {
            let topic = printable(topic);
            return Err(Error::Input(format!(
                "{topic} is both --output-topic and --dead-letter; remove one"
            )));
        }
        let pointers = self.ignore.iter().try_for_each(|pointer| check_pointer(pointer));
        pointers.map_err(|error| Error::Input(format!("--ignore: {error}")))?;
        let mut identities = self.id_by_topic.values().chain([&self.id]);
        if !self.ignore.is_empty()
            && (self.check_only || !identities.any(|id| *id == Identity::Value))
        {
            return Err(Error::Input(
                "--ignore applies to whole values, which --id and --check-only do not compare; remove \
                 one, or limit the id to its topic with --id TOPIC=SELECTOR"
                    .into(),
            ));
        }
        if self.check_only && !self.id_by_topic.is_empty() {
            let message = "--check-only compares no topic; remove it, or --id TOPIC=SELECTOR";
            return Err(Error::Input(message.into()));
        }
        let mut it = Expectation::default();
        (it.id_by_topic, it.ignore) = (self.id_by_topic.clone(), self.ignore.clone());
        (it.guarantee, it.id, it.check_only) = (self.guarantee, self.id.clone(), self.check_only);
        (it.topics, it.dead_letters) = (self.output_topics.clone(), self.dead_letters.clone());
        Ok(it)
    }

    pub(crate) fn check_part(&self) -> Result<(), Error> {
        if self.only == Some(Only::Random) && (self.unclean_elections || self.power_loss) {
            let message = "--unclean-elections and --power-loss add aimed faults; remove them, or --only random";
            return Err(Error::Input(message.into()));
        }
        Ok(())
    }

    pub(crate) fn time_limit(&self) -> Option<Duration> {
        let has_own_end = self.shard.is_some() && self.only != Some(Only::Random);
        self.time.or((self.runs.is_none() && !has_own_end).then_some(DEFAULT_TIME))
    }

    /// How long random runs are shrunk after the last plan has started, unless the user's time ends that.
    /// Kafka needs the shortest form: steps take longer there, so each needless one shifts the others.
    pub(crate) fn shrink_time(&self) -> Option<Duration> {
        (!self.confirm_on_kafka).then_some(SHRINK_TIME)
    }

    /// The number of runs at a time, or `None` if only the machine limits it. Runs that share a port
    /// or an external system cannot overlap.
    pub(crate) fn job_count(&self) -> Result<Option<usize>, Error> {
        let shares_state = self.port.is_some() || self.reset.is_some() || self.workload.is_some();
        match self.jobs.map(NonZeroUsize::get) {
            Some(jobs @ 2..) if self.port.is_some() => Err(Error::Input(format!(
                "{jobs} clusters cannot share one port; omit --jobs, or omit --port and let the \
                 program read HIGHWATER_BOOTSTRAP"
            ))),
            jobs => Ok(jobs.or(shares_state.then_some(1))),
        }
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupted.is_some_and(|flag| flag.load(Ordering::SeqCst))
    }

    /// The program and the files that follow it, as in `python app.py ...`. Other arguments may hold
    /// passwords.
    pub(crate) fn program_name(&self) -> String {
        if !self.services.is_empty() {
            return listed(self.services.iter().map(|(name, _)| name));
        }
        let files = self.command.iter().skip(1).take_while(|word| Path::new(word).is_file());
        let (shown, hidden) = self.command.split_at((1 + files.count()).min(self.command.len()));
        let shown = Vec::from_iter(shown.iter().map(|word| relative(word.as_ref()).into()));
        quote(&shown) + if hidden.is_empty() { "" } else { " ..." }
    }

    /// The shell command that replays `file`, once the user has put the secrets back.
    pub(crate) fn replay(&self, file: &Path, secrets: &Secrets) -> String {
        let show = |text: &str| shell_word(&secrets.mask_command(text));
        let program = Vec::from_iter(self.command.iter().map(|word| show(&word.to_string_lossy())));
        self.replay_with(file, BackendKind::Real, |text, _| show(text), &program.join(" "))
    }

    /// Like [`Options::replay`], but without the user's commands and settings, which may hold passwords.
    pub(crate) fn replay_outline(&self, file: &Path, backend: BackendKind) -> String {
        self.replay_with(
            file,
            backend,
            |_, option| match option {
                "set" => "VALUE".to_owned(),
                "config-file" => "FILE".to_owned(),
                _ => "COMMAND".to_owned(),
            },
            "PROGRAM",
        )
    }

    fn replay_with(
        &self,
        file: &Path,
        backend: BackendKind,
        show: impl Fn(&str, &str) -> String,
        program: &str,
    ) -> String {
        let timeout = Some(self.command_timeout).filter(|it| *it != DEFAULT_COMMAND_TIMEOUT);
        let path = shell_word(&file.to_string_lossy());
        let pair = |option, (name, value): (&String, &String)| {
            format!("--{option} {}={}", shell_word(name), show(value, option))
        };
        let command = |option, it: &Option<String>| {
            it.as_deref().map(|it| format!("--{option} {}", show(it, option)))
        };
        let words = [
            self.strict.then(|| "--strict".to_owned()),
            (self.instances.get() > 1).then(|| format!("--instances {}", self.instances)),
            command("workload", &self.workload),
            command("check", &self.check),
            command("reset", &self.reset),
            self.port.map(|port| format!("--port {port}")),
            timeout.map(|timeout| format!("--command-timeout {}", timeout.as_secs())),
            self.services.is_empty().then(|| format!("-- {program}")),
        ];
        let services = self.services.iter().map(|(name, script)| pair("service", (name, script)));
        let files = self
            .config_files
            .iter()
            .map(|path| format!("--config-file {}", show(&path.to_string_lossy(), "config-file")));
        let sets = self.settings.iter().filter(|(key, _)| !self.keys_from_files.contains(*key));
        let sets = sets.map(|(key, value)| match is_sensitive(key) {
            true => format!("--set {}=VALUE", shell_word(key)),
            false => pair("set", (key, value)),
        });
        let settings = files.chain(sets);
        let words = Vec::from_iter(services.chain(settings).chain(words.into_iter().flatten()));
        format!("highwater scenario run {path} --{backend} {}", words.join(" "))
    }
}

fn quote(words: &[OsString]) -> String {
    Vec::from_iter(words.iter().map(|word| shell_word(&word.to_string_lossy()))).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options() -> Options<'static> {
        Options::new(vec!["app".into(), "it's".into(), "".into()], ClusterBuilder::default())
    }

    #[test]
    fn a_finding_that_kafka_is_to_confirm_is_shrunk_to_the_end() {
        assert_eq!(options().shrink_time(), Some(SHRINK_TIME));
        assert_eq!(Options { confirm_on_kafka: true, ..options() }.shrink_time(), None);
    }

    #[test]
    fn a_replay_repeats_the_options_that_a_file_cannot_hold() {
        let options =
            Options { check: Some("psql secret".into()), port: NonZeroU16::new(9092), ..options() };
        let file = Path::new("my findings/finding-1.yaml");
        let start = "highwater scenario run 'my findings/finding-1.yaml' --real";
        assert_eq!(
            options.replay(file, &Secrets::default()),
            format!(r"{start} --check 'psql secret' --port 9092 -- app 'it'\''s' ''")
        );
        assert_eq!(
            options.replay_outline(file, BackendKind::Real),
            format!("{start} --check COMMAND --port 9092 -- PROGRAM")
        );
    }

    #[test]
    fn the_replay_of_services_names_them_and_no_secret() {
        let options = Options {
            command: Vec::new(),
            services: vec![("pay".into(), "pay --password x".into())],
            instances: NonZeroUsize::new(2).unwrap(),
            workload: Some("post".into()),
            settings: [("ssl.key.password".into(), "x y".into())].into(),
            ..options()
        };
        let replay = |rest| format!("highwater scenario run f.yaml --real --service pay={rest}");
        let full = "'pay --password x' --set ssl.key.password=VALUE --instances 2 --workload post";
        assert_eq!(options.replay(Path::new("f.yaml"), &Secrets::default()), replay(full));
        let outline = "COMMAND --set ssl.key.password=VALUE --instances 2 --workload COMMAND";
        assert_eq!(options.replay_outline(Path::new("f.yaml"), BackendKind::Real), replay(outline));
        assert_eq!(
            (options.program_name().as_str(), options.job_count().unwrap()),
            ("pay", Some(1))
        );
    }

    #[test]
    fn a_replay_keeps_a_name_that_contains_a_password() {
        let secrets =
            Secrets::of_settings(&[("ssl.key.password".into(), "postgres".into())].into());
        let command = vec!["postgres_sink.py".into(), "postgres".into()];
        assert_eq!(
            Options { command, ..options() }.replay(Path::new("f.yaml"), &secrets),
            "highwater scenario run f.yaml --real -- postgres_sink.py '[hidden]'"
        );
    }

    #[test]
    fn a_replay_names_the_properties_file_instead_of_its_keys() {
        let settings = [("ssl.key.password", "hush"), ("num.partitions", "2")];
        let options = Options {
            command: vec!["app".into()],
            settings: settings.map(|(key, value)| (key.into(), value.into())).into(),
            config_files: vec!["/my files/a.properties".into()],
            keys_from_files: ["ssl.key.password".into()].into(),
            ..options()
        };
        let replay = |rest| format!("highwater scenario run f.yaml --real --config-file {rest}");
        let full = "'/my files/a.properties' --set num.partitions=2 -- app";
        assert_eq!(options.replay(Path::new("f.yaml"), &Secrets::default()), replay(full));
        let outline = "FILE --set num.partitions=VALUE -- PROGRAM";
        assert_eq!(options.replay_outline(Path::new("f.yaml"), BackendKind::Real), replay(outline));
    }

    #[test]
    fn a_script_of_several_lines_is_replayed_as_it_is_and_named_in_no_report() {
        let command = ["sh", "-c", "a 'b'\n\\n"].map(OsString::from).into();
        let options = Options { command, ..options() };
        assert_eq!(quote(&options.command), r"sh -c $'a \'b\'\n\\n'");
        assert_eq!(options.program_name(), "sh ...");
    }

    #[test]
    fn runs_that_share_state_do_not_overlap() {
        let checked = Options { reset: Some("true".into()), ..options() };
        assert_eq!(checked.job_count().unwrap(), Some(1));
        let parallel = Options { jobs: NonZeroUsize::new(3), ..checked };
        assert_eq!(parallel.job_count().unwrap(), Some(3));
        assert!(Options { port: NonZeroU16::new(9092), ..parallel }.job_count().is_err());
    }
}
