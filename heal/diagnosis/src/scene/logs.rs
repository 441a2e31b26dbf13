//! Finds the errors of operating systems, runtimes and common drivers in logs.

use super::{PodExt, Run, Scene, Workload, pod};
use crate::parse::has_word;
use crate::{Evidence, Log, ObjectRef, Source};
use aho_corasick::{AhoCorasick, MatchKind};
use jiff::{SignedDuration, Timestamp};
use std::sync::LazyLock;

/// An older line of a container that works says nothing about the present.
const FRESH: SignedDuration = SignedDuration::from_mins(10);
/// Of each sign, only the last lines of a log are kept.
const KEPT: usize = 8;
/// A program says why it ends within this many lines.
const LAST_WORDS: usize = 10;

/// The first sign of a line in this order counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sign {
    Credentials,
    UnknownDatabase,
    TooManyConnections,
    ReadOnlyDatabase,
    Forbidden,
    Certificate,
    PortInUse,
    DiskFull,
    ReadOnlyFiles,
    Permission,
    Heap,
    Platform,
    Lookup,
    /// A proxy or a client's load balancer has nothing to send a request to.
    NoBackend,
    Refused,
    Timeout,
    /// A driver cannot connect, and does not say why.
    NoDatabase,
    /// Earlier failures to connect are over.
    Connected,
}

const PHRASES: [(Sign, &[&str]); 18] = [
    (
        Sign::Credentials,
        &[
            "access denied for user",
            "password authentication failed",
            "no pg_hba.conf entry",
            "wrongpass invalid",
            "noauth authentication required",
            "login failed for user",
            "ora-01017",
            "mongoservererror: authentication failed",
            "(authenticationfailed)",
            "access_refused - login",
        ],
    ),
    (
        Sign::UnknownDatabase,
        &[
            "unknown database '",
            "fatal: database \"",
            "fatal:  database \"",
            "pq: database \"",
            "sqlstate 3d000",
        ],
    ),
    (
        Sign::TooManyConnections,
        &[
            "too many connections",
            "too many clients already",
            "remaining connection slots are reserved",
            "max number of clients reached",
            "max_user_connections",
            "no more connections allowed",
        ],
    ),
    (
        Sign::ReadOnlyDatabase,
        &[
            "read-only option so it cannot execute",
            "in a read-only transaction",
            "against a read only replica",
            "against a read only slave",
            "notwritableprimary",
        ],
    ),
    (
        Sign::Forbidden,
        &["forbidden: user \"system:serviceaccount:", "forbidden: user \\\"system:serviceaccount:"],
    ),
    (
        Sign::Certificate,
        &[
            "x509: certificate",
            "certificate_verify_failed",
            "pkix path",
            "certificate has expired",
            "unable to verify the first certificate",
        ],
    ),
    (
        Sign::PortInUse,
        &[
            "address already in use",
            "address in use",
            "eaddrinuse",
            "was already in use",
            "port is already in use",
        ],
    ),
    (Sign::DiskFull, &["no space left on device", "disk quota exceeded"]),
    (Sign::ReadOnlyFiles, &["read-only file system"]),
    (
        Sign::Permission,
        &[
            "permission denied",
            "nio.file.accessdeniedexception",
            "operation not permitted",
            "unauthorizedaccessexception",
        ],
    ),
    (
        Sign::Heap,
        &["java.lang.outofmemoryerror", "javascript heap out of memory", "system.outofmemoryexception"],
    ),
    (Sign::Platform, &["exec format error"]),
    (
        Sign::Lookup,
        &[
            "no such host",
            "unknownhostexception",
            "name or service not known",
            "temporary failure in name resolution",
            "enotfound",
            "eai_again",
            "could not resolve host",
            "could not translate host name",
            "bad address '",
            "host not found in upstream",
            "dns resolution failed",
            "name resolver error",
            "name does not resolve",
            "failed to lookup address",
            "server misbehaving",
            ":53: i/o timeout",
            "nxdomain",
        ],
    ),
    (
        Sign::NoBackend,
        &[
            "no healthy upstream",
            "no live upstreams",
            "no servers available for service",
            "no instances available for",
        ],
    ),
    (
        Sign::Refused,
        &[
            "connection refused",
            "econnrefused",
            "no route to host",
            "ehostunreach",
            "could not connect to server",
            "couldn't connect to server",
        ],
    ),
    (
        Sign::Timeout,
        &[
            "i/o timeout",
            "connection timed out",
            "connect timed out",
            "connecttimeout",
            "etimedout",
            "connect timeout",
            "connection timeout",
            "download timed out",
            "timeout while connecting",
        ],
    ),
    (
        Sign::NoDatabase,
        &[
            "communications link failure",
            "can't connect to mysql server",
            "the connection attempt failed",
            "unable to open jdbc connection",
            "unable to acquire jdbc connection",
            "dialectresolutioninfo cannot be null",
            "unable to determine dialect without jdbc metadata",
            "redisconnectionexception",
            "serverselectionerror",
            "serverselectiontimeouterror",
        ],
    ),
    (
        Sign::Connected,
        &[
            " connected to ",
            "successfully connected",
            "connection established",
            "reconnected",
            "- start completed",
        ],
    ),
];

/// Databases, and the words by which their images and their drivers' errors are known.
const ENGINES: [&[&str]; 4] = [
    &["mysql", "mariadb", "percona", "communications link failure", "access denied for user"],
    &["postgres", "psql", "psycopg", "pq: ", "pg_hba", "too many clients already", "read-only transaction"],
    &["redis", "valkey", "read only replica"],
    &["mongo"],
];

static SEARCH: LazyLock<(AhoCorasick, Vec<Sign>)> = LazyLock::new(|| {
    let phrases =
        || PHRASES.iter().flat_map(|(sign, phrases)| phrases.iter().map(move |phrase| (*sign, *phrase)));
    let mut builder = AhoCorasick::builder();
    builder.ascii_case_insensitive(true).match_kind(MatchKind::LeftmostLongest);
    let search = builder.build(phrases().map(|(_, phrase)| phrase)).expect("the phrases are few and short");
    (search, phrases().map(|(sign, _)| sign).collect())
});

/// A line with a known error.
pub(crate) struct Complaint<'a> {
    pub sign: Sign,
    pub run: Run<'a>,
    pub line: &'a str,
    pub at: Option<Timestamp>,
    /// The container fails, or does not get ready.
    pub is_fatal: bool,
    /// It is no mere warning and few lines follow, so it is probably why the container has ended.
    pub is_last_word: bool,
    /// Another error follows, which can be its consequence or the true cause.
    pub is_overtaken: bool,
    /// The Service that a failed connection names.
    pub service: Option<&'a ObjectRef>,
    /// The position of the database server that it is about.
    pub database: Option<usize>,
}

impl Sign {
    pub fn is_connection(self) -> bool {
        (Sign::Lookup..=Sign::NoDatabase).contains(&self)
    }
}

impl Complaint<'_> {
    pub fn quote(&self) -> Evidence {
        Evidence::quote(Source::Log, self.run.pod.id(), self.line)
    }
}

impl<'a> Workload<'a> {
    /// Returns the logs of its pods, each with its container.
    pub fn logs(&self) -> impl Iterator<Item = (Run<'a>, &'a Log)> + use<'a, '_> {
        let logs = self.snapshot.logs.iter().filter(|log| log.source.namespace == self.id.namespace);
        logs.filter_map(|log| {
            let pod =
                self.pods.iter().copied().find(|pod| pod.metadata.name.as_ref() == Some(&log.source.pod))?;
            Some((pod.runs().find(|run| run.name() == log.source.container)?, log))
        })
    }

    /// Returns the last line of a failing container that is more than a frame of a stack trace.
    pub fn last_words(&self, of: Run<'_>) -> Option<Evidence> {
        let logs = self.logs().filter(|(run, _)| run.name() == of.name() && self.is_troubled(run.pod));
        let (run, log) =
            logs.max_by_key(|(run, log)| log.source.previous == run.running_since().is_some())?;
        let lines = || {
            log.text
                .lines()
                .rev()
                .map(|line| split_time(line).1)
                .filter(|line| line.starts_with(|c: char| !c.is_whitespace()))
        };
        let line = lines().take(20).find(|line| is_error(line)).or(lines().next())?;
        Some(Evidence::quote(Source::Log, run.pod.id(), line))
    }

    /// Whether a line of its logs says that it listens on this port.
    pub fn logs_listening_on(&self, port: i32) -> bool {
        let port = port.to_string();
        let says_so = |line: &str| {
            ["listen", "serving", "started", "running on"]
                .iter()
                .any(|word| line.to_ascii_lowercase().contains(word))
        };
        self.logs().flat_map(|(_, log)| log.text.lines()).any(|line| has_word(line, &port) && says_so(line))
    }

    /// Returns the index of the database that it runs.
    pub fn engine(&self) -> Option<usize> {
        let images = self.spec.containers.iter().filter_map(|one| one.image.as_deref()?.rsplit('/').next());
        let is_tool = |image: &str| {
            ["exporter", "proxy", "admin", "express", "operator", "commander"]
                .iter()
                .any(|word| image.contains(word))
        };
        images
            .filter(|image| !is_tool(image) && !self.is_batch() && !self.services.is_empty())
            .find_map(engine)
    }
}

fn engine(text: &str) -> Option<usize> {
    let text = text.to_ascii_lowercase();
    ENGINES.iter().position(|words| words.iter().any(|word| text.contains(word)))
}

pub(super) fn complaints<'a>(workload: &Workload<'a>, scene: &Scene<'a>) -> Vec<Complaint<'a>> {
    let mut all = Vec::new();
    for (run, log) in workload.logs() {
        let is_failing = run.is_failing(workload.now());
        if run.has_completed() || log.source.previous && !is_failing {
            continue;
        }
        let is_fatal = is_failing || !run.status.ready;
        let is_young = run.running_since().is_some_and(|at| workload.now().duration_since(at) < FRESH);
        let lines = Vec::from_iter(log.text.lines());
        let mut found: Vec<Complaint<'a>> = Vec::new();
        let mut is_connected = false;
        // Frames of stack traces are indented, and do not count as lines that follow.
        let mut following = 0;
        let mut later_errors = 0;
        for raw in lines.into_iter().rev() {
            let (at, line) = split_time(raw);
            let is_own_line = line.starts_with(|c: char| !c.is_whitespace());
            following += usize::from(is_own_line);
            let is_overtaken = later_errors > 0;
            later_errors += usize::from(is_own_line && following <= LAST_WORDS && is_error(line));
            let Some(sign) = SEARCH.0.find_iter(line).map(|hit| SEARCH.1[hit.pattern()]).min() else {
                continue;
            };
            is_connected |= sign == Sign::Connected;
            let at = at.or_else(|| time_within(line));
            let is_fresh =
                at.map_or(is_young || following <= 3, |at| workload.now().duration_since(at) < FRESH);
            let is_over = sign == Sign::Connected || is_connected && sign.is_connection();
            if (is_fatal || is_fresh)
                && !is_over
                && found.iter().filter(|one| one.sign == sign).count() < KEPT
            {
                let service = sign.is_connection().then(|| named_service(workload, line)).flatten();
                let is_last_word = following <= LAST_WORDS && !is_warning(line);
                found.push(Complaint {
                    sign,
                    run,
                    line,
                    at,
                    is_fatal,
                    is_last_word,
                    is_overtaken,
                    service,
                    database: None,
                });
            }
        }
        // A driver's name and its error can be on different lines.
        let engine = found.iter().find_map(|one| engine(one.line));
        for one in &mut found {
            let is_drivers = one.sign <= Sign::ReadOnlyDatabase || one.sign == Sign::NoDatabase;
            if is_drivers || one.sign.is_connection() && self::engine(one.line).is_some() {
                one.database = database(workload, scene, self::engine(one.line).or(engine), one.service);
            }
        }
        all.extend(found.into_iter().rev());
    }
    all
}

fn is_error(line: &str) -> bool {
    crate::parse::has_any(&line.to_ascii_lowercase(), &["error", "exception", "fatal", "panic"])
}

/// Whether the first level that a line names is below that of an error.
fn is_warning(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    let mut words = line.split([' ', '\t', '[', ']', '"', '=', ':', ',']);
    let is_mild = words.find_map(|word| match word {
        "debug" | "info" | "notice" | "warn" | "warning" => Some(true),
        "error" | "fatal" | "panic" | "critical" | "emerg" => Some(false),
        _ => None,
    });
    is_mild == Some(true)
}

/// Splits off the timestamp of `kubectl logs --timestamps`.
fn split_time(line: &str) -> (Option<Timestamp>, &str) {
    let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
    let at = (first.len() >= 20 && first.as_bytes()[10] == b'T').then(|| first.parse().ok()).flatten();
    (at, if at.is_some() { rest } else { line })
}

/// Finds a time with a zone, as structured logs have it.
fn time_within(line: &str) -> Option<Timestamp> {
    line.split(['"', ' ', '=', '[', ']']).find_map(|word| split_time(word).0)
}

/// A short name such as `api` can be any word, so it counts only if the configuration has it, or before a port.
fn named_service<'a>(workload: &Workload<'a>, line: &str) -> Option<&'a ObjectRef> {
    let is_named = |(id, service): &(&ObjectRef, &k8s_openapi::api::core::v1::Service)| {
        let address = service
            .spec
            .as_ref()
            .and_then(|spec| spec.cluster_ip.as_deref())
            .filter(|ip| ip.contains(['.', ':']));
        let is_likely = || {
            let is_distinct = id.name.contains('-') || line.contains(&format!("{}:", id.name));
            id.namespace == workload.id.namespace && is_distinct
                || workload.addresses.iter().any(|one| one.service == **id)
        };
        let is_other = !workload.services.contains(id) && !super::address::is_telemetry(&id.name);
        is_other && (address.is_some_and(|ip| has_word(line, ip)) || has_host(line, id) && is_likely())
    };
    let named = workload.snapshot.objects.services.iter().filter(is_named);
    // Errors end with their cause.
    named.max_by_key(|(id, _)| line.rfind(&id.name).unwrap_or(line.len())).map(|(id, _)| id)
}

/// Paths and packages in stack traces have such names too: `/src/orders/main.go`, `orders.Client`.
fn has_host(line: &str, service: &ObjectRef) -> bool {
    line.match_indices(&service.name).any(|(at, name)| {
        let (before, after) = (&line[..at], &line[at + name.len()..]);
        let is_in_name = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let is_path = before.ends_with('/') && !before.ends_with("//");
        let is_package = after
            .strip_prefix('.')
            .is_some_and(|rest| rest.starts_with(is_in_name) && !rest.starts_with(&service.namespace));
        !before.ends_with(is_in_name) && !after.starts_with(is_in_name) && !is_path && !is_package
    })
}

/// Returns the only server that a client can mean. Its address is often in a Secret, which is not read.
fn database(
    client: &Workload<'_>,
    scene: &Scene<'_>,
    engine: Option<usize>,
    service: Option<&ObjectRef>,
) -> Option<usize> {
    let fits = |one: &&Workload<'_>| {
        one.position != client.position
            && one.engine().is_some_and(|own| engine.is_none_or(|engine| engine == own))
    };
    let only = |servers: Vec<&Workload<'_>>| {
        servers
            .first()
            .filter(|first| servers.iter().all(|one| one.position == first.position))
            .map(|one| one.position)
    };
    let services = service
        .map_or_else(|| Vec::from_iter(client.addresses.iter().map(|one| &one.service)), |one| vec![one]);
    let named = Vec::from_iter(services.into_iter().flat_map(|service| scene.behind(service)).filter(fits));
    let has_secret = pod::references(client.spec).iter().any(|one| one.kind == "Secret");
    if !named.is_empty() || service.is_some() || !has_secret {
        return only(named);
    }
    // `orders-db` belongs to `orders`.
    let neighbours = || scene.workloads.iter().filter(|one| one.id.namespace == client.id.namespace);
    let belongs_to = |server: &Workload<'_>, user: &Workload<'_>| {
        user.engine().is_none() && server.id.name.starts_with(&user.id.name)
    };
    let (own, others): (Vec<_>, Vec<_>) =
        neighbours().filter(fits).partition(|server| belongs_to(server, client));
    only(own).or_else(|| {
        only(others.into_iter().filter(|server| !neighbours().any(|user| belongs_to(server, user))).collect())
    })
}
