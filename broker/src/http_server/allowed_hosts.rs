//! Checks the `Host` header. DNS rebinding points a web page's own name at a local server, after
//! which the browser lets the page read from it. Only that name gives the page away.

use std::net::IpAddr;

use axum::http::HeaderMap;
use axum::http::header::HOST;

/// Domains that the public DNS never serves. All but the first are Docker's or Kubernetes's.
const PRIVATE_SUFFIXES: [&str; 4] = [".localhost", ".internal", ".cluster.local", ".svc"];

/// The hosts that no outsider can point at a server: addresses, names outside the public DNS, and
/// the names that the server is configured with.
///
/// ```
/// use broker::http_server::AllowedHosts;
///
/// let hosts = AllowedHosts::new(["kafka.example:9080".to_owned()]);
/// assert!(hosts.contains("localhost:9080") && hosts.contains("kafka.example:80"));
/// assert!(!hosts.contains("other.example:9080"));
/// ```
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts(Vec<String>);

impl AllowedHosts {
    /// Also allows the `configured` names, each as `HOST` or `HOST:PORT`.
    pub fn new(configured: impl IntoIterator<Item = String>) -> Self {
        Self(configured.into_iter().map(|address| host_of(&address)).collect())
    }

    /// Whether the value of a `Host` header is allowed. Its port is ignored, since it may be mapped.
    pub fn contains(&self, header: &str) -> bool {
        let name = host_of(header);
        !name.is_empty()
            && (!name.contains('.')
                || name.parse::<IpAddr>().is_ok()
                || PRIVATE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
                // No top-level domain has an underscore, unlike Compose's network names.
                || name.rsplit('.').next().is_some_and(|label| label.contains('_'))
                || self.0.contains(&name))
    }

    /// The reason to refuse a request, if there is one. A request without the header does not come
    /// from a browser.
    pub fn refusal(&self, headers: &HeaderMap) -> Option<String> {
        let mut hosts =
            headers.get_all(HOST).iter().map(|host| String::from_utf8_lossy(host.as_bytes()));
        let host = hosts.find(|host| !self.contains(host))?;
        Some(format!(
            "the host name {host:?} is not allowed; use the server's IP address or localhost"
        ))
    }
}

/// The host in `HOST`, `HOST:PORT` or `[IPV6]:PORT`, in lower case.
fn host_of(address: &str) -> String {
    let host = match address.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => address.split(':').next(),
    };
    host.unwrap_or_default().to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_names_are_allowed_and_their_public_look_alikes_are_not() {
        let hosts = AllowedHosts::default();
        for host in ["lab:9080", "host.docker.internal:32768", "lab.test.svc.cluster.local"] {
            assert!(hosts.contains(host), "{host}");
        }
        for host in ["lab.ns.svc", "lab.ns.svc:9080", "lab.project_default:9080"] {
            assert!(hosts.contains(host), "{host}");
        }
        for host in ["lab.svc.example", "a_b.example", "a_b.example.", "a.example:80_80"] {
            assert!(!hosts.contains(host), "{host}");
        }
        for host in ["internal.example", "a.internal.example", "cluster.local.example", "example."]
        {
            assert!(!hosts.contains(host), "{host}");
        }
    }
}
