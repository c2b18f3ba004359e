//! The target and the seeds for the schema registry. Each line of an input is a record of the topic `_schemas`, `KEY|VALUE`, or a
//! request, `METHOD PATH?QUERY|BODY`. All of it is also read as the headers of a record.

use bytes::Bytes;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch::Record;
use coreline_formats::log::schema_ids::SchemaIds;
use coreline_registry::rest::{RestMethod, RestRequest};
use coreline_registry::{Decision, Registry, wire};

/// Applies records and requests.
///
/// # Panics
/// If the registry cannot read what it has written, or its incremental ids differ from those of its state.
pub(crate) fn registry(data: &[u8]) {
    let (mut registry, mut ids) = (Registry::default(), SchemaIds::default());
    for line in String::from_utf8_lossy(data).lines() {
        let (head, body) = line.split_once('|').unwrap_or((line, ""));
        match request(head, body).map(|request| registry.decide(&request)) {
            Some(Decision::Answer(_)) => {}
            Some(Decision::Write { records, .. }) => {
                for record in records {
                    assert_eq!(registry.apply(Some(&record.key), record.value.as_deref()), Ok(()), "{line}");
                }
            }
            None => drop(registry.apply(Some(head.as_bytes()), Some(body.as_bytes()))),
        }
        registry.update_ids(&mut ids);
    }
    assert_eq!(ids, registry.ids());
    let record = Record { offset: Offset(0), timestamp: 0, key: None, value: None, headers: data };
    for (schema, _) in wire::id_headers(&record, false).filter_map(wire::identify) {
        let _ = registry.identified(schema, Some("t"));
    }
}

pub(crate) fn request(head: &str, body: &str) -> Option<RestRequest> {
    let (method, address) = head.split_once(" /")?;
    let method = match method {
        "GET" => RestMethod::Get,
        "POST" => RestMethod::Post,
        "PUT" => RestMethod::Put,
        "DELETE" => RestMethod::Delete,
        _ => return None,
    };
    let (path, query) = address.split_once('?').unwrap_or((address, ""));
    let path = path.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect();
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let query = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Some(RestRequest { method, path, query, body: Bytes::copy_from_slice(body.as_bytes()) })
}

pub(crate) fn registry_seeds() -> Vec<Vec<u8>> {
    let moved_in = r#"{"keytype":"SCHEMA","subject":":.eu:t-value","version":1,"magic":1}|{"id":1,"schema":"\"int\"","md5":"AAAAAAAAAAAAAAAAAAAAAA=="}
{"keytype":"CONFIG","subject":"u-value","magic":0}|{"alias":":.eu:t-value"}
{"keytype":"CONTEXT","tenant":"default","context":".eu","magic":0}|{}
GET /schemas/ids/1?subject=u-value
POST /subjects/u-value/versions|{"schema":"\"long\""}
{"keytype":"DELETE_SUBJECT","subject":":.eu:t-value","magic":0}|{"subject":"t-value","version":1}
{"keytype":"CLEAR_SUBJECT","subject":":.eu:","magic":0}|{}"#;
    let requests = r#"PUT /config|{"overrideRuleSet":{"domainRules":[{"name":"a","tags":["T"]}]},"defaultMetadata":{"properties":{"k":"v"}}}
POST /contexts/.eu/subjects/t-key/versions|{"schema":"\"int\"","version":-1}
POST /subjects/t-value/versions|{"schema":"\"int\"","references":[{"name":"A","subject":":.eu:t-key","version":1}]}
GET /schemas?subjectPrefix=:*:t&aliases=true&ruleType=CEL
PUT /mode/:.us:|{"mode":"IMPORT"}
POST /subjects/:.us:t-value/versions|{"schema":"\"int\"","id":7,"version":3}
DELETE /subjects/t-value
DELETE /subjects/t-value?permanent=true"#;
    let headers = [&b"\x02\x22__value_schema_id\x22\x01"[..], &[0; 16]].concat();
    vec![moved_in.into(), requests.into(), headers]
}
