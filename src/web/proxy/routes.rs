//! The routes of the proxy, and their OpenAPI description. A test keeps the two equal.

use super::http::Names;
use super::{consumers, metadata_v2, topics_v3};
use crate::request::Head;
use bytes::Bytes;
use coreline_formats::cold::Gather;
use serde_json::Value;
use std::sync::LazyLock;
use yaml_rust2::{Yaml, YamlLoader};

/// What a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Describe,
    ProduceV2,
    ProduceV3,
    ProduceBatchV3,
    Events,
    Metadata(metadata_v2::Subject),
    Consumer(consumers::Action),
    Topics(topics_v3::Action),
}

/// Each path with its methods. The most frequent requests come first, because the table is searched in order.
const ROUTES: &[(&str, &[(&str, Operation)])] = {
    use Operation::{Consumer, Describe, Events, Metadata, ProduceBatchV3, ProduceV2, ProduceV3, Topics};
    use consumers::Action as C;
    use metadata_v2::Subject as M;
    use topics_v3::Action as T;
    &[
        ("/topics/{topic}", &[("GET", Metadata(M::Topic)), ("POST", ProduceV2)]),
        ("/v3/clusters/{cluster_id}/topics/{topic}/records", &[("POST", ProduceV3)]),
        ("/consumers/{group}/instances/{instance}/records", &[("GET", Consumer(C::Read))]),
        (
            "/consumers/{group}/instances/{instance}/offsets",
            &[("GET", Consumer(C::Committed)), ("POST", Consumer(C::Commit))],
        ),
        ("/topics/{topic}/partitions/{partition}", &[("GET", Metadata(M::Partition)), ("POST", ProduceV2)]),
        ("/v3/clusters/{cluster_id}/topics/{topic}/records:batch", &[("POST", ProduceBatchV3)]),
        ("/topics/{topic}/events", &[("GET", Events)]),
        ("/brokers", &[("GET", Metadata(M::Brokers))]),
        ("/topics", &[("GET", Metadata(M::Topics))]),
        ("/topics/{topic}/partitions", &[("GET", Metadata(M::Partitions))]),
        ("/topics/{topic}/partitions/{partition}/offsets", &[("GET", Metadata(M::Offsets))]),
        ("/consumers/{group}", &[("POST", Consumer(C::Create))]),
        ("/consumers/{group}/instances/{instance}", &[("DELETE", Consumer(C::Delete))]),
        (
            "/consumers/{group}/instances/{instance}/subscription",
            &[
                ("GET", Consumer(C::Subscription)),
                ("POST", Consumer(C::Subscribe)),
                ("DELETE", Consumer(C::Unsubscribe)),
            ],
        ),
        (
            "/consumers/{group}/instances/{instance}/assignments",
            &[("GET", Consumer(C::Assignment)), ("POST", Consumer(C::Assign))],
        ),
        ("/consumers/{group}/instances/{instance}/positions", &[("POST", Consumer(C::Seek))]),
        ("/consumers/{group}/instances/{instance}/positions/beginning", &[("POST", Consumer(C::SeekToBeginning))]),
        ("/consumers/{group}/instances/{instance}/positions/end", &[("POST", Consumer(C::SeekToEnd))]),
        ("/v3/clusters", &[("GET", Topics(T::ListClusters))]),
        ("/v3/clusters/{cluster_id}", &[("GET", Topics(T::GetCluster))]),
        ("/v3/clusters/{cluster_id}/topics", &[("GET", Topics(T::List)), ("POST", Topics(T::Create))]),
        (
            "/v3/clusters/{cluster_id}/topics/{topic}",
            &[("GET", Topics(T::Get)), ("PATCH", Topics(T::AddPartitions)), ("DELETE", Topics(T::Delete))],
        ),
        ("/v3/clusters/{cluster_id}/topics/{topic}/partitions", &[("GET", Topics(T::ListPartitions))]),
        ("/v3/clusters/{cluster_id}/topics/{topic}/partitions/{partition}", &[("GET", Topics(T::GetPartition))]),
        ("/v3/clusters/{cluster_id}/topics/{topic}/configs", &[("GET", Topics(T::ListConfigs))]),
        ("/v3/clusters/{cluster_id}/topics/{topic}/configs:alter", &[("POST", Topics(T::AlterConfigs))]),
        (
            "/v3/clusters/{cluster_id}/topics/{topic}/configs/{config}",
            &[("GET", Topics(T::GetConfig)), ("PUT", Topics(T::SetConfig)), ("DELETE", Topics(T::ResetConfig))],
        ),
        ("/openapi.json", &[("GET", Describe)]),
    ]
};

/// Why a request has no route.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unrouted {
    Path,
    /// The path has only these methods.
    Method(String),
}

/// Returns the route of a request.
pub(super) fn find(head: &Head) -> Result<(Operation, Names<'_>), Unrouted> {
    // Confluent Server and Confluent Cloud serve version 3 below /kafka.
    let path = match &head.path[..] {
        [kafka, v3, ..] if kafka == "kafka" && v3 == "v3" => &head.path[1..],
        path => path,
    };
    let found = ROUTES.iter().find_map(|(pattern, methods)| Some((names_in(path, pattern)?, *methods)));
    let (names, methods) = found.ok_or(Unrouted::Path)?;
    match methods.iter().find(|(method, _)| *method == head.method.as_str()) {
        Some((_, operation)) => Ok((*operation, names)),
        None => Err(Unrouted::Method(methods.iter().map(|(method, _)| *method).collect::<Vec<_>>().join(", "))),
    }
}

fn names_in<'a>(path: &'a [String], pattern: &str) -> Option<Names<'a>> {
    let (mut names, mut parts) = (Names::default(), path.iter());
    for expected in pattern[1..].split('/') {
        let part = parts.next()?.as_str();
        match expected {
            "{cluster_id}" => names.cluster = Some(part),
            "{topic}" => names.topic = part,
            "{partition}" => names.partition = Some(part.parse().ok().filter(|partition| *partition >= 0)?),
            "{group}" => names.group = part,
            "{instance}" => names.instance = part,
            "{config}" => names.config = part,
            _ if expected == part => {}
            _ => return None,
        }
    }
    parts.next().is_none().then_some(names)
}

/// Returns the OpenAPI description in JSON.
pub(super) fn openapi() -> Bytes {
    static DESCRIPTION: LazyLock<Bytes> = LazyLock::new(|| {
        let documents = YamlLoader::load_from_str(include_str!("openapi.yaml")).expect("a test reads the file");
        let mut description = to_json(&documents[0]);
        description["info"]["version"] = env!("CARGO_PKG_VERSION").into();
        description.to_string().into()
    });
    DESCRIPTION.clone()
}

fn to_json(yaml: &Yaml) -> Value {
    match yaml {
        Yaml::String(text) => text.as_str().into(),
        Yaml::Integer(number) => (*number).into(),
        Yaml::Boolean(flag) => (*flag).into(),
        Yaml::Null => Value::Null,
        Yaml::Array(elements) => elements.iter().map(to_json).collect(),
        Yaml::Hash(fields) => {
            let name_of = |name: &Yaml| name.as_str().expect("names are quoted").to_owned();
            Value::Object(fields.iter().map(|(name, value)| (name_of(name), to_json(value))).gather())
        }
        Yaml::Real(_) | Yaml::Alias(_) | Yaml::BadValue => panic!("openapi.yaml has {yaml:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::http::Api;
    use super::*;
    use crate::request::tests::head;
    use hyper::Method;
    use std::collections::BTreeSet;

    #[test]
    fn the_description_has_exactly_the_routes() {
        let description: Value = serde_json::from_slice(&openapi()).expect("JSON");
        let mut described = BTreeSet::new();
        for (path, item) in description["paths"].as_object().expect("paths") {
            let methods = item.as_object().expect("methods").keys().filter(|name| *name != "parameters");
            described.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
        }
        let served = ROUTES.iter().flat_map(|(path, methods)| methods.iter().map(move |(m, _)| format!("{m} {path}")));
        assert_eq!(described, served.collect());
    }

    #[test]
    fn every_route_is_reached() {
        for (pattern, methods) in ROUTES {
            for (method, operation) in *methods {
                let head = head(method.parse().expect("a method"), &pattern.replace("{partition}", "3"), &[]);
                assert_eq!(find(&head).map(|(operation, _)| operation), Ok(*operation), "{method} {pattern}");
                assert!(Api::of_path(&head.path).is_some(), "{pattern}");
            }
        }
    }

    #[test]
    fn names_are_taken_from_the_path() {
        let partition = head(Method::GET, "/kafka/v3/clusters/c/topics/a%2Fb/partitions/3", &[]);
        let names = Names { cluster: Some("c"), topic: "a/b", partition: Some(3), ..Names::default() };
        assert_eq!(find(&partition).map(|(_, names)| names), Ok(names));
        assert_eq!(find(&head(Method::GET, "/topics/t/partitions/-1", &[])), Err(Unrouted::Path));
        assert_eq!(find(&head(Method::PUT, "/topics/t", &[])), Err(Unrouted::Method("GET, POST".to_owned())));
    }
}
