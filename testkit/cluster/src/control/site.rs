//! Serves a web page and its JSON API, alone or beside the control API. The lab is such a site.
//!
//! Unlike the control API, a site accepts requests from its own page. DNS rebinding makes a foreign
//! page look like its own, so it relies on the server's check of the `Host` header.
//!
//! Only the API requires the cluster's token. The files are the same for everyone, and the page needs
//! its scripts before it can send the token in its URL.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use anyhow::Result;
use axum::Router;
use axum::extract::Request;
use axum::http::header::{
    ALLOW, AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderName,
    ORIGIN, REFERRER_POLICY, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use broker::http_server::AllowedHosts;
use bytes::Bytes;
use tokio::sync::Mutex;

use super::Access;
use super::error::ApiError;
use super::server::{ControlServer, json_response, read_body, require_json};

const API_PATH: &str = "/api";
const NO_FILE: &str = "there is no such file";
const PATHS: [&str; 4] = ["/", "/index.html", "/src/{name}", API_PATH];

/// Enough for a class that loads the page at once, with six connections for each browser.
const MAX_CONNECTIONS: usize = 1024;

/// Returns the media type and text of the file at a relative path, if the site has it.
pub type SiteFiles = fn(&str) -> Option<(&'static str, Cow<'static, str>)>;
/// Turns the body of a request into the body of its response. It may block.
pub type SiteApi = Box<dyn FnMut(&str) -> String + Send>;

/// A page, with the handler of its `POST /api` requests.
pub struct Site {
    /// `index.html` and the files under `src/`.
    pub files: SiteFiles,
    /// The value of the `Content-Security-Policy` header.
    pub policy: &'static str,
    /// Handles one request at a time.
    pub api: SiteApi,
    /// The size limit of a request body.
    pub max_request_bytes: usize,
}

/// Serves a [`Site`] until it is dropped.
pub struct SiteServer {
    _server: ControlServer,
}

impl SiteServer {
    /// Serves fixed files, each given as its relative path, media type and content. They are public
    /// and there is no API, so any host name is accepted.
    ///
    /// # Errors
    /// As [`Site::serve`].
    pub fn for_files(
        listener: std::net::TcpListener,
        files: impl IntoIterator<Item = (String, &'static str, Vec<u8>)>,
    ) -> Result<Self> {
        let files = files.into_iter().map(|(path, media_type, content)| {
            let headers = [(CONTENT_TYPE, media_type), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
            (path, (headers, Bytes::from(content)))
        });
        let files: Arc<HashMap<_, _>> = Arc::new(files.collect());
        let route = get(async move |uri: Uri| {
            files.get(file_path(&uri)).cloned().ok_or(ApiError::not_found(NO_FILE))
        });
        Self::start(listener, Router::new().fallback_service(route), None)
    }

    fn start(
        listener: std::net::TcpListener,
        router: Router,
        hosts: Option<AllowedHosts>,
    ) -> Result<Self> {
        Ok(Self { _server: ControlServer::serve(listener, router, hosts, MAX_CONNECTIONS)? })
    }
}

fn file_path(uri: &Uri) -> &str {
    uri.path().strip_prefix('/').filter(|path| !path.is_empty()).unwrap_or("index.html")
}

impl Site {
    /// Serves only this site.
    ///
    /// # Errors
    /// The server's thread cannot be started, or the socket has failed.
    pub fn serve(self, listener: std::net::TcpListener) -> Result<SiteServer> {
        let hosts = Some(AllowedHosts::default());
        SiteServer::start(listener, self.router(Access::default()), hosts)
    }

    /// The site's routes.
    pub(super) fn router(self, access: Access) -> Router {
        let Site { files, policy, api, max_request_bytes } = self;
        let api = Arc::new(Mutex::new(api));
        let routes = Arc::new(Routes { files, api, max_request_bytes, access });
        let route = any(async move |request: Request| {
            let mut response = routes.respond(request).await.into_response();
            let headers: [(HeaderName, &'static str); 4] = [
                (CONTENT_SECURITY_POLICY, policy),
                (X_CONTENT_TYPE_OPTIONS, "nosniff"),
                (REFERRER_POLICY, "same-origin"),
                // Another version of the binary may serve the same address later.
                (CACHE_CONTROL, "no-store"),
            ];
            for (name, value) in headers {
                response.headers_mut().insert(name, HeaderValue::from_static(value));
            }
            response
        });
        PATHS.iter().fold(Router::new(), |router, path| router.route(path, route.clone()))
    }
}

struct Routes {
    files: SiteFiles,
    /// Requests wait for this lock before they take a thread, so abandoned ones cost nothing.
    api: Arc<Mutex<SiteApi>>,
    max_request_bytes: usize,
    access: Access,
}

impl Routes {
    async fn respond(&self, request: Request) -> Result<Response, ApiError> {
        let refusal = self.refusal(&request);
        let (head, body) = request.into_parts();
        // Closing a connection with unread data would reset it before the sender reads the response.
        let body = read_body(body, self.max_request_bytes).await;
        if let Some(refusal) = refusal {
            return Ok(refusal);
        }
        if head.uri.path() != API_PATH {
            let file = (self.files)(file_path(&head.uri));
            let (media_type, text) = file.ok_or(ApiError::not_found(NO_FILE))?;
            return Ok(([(CONTENT_TYPE, media_type)], text).into_response());
        }
        let body = String::from_utf8(body?.into())
            .map_err(|_| ApiError::bad_request("the request body is not UTF-8"))?;
        let mut api = self.api.clone().lock_owned().await;
        let response = tokio::task::spawn_blocking(move || (*api)(&body)).await;
        Ok(json_response(StatusCode::OK, response.map_err(ApiError::internal)?))
    }

    /// The response to a request that must not be served.
    fn refusal(&self, request: &Request) -> Option<Response> {
        let (headers, method) = (request.headers(), request.method());
        let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        let forbidden = |text: String| ApiError::new(StatusCode::FORBIDDEN, text).into_response();
        let is_own = |origin: &HeaderValue| {
            let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
            origin.is_some_and(|(_, authority)| authority.eq_ignore_ascii_case(host))
        };
        if !headers.get(ORIGIN).is_none_or(is_own) {
            return Some(forbidden("requests from other web pages are not allowed".to_owned()));
        }
        let credentials = headers.get(AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
        let is_api = request.uri().path() == API_PATH;
        if is_api
            && let Some(token) = self.access.required()
            && !token.authorizes_browser(credentials)
        {
            let message = "open the URL that `highwater up` has printed, or enter the cluster's \
                           control token as the password, with any user name";
            let error = ApiError::new(StatusCode::UNAUTHORIZED, message);
            return Some(
                ([(WWW_AUTHENTICATE, "Basic realm=\"Highwater\"")], error).into_response(),
            );
        }
        let allowed = if is_api { "POST" } else { "GET, HEAD" };
        let is_read = method == Method::GET || method == Method::HEAD;
        if !(if allowed == "POST" { method == Method::POST } else { is_read }) {
            let message = format!("{method} is not allowed on this path; use {allowed}");
            let error = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, message);
            return Some(([(ALLOW, allowed)], error).into_response());
        }
        require_json(request).err().map(IntoResponse::into_response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site() -> Site {
        Site {
            files: |path| (path == "index.html").then_some(("text/html", "page".into())),
            policy: "default-src 'none'",
            api: Box::new(|request| request.to_uppercase()),
            max_request_bytes: 10,
        }
    }

    /// Starts a server, and returns a function that sends it one request.
    fn client(token: Option<&str>) -> impl Fn(&str, &str, &str) -> crate::metrics::HttpResponse {
        let listener = crate::control::bind("0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let hosts = token.is_none().then(|| AllowedHosts::new(["kafka.example:9080".to_owned()]));
        let router = site().router(Access::new(token.map(|token| token.parse().unwrap())));
        let server = SiteServer::start(listener, router, hosts).unwrap();
        move |line, headers, body| {
            let (_server, length) = (&server, body.len());
            let head = format!("{line} HTTP/1.1\r\n{headers}\r\nContent-Length: {length}");
            crate::metrics::http(&address, &format!("{head}\r\n\r\n{body}")).unwrap()
        }
    }

    const JSON: &str = "Host: localhost:1\r\nContent-Type: application/json";

    #[test]
    fn serves_files_and_the_api_within_limits() {
        let send = client(None);
        let page = send("GET /", "Host: localhost", "");
        assert_eq!((page.status, page.body.as_str()), (200, "page"));
        assert_eq!(page.headers["content-security-policy"], "default-src 'none'");
        assert_eq!(send("POST /api", JSON, "abc").body, "ABC");
        for (line, headers, body, status) in [
            ("GET /src/missing.js", JSON, "", 404),
            ("GET /api", JSON, "", 405),
            ("POST /", JSON, "", 405),
            ("POST /api", "Host: localhost\r\nContent-Type: text/plain", "abc", 415),
            ("POST /api", JSON, "eleven bytes", 413),
        ] {
            assert_eq!(send(line, headers, body).status, status, "{line} {headers}");
        }
    }

    #[test]
    fn rejects_other_origins_and_public_host_names() {
        let send = client(None);
        for (origin, status) in
            [("http://localhost:1", 200), ("http://localhost:2", 403), ("null", 403)]
        {
            let headers = format!("{JSON}\r\nOrigin: {origin}");
            assert_eq!(send("POST /api", &headers, "a").status, status, "{origin}");
        }
        let status = |host: &str| send("GET /", &format!("Host: {host}"), "").status;
        for host in ["192.0.2.7:80", "[::1]:80", "lab:9080", "a.localhost", "KAFKA.example:1"] {
            assert_eq!(status(host), 200, "{host}");
        }
        for host in ["other.example", "localhost.example:80", "127.0.0.1.example", ""] {
            assert_eq!(status(host), 403, "{host}");
        }
    }

    #[test]
    fn a_token_is_accepted_as_a_password_at_any_host_name() {
        let send = client(Some("s3cret"));
        assert_eq!(send("GET /", "Host: other.example", "").body, "page");
        let challenge = send("POST /api", "Host: other.example", "a");
        assert_eq!(challenge.status, 401);
        assert!(challenge.headers["www-authenticate"].starts_with("Basic"));
        // The passwords are "s3cret" and "s3cre".
        for (credentials, status) in
            [("Basic dTpzM2NyZXQ=", 200), ("Bearer s3cret", 200), ("Basic dTpzM2NyZQ==", 401)]
        {
            let headers = format!("{JSON}\r\nAuthorization: {credentials}");
            assert_eq!(send("POST /api", &headers, "a").status, status, "{credentials}");
        }
    }
}
