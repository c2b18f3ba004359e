//! Responses for clients that fail on fields that they do not know, as Confluent's Java client did before April 2021.

use crate::request::Head;
use coreline_registry::SchemaType;
use coreline_registry::rest::RestAnswer;
use hyper::Method;
use serde_json::Value;

/// The header by which current clients state that they ignore unknown fields.
const ACCEPTS_UNKNOWN_FIELDS: &str = "confluent-accept-unknown-properties";

/// Removes the fields that the sender of a request may not know.
pub(super) fn adapt(head: &Head, mut answer: RestAnswer) -> RestAnswer {
    if answer.status != 200
        || head.header(ACCEPTS_UNKNOWN_FIELDS).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return answer;
    }
    let is_registration = head.method == Method::POST
        && matches!(head.parts()[..], ["subjects", _, "versions"] | ["contexts", _, "subjects", _, "versions"]);
    // The default of `HttpURLConnection`, which those clients use.
    let is_java = head.header("user-agent").is_some_and(|agent| agent.starts_with("Java/"));
    match &mut answer.body {
        Value::Object(fields) if is_registration => {
            // Clients that know metadata and rules need them, and not all of those send the header.
            let has_contract = ["metadata", "ruleSet"].into_iter().any(|name| fields.contains_key(name));
            fields.retain(|name, _| has_contract || name == "id");
        }
        Value::Array(schemas) if is_java => schemas.iter_mut().for_each(remove_newer_fields),
        schema if is_java => remove_newer_fields(schema),
        _ => {}
    }
    answer
}

/// Removes the GUID and the timestamp from the description of a schema, and the fields that have their default value.
fn remove_newer_fields(schema: &mut Value) {
    let Value::Object(fields) = schema else { return };
    fields.retain(|name, value| match name.as_str() {
        "guid" | "ts" => false,
        "deleted" => *value == true,
        "schemaType" => *value != SchemaType::Avro.name(),
        _ => true,
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::head;
    use serde_json::json;

    const ACCEPTS: (&str, &str) = (ACCEPTS_UNKNOWN_FIELDS, "true");
    const JAVA: (&str, &str) = ("user-agent", "Java/1.8.0_292");

    fn adapted(method: Method, path: &str, headers: &[(&'static str, &str)], body: &Value) -> Value {
        adapt(&head(method, path, headers), RestAnswer::ok(body.clone())).body
    }

    #[test]
    fn old_clients_get_only_the_id_of_a_new_schema() {
        let (all, path) = (json!({ "id": 1, "version": 2 }), "/subjects/a/versions");
        assert_eq!(adapted(Method::POST, path, &[], &all), json!({ "id": 1 }));
        assert_eq!(adapted(Method::POST, path, &[ACCEPTS], &all), all);
        assert_eq!(adapted(Method::POST, "/subjects/a", &[], &all), all, "they know the fields of a whole schema");
        let with_rules = json!({ "id": 1, "version": 2, "ruleSet": {} });
        assert_eq!(adapted(Method::POST, path, &[JAVA], &with_rules), with_rules);
    }

    #[test]
    fn old_java_clients_get_a_schema_without_newer_fields() {
        let all = json!({ "schema": "s", "schemaType": "AVRO", "guid": "g", "ts": 1, "deleted": false });
        let get = |headers: &[(&'static str, &str)], body: &Value| adapted(Method::GET, "/schemas", headers, body);
        assert_eq!(get(&[JAVA], &all), json!({ "schema": "s" }));
        assert_eq!(get(&[JAVA], &json!([all, "name"])), json!([{ "schema": "s" }, "name"]));
        let needed = json!({ "schema": "s", "schemaType": "JSON", "deleted": true });
        assert_eq!(get(&[JAVA], &needed), needed);
        for headers in [&[JAVA, ACCEPTS][..], &[("user-agent", "curl/8.5.0")], &[]] {
            assert_eq!(get(headers, &all), all, "{headers:?}");
        }
    }
}
