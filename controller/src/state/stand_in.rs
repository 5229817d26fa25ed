//! What a controller that stands in for ZooKeeper does for a [join](crate::stand_in): it checks the
//! chroot, generates a broker id and adopts the broker's settings.
//!
//! The results are replicated as the configs of a broker resource whose name is not a number, which
//! no client can describe or alter:
//!
//! | key | value |
//! |---|---|
//! | `chroot` | that of the first broker |
//! | `generated.<id>` | the id's broker epoch at the time, then the incarnation and the listeners |
//! | `broker.<id>.<key>` | a broker's own setting |
//! | `adopted.<key>` | the setting that applies |
//! | `dynamic.min.insync.replicas` | the cluster-wide value, if a client has set it |
//! | `user.<mechanism>.<name>` | empty; marks an initial SCRAM user, which is created only once |

use std::collections::BTreeSet;

use protocol::types::NodeId;
use replication::time::Instant;
use security::acl::Authorizer;
use security::scram::UserCredential;

use super::eligible::MIN_INSYNC_REPLICAS;
use super::{ControllerConfig, ControllerState};
use crate::config::{ConfigError, ConfigResource, ConfigResourceType};
use crate::image::ConfigMap;
use crate::records::{Config, UserScramCredential};
use crate::stand_in::{FIRST_NODE_ID, JoinRequest, JoinResponse, is_adopted};

const CHROOT: &str = "chroot";
const GENERATED: &str = "generated.";
const BROKER: &str = "broker.";
const ADOPTED: &str = "adopted.";
const DYNAMIC_MIN_ISR: &str = "dynamic.min.insync.replicas";
const USER: &str = "user.";

fn resource() -> ConfigResource {
    ConfigResource { kind: ConfigResourceType::Broker, name: "zookeeper".into() }
}

/// The stored form of a generated id.
struct Claim<'a> {
    id: i32,
    epoch: &'a str,
    incarnation: &'a str,
    listeners: &'a str,
}

impl<'a> Claim<'a> {
    fn parse((id, text): (&String, &'a String)) -> Option<Self> {
        let (epoch, rest) = text.split_once(' ')?;
        let (incarnation, listeners) = rest.split_once(' ')?;
        Some(Claim { id: id.parse().ok()?, epoch, incarnation, listeners })
    }
}

impl ControllerState {
    pub(super) fn accepts_joins(&self) -> bool {
        self.config.node_id.get() >= FIRST_NODE_ID
    }

    /// Whether a broker has joined. The node id is no proof, since any controller may have it.
    fn is_stand_in(&self) -> bool {
        self.image.configs(&resource()).is_some_and(|stored| stored.contains_key(CHROOT))
    }

    pub(super) fn on_join(&mut self, request: &JoinRequest, now: Instant) -> JoinResponse {
        self.join(request, now)
            .unwrap_or_else(|error| JoinResponse { error: Some(error), ..Default::default() })
    }

    fn join(&mut self, request: &JoinRequest, now: Instant) -> Result<JoinResponse, String> {
        if let Some(chroot) = self.stored("").get(CHROOT).filter(|it| **it != request.chroot) {
            return Err(format!(
                "it holds the cluster at the chroot {chroot}, and cannot hold another at {}; use \
                 the same path in every zookeeper.connect, or one stand-in for each cluster",
                request.chroot
            ));
        }
        let mut settings = request.settings.clone();
        settings.retain(|key, _| is_adopted(key));
        self.config_with(&settings).map_err(|error| error.to_string())?;
        let mut warnings = Vec::new();
        let id = match request.broker_id {
            Some(id) => id,
            None => self.generate_id(request, now, &mut warnings)?,
        };
        self.store(CHROOT.to_owned(), Some(&request.chroot));
        self.adopt(id, &settings, &mut warnings);
        self.apply_adopted_settings(now);
        self.create_initial_users(&request.credentials);
        let replicas =
            self.image.partitions().filter(|(_, _, it)| it.replicas.contains(&NodeId(id)));
        if let (true, count @ 1..) = (request.is_empty, replicas.count()) {
            warnings.push(format!(
                "broker {id} had {count} replica(s), but its log directories are empty; records \
                 that no other broker has are lost. Keep log.dirs on a volume"
            ));
        }
        let session_timeout_ms = self.config.session_timeout.as_millis() as u64;
        Ok(JoinResponse { error: None, broker_id: id, session_timeout_ms, warnings })
    }

    /// The next id in sequence. A broker that replaces a stopped one at the same address gets that
    /// one's id instead, because its partitions would otherwise stay offline.
    fn generate_id(
        &mut self,
        request: &JoinRequest,
        now: Instant,
        warnings: &mut Vec<String>,
    ) -> Result<i32, String> {
        let stored = self.stored(GENERATED);
        let claims: Vec<Claim<'_>> = stored.iter().filter_map(Claim::parse).collect();
        if let Some(claim) = claims.iter().find(|claim| claim.incarnation == request.incarnation) {
            return Ok(claim.id);
        }
        let epoch = |id| self.image.broker(NodeId(id)).map_or(-1, |broker| broker.epoch.get());
        // An unchanged epoch means that the last claimant has yet to register.
        let has_stopped = |claim: &Claim<'_>| {
            self.image.broker(NodeId(claim.id)).is_some_and(|broker| {
                claim.epoch != broker.epoch.get().to_string()
                    && !self.sessions.has_valid_session(broker.id, broker.epoch, now)
            })
        };
        let same: Vec<_> = claims.iter().filter(|it| it.listeners == request.listeners).collect();
        let id = match same[..] {
            [claim] if has_stopped(claim) => claim.id,
            _ => {
                warnings.extend(same.first().map(|claim| {
                    format!(
                        "broker {} has the same advertised listeners; if this broker replaces it, \
                         set broker.id to that id, or its partitions stay offline",
                        claim.id
                    )
                }));
                let after_last = claims.iter().map(|claim| claim.id + 1).max().unwrap_or(0);
                let mut ids = after_last.max(request.first_generated_id)..FIRST_NODE_ID;
                ids.find(|id| self.image.broker(NodeId(*id)).is_none())
                    .ok_or("no broker id is left above reserved.broker.max.id; lower it")?
            }
        };
        let claim = format!("{} {} {}", epoch(id), request.incarnation, request.listeners);
        self.store(format!("{GENERATED}{id}"), Some(&claim));
        Ok(id)
    }

    /// Applies the joining broker's settings. A key that it does not set keeps another broker's
    /// value, so that one broker cannot switch off the others' authorizer by omission.
    fn adopt(&mut self, id: i32, own: &ConfigMap, warnings: &mut Vec<String>) {
        self.replace(&format!("{BROKER}{id}."), own);
        let before = self.stored(ADOPTED);
        let (mut after, mut reported) = (own.clone(), BTreeSet::new());
        for (name, value) in &self.stored(BROKER) {
            let Some((other, key)) = name.split_once('.') else { continue };
            let applied = after.entry(key.to_owned()).or_insert_with(|| value.clone());
            if own.get(key) != Some(value) && reported.insert(key) {
                let own = own.get(key).map_or("not set", String::as_str);
                warnings.push(format!(
                    "{key} is {own} here but {value} on broker {other}; the controller uses {applied}"
                ));
            }
        }
        self.replace(ADOPTED, &after);
        // With ELR, the cluster-wide value hides every broker's own, so it follows them unless a
        // client has set it.
        if before.get(MIN_INSYNC_REPLICAS) != after.get(MIN_INSYNC_REPLICAS)
            && !self.stored("").contains_key(DYNAMIC_MIN_ISR)
        {
            let value = after.get(MIN_INSYNC_REPLICAS).map_or("1", |text| text.trim());
            self.set_default_min_isr(value);
        }
    }

    /// Records a client's change of `min.insync.replicas`, which a join must not undo.
    pub(super) fn record_dynamic_min_isr(&mut self, of: &ConfigResource, value: Option<&String>) {
        if self.accepts_joins() && *of == ConfigResource::default_broker() {
            self.store(DYNAMIC_MIN_ISR.to_owned(), value);
        }
    }

    /// Brings the configuration in line with the stored settings, which were validated on arrival.
    pub(super) fn apply_adopted_settings(&mut self, now: Instant) {
        if self.is_stand_in()
            && let Ok(config) = self.config_with(&self.stored(ADOPTED))
        {
            self.authorizer = Authorizer::configured(&config.properties);
            let rebalance = now + config.leader_imbalance_check_interval;
            self.next_rebalance = self.next_rebalance.min(rebalance);
            self.next_unclean_check = now;
            self.config = config;
        }
    }

    fn config_with(&self, adopted: &ConfigMap) -> Result<ControllerConfig, ConfigError> {
        let ControllerConfig { cluster_id, node_id, seed, properties, .. } = &self.config;
        let mut properties = properties.clone();
        properties.retain(|key, _| !is_adopted(key));
        properties.extend(adopted.clone());
        ControllerConfig::from_properties(cluster_id, *node_id, *seed, &properties)
    }

    /// Creates each user once, so that a deleted one does not return with a broker's restart.
    fn create_initial_users(&mut self, lines: &[Vec<u8>]) {
        let known = self.stored(USER);
        let parse = |line: &Vec<u8>| UserCredential::from_line(str::from_utf8(line).ok()?);
        for UserCredential { user, mechanism, credential, .. } in lines.iter().filter_map(parse) {
            let key = format!("{}.{user}", mechanism.name());
            if !known.contains_key(&key) && self.image.scram_credential(&user, mechanism).is_none()
            {
                self.emit(UserScramCredential::new(&user, mechanism, Some(&credential)));
            }
            self.store(format!("{USER}{key}"), Some(&String::new()));
        }
    }

    /// The stored entries whose keys start with `prefix`, without it.
    fn stored(&self, prefix: &str) -> ConfigMap {
        let entries = self.image.configs(&resource()).into_iter().flatten();
        entries
            .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())))
            .collect()
    }

    /// Makes `entries` the only ones under `prefix`.
    fn replace(&mut self, prefix: &str, entries: &ConfigMap) {
        for key in self.stored(prefix).keys().chain(entries.keys()) {
            self.store(format!("{prefix}{key}"), entries.get(key));
        }
    }

    fn store(&mut self, key: String, value: Option<&String>) {
        let resource = resource();
        if self.image.configs(&resource).and_then(|configs| configs.get(&key)) != value {
            self.emit(Config {
                resource_type: i32::from(resource.kind.code()),
                resource_name: resource.name.to_string(),
                key,
                value: value.cloned(),
            });
        }
    }
}
