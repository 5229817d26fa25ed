//! What a controller that stands in for ZooKeeper does for a [join](crate::stand_in): it checks the
//! chroot, generates a broker id and, once the broker registers, adopts its settings.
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

mod access;

use std::collections::{BTreeMap, BTreeSet};

use protocol::ErrorCode;
use protocol::messages::BrokerRegistrationRequest;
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
use access::AccessSettings;

const CHROOT: &str = "chroot";
const GENERATED: &str = "generated.";
const BROKER: &str = "broker.";
const ADOPTED: &str = "adopted.";
const DYNAMIC_MIN_ISR: &str = "dynamic.min.insync.replicas";
const USER: &str = "user.";

fn resource() -> ConfigResource {
    ConfigResource { kind: ConfigResourceType::Broker, name: "zookeeper".into() }
}

/// What a broker's join would change. It has been validated.
struct Adoption {
    broker: i32,
    chroot: String,
    /// The broker's own settings.
    own: ConfigMap,
    /// The settings that would apply.
    applied: ConfigMap,
    /// The initial SCRAM users that no broker has named before.
    users: Vec<UserCredential>,
    warnings: Vec<String>,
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
        let mut warnings = Vec::new();
        let (id, claim) = match request.broker_id {
            Some(id) => (id, None),
            None => self.generate_id(request, now, &mut warnings)?,
        };
        let adoption = self.plan_adoption(id, request)?;
        let session_timeout_ms = self.config.session_timeout.as_millis() as u64;
        let response = JoinResponse { broker_id: id, session_timeout_ms, ..Default::default() };
        let is_id_in_use = self.is_id_in_use(NodeId(id), now);
        if is_id_in_use && request.is_dry_run {
            return Ok(JoinResponse { is_id_in_use, ..response });
        }
        // An older broker does not repeat its join, and this may be its restart after a crash.
        if is_id_in_use
            && (adoption.own != self.stored(&format!("{BROKER}{id}."))
                || !adoption.users.is_empty())
        {
            return Err(format!(
                "another running broker has broker.id {id}; give each broker its own id, or if \
                 that one has crashed, start this one again in {session_timeout_ms} ms"
            ));
        }
        if claim.is_some() {
            self.store(format!("{GENERATED}{id}"), claim.as_ref());
        }
        warnings.extend_from_slice(&adoption.warnings);
        if !request.is_dry_run && !is_id_in_use {
            self.adopt(&adoption, now);
        }
        let replicas =
            self.image.partitions().filter(|(_, _, it)| it.replicas.contains(&NodeId(id)));
        if let (true, count @ 1..) = (request.is_empty, replicas.count()) {
            warnings.push(format!(
                "broker {id} had {count} replica(s), but its log directories are empty; records \
                 that no other broker has are lost. Keep log.dirs on a volume"
            ));
        }
        Ok(JoinResponse { warnings, ..response })
    }

    /// Adopts the settings in a registration that has passed all other checks. They commit in the
    /// same batch, so a broker never serves without them.
    pub(super) fn complete_join(
        &mut self,
        request: &BrokerRegistrationRequest,
        now: Instant,
    ) -> Result<(), ErrorCode> {
        if let Some(join) =
            JoinRequest::of_real_registration(request).filter(|_| self.accepts_joins())
        {
            // The broker learns the cause from another dry run.
            let adoption = self.plan_adoption(request.broker_id, &join);
            self.adopt(&adoption.map_err(|_| ErrorCode::InvalidRegistration)?, now);
        } else if self.image.broker(NodeId(request.broker_id)).is_none() {
            // An older broker has stored its settings with its join, and they count from here on.
            self.recombine(request.broker_id, &format!("broker {}", request.broker_id), now);
        }
        Ok(())
    }

    /// Withdraws the settings of a broker that is being unregistered.
    pub(super) fn forget_settings_of(&mut self, broker: NodeId, now: Instant) {
        self.replace(&format!("{BROKER}{broker}."), &ConfigMap::new());
        self.recombine(broker.get(), &format!("unregistering broker {broker}"), now);
    }

    /// Combines the stored settings again, because `broker` arrives or leaves. A value that applies
    /// stays if a broker still has it. Without any broker, the authorizer stays as it is.
    fn recombine(&mut self, broker: i32, cause: &str, now: Instant) {
        let brokers = self.settings_of_registered_and(broker);
        let is_any_left = self.image.brokers().any(|it| it.id.get() != broker);
        if !self.is_stand_in() || brokers.is_empty() && !is_any_left {
            return;
        }
        let before = self.stored(ADOPTED);
        let mut kept = before.clone();
        kept.retain(|key, value| brokers.values().any(|own| own.get(key) == Some(&*value)));
        let after = combine(brokers.values(), &kept);
        if after != before && self.config_with(&after).is_ok() {
            for warning in access::weakenings(cause, &before, &after) {
                tracing::warn!("{}", warning.escape_debug());
            }
            self.apply(&after, now);
        }
    }

    /// The own settings of the registered brokers and of `broker`. An older broker stores its
    /// settings before it registers, which it may never do.
    fn settings_of_registered_and(&self, broker: i32) -> BTreeMap<i32, ConfigMap> {
        let counts = |id: &i32| *id == broker || self.image.broker(NodeId(*id)).is_some();
        let mut brokers: BTreeMap<i32, ConfigMap> = BTreeMap::new();
        for (name, value) in self.stored(BROKER) {
            let Some((id, key)) = name.split_once('.') else { continue };
            if let Some(id) = id.parse().ok().filter(counts) {
                brokers.entry(id).or_default().insert(key.to_owned(), value);
            }
        }
        brokers
    }

    /// The next id in sequence, and its claim if that is not stored yet. A broker that replaces a
    /// stopped one at the same address gets that one's id instead, because its partitions would
    /// otherwise stay offline.
    fn generate_id(
        &self,
        request: &JoinRequest,
        now: Instant,
        warnings: &mut Vec<String>,
    ) -> Result<(i32, Option<String>), String> {
        let stored = self.stored(GENERATED);
        let claims: Vec<Claim<'_>> = stored.iter().filter_map(Claim::parse).collect();
        if let Some(claim) = claims.iter().find(|claim| claim.incarnation == request.incarnation) {
            return Ok((claim.id, None));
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
        Ok((id, Some(format!("{} {} {}", epoch(id), request.incarnation, request.listeners))))
    }

    /// Combines the joining broker's settings with the others'. Its own values win, apart from those
    /// of the authorizer, and a key that it does not set keeps another broker's value.
    fn plan_adoption(&self, broker: i32, request: &JoinRequest) -> Result<Adoption, String> {
        let chroot = request.chroot.clone();
        if let Some(stored) = self.stored("").get(CHROOT).filter(|stored| **stored != chroot) {
            return Err(format!(
                "it holds the cluster at the chroot {stored}, and cannot hold another at {chroot}; \
                 use the same path in every zookeeper.connect, or one stand-in for each cluster"
            ));
        }
        let mut own = request.settings.clone();
        own.retain(|key, _| is_adopted(key));
        let mut others = self.settings_of_registered_and(broker);
        others.remove(&broker);
        let applied = combine(others.values().chain([&own]), &own);
        for settings in [&own, &applied] {
            self.config_with(settings).map_err(|error| error.to_string())?;
        }
        let before = self.stored(ADOPTED);
        let mut warnings = differences(&own, &others, &applied);
        warnings.extend(access::weakenings(&format!("broker {broker}"), &before, &applied));
        let users = self.unknown_users(&request.credentials);
        if let Some(access) = AccessSettings::of(&before) {
            let created = users.iter().filter(|it| self.lacks_credential(it));
            let names = created.map(|it| format!("User:{}", it.user));
            let names = names.filter(|name| access.super_users.contains(name.as_str()));
            warnings.extend(names.map(|name| {
                format!("broker {broker} creates a SCRAM credential for the super user {name}")
            }));
        }
        Ok(Adoption { broker, chroot, own, applied, users, warnings })
    }

    fn adopt(&mut self, adoption: &Adoption, now: Instant) {
        let Adoption { broker, chroot, own, applied, users, warnings } = adoption;
        for warning in warnings {
            tracing::warn!("broker {broker} joins: {}", warning.escape_debug());
        }
        self.store(CHROOT.to_owned(), Some(chroot));
        self.replace(&format!("{BROKER}{broker}."), own);
        self.apply(applied, now);
        for user in users {
            if self.lacks_credential(user) {
                self.emit(UserScramCredential::new(
                    &user.user,
                    user.mechanism,
                    Some(&user.credential),
                ));
            }
            self.store(format!("{USER}{}", user_key(user)), Some(&String::new()));
        }
    }

    /// Makes `after` the settings that apply.
    fn apply(&mut self, after: &ConfigMap, now: Instant) {
        let before = self.stored(ADOPTED);
        self.replace(ADOPTED, after);
        // With ELR, the cluster-wide value hides every broker's own, so it follows them unless a
        // client has set it.
        if before.get(MIN_INSYNC_REPLICAS) != after.get(MIN_INSYNC_REPLICAS)
            && !self.stored("").contains_key(DYNAMIC_MIN_ISR)
        {
            let value = after.get(MIN_INSYNC_REPLICAS).map_or("1", |text| text.trim());
            self.set_min_isr(&ConfigResource::default_broker(), Some(value.to_owned()));
        }
        self.apply_adopted_settings(now);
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

    /// Each user is created once, so that a deleted one does not return with a broker's restart.
    fn unknown_users(&self, lines: &[Vec<u8>]) -> Vec<UserCredential> {
        let known = self.stored(USER);
        let parse = |line: &Vec<u8>| UserCredential::from_line(str::from_utf8(line).ok()?);
        lines.iter().filter_map(parse).filter(|user| !known.contains_key(&user_key(user))).collect()
    }

    fn lacks_credential(&self, user: &UserCredential) -> bool {
        self.image.scram_credential(&user.user, user.mechanism).is_none()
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

/// The strictest access settings of `brokers`. Any other key has its value in `preferred`, or else
/// that of the first broker that sets it.
fn combine<'a>(
    brokers: impl DoubleEndedIterator<Item = &'a ConfigMap> + Clone,
    preferred: &'a ConfigMap,
) -> ConfigMap {
    let all = brokers.clone().rev().chain([preferred]);
    let mut combined: ConfigMap = all.flat_map(ConfigMap::clone).collect();
    combined.retain(|key, _| !access::KEYS.contains(&key.as_str()));
    combined.extend(access::strictest(brokers));
    combined
}

fn user_key(user: &UserCredential) -> String {
    format!("{}.{}", user.mechanism.name(), user.user)
}

/// A warning for each key in which another broker's setting matters and differs from `own`.
fn differences(
    own: &ConfigMap,
    others: &BTreeMap<i32, ConfigMap>,
    applied: &ConfigMap,
) -> Vec<String> {
    let text = |settings: &ConfigMap, key: &str| match settings.get(key) {
        None => "not set".to_owned(),
        Some(value) if value.is_empty() => "empty".to_owned(),
        Some(value) => value.clone(),
    };
    let (mut warnings, mut reported) = (Vec::new(), BTreeSet::new());
    for (id, other) in others {
        // An authorizer's unset keys restrict access too.
        let unset = access::KEYS.into_iter().filter(|_| AccessSettings::of(other).is_some());
        for key in other.keys().map(String::as_str).chain(unset) {
            if own.get(key) != other.get(key) && reported.insert(key) {
                warnings.push(format!(
                    "{key} is {} here but {} on broker {id}; the controller uses {}",
                    text(own, key),
                    text(other, key),
                    applied
                        .get(key)
                        .filter(|value| !value.is_empty())
                        .map_or("no value", String::as_str)
                ));
            }
        }
    }
    warnings
}
