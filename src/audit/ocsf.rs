//! Events as JSON, in version 1.3.0 of the Open Cybersecurity Schema Framework (<https://schema.ocsf.io/1.3.0>).

use crate::event::{Event, Kind, Source, Status};
use crate::queue::{Gap, Times};
use serde_json::{Value, json};

const VERSION: &str = "1.3.0";

/// The numbers of the classes. The first digit is that of the category.
const BASE_EVENT: u32 = 0;
const AUTHENTICATION: u32 = 3002;
const APPLICATION_LIFECYCLE: u32 = 6002;
const API_ACTIVITY: u32 = 6003;

/// Activities, and the value of any enumeration that has none that fits.
const LOGON: u32 = 1;
const START: u32 = 3;
const STOP: u32 = 4;
const OTHER: u32 = 99;

/// Severities.
const INFORMATIONAL: u8 = 1;
const LOW: u8 = 2;
const HIGH: u8 = 4;

/// Formats and numbers the events of one process.
#[derive(Debug)]
pub(crate) struct Formatter {
    pub(crate) cluster_id: String,
    pub(crate) node_id: i32,
    /// Random: it tells the processes of a node apart.
    pub(crate) process: u64,
    pub(crate) sequence: u64,
}

fn product() -> Value {
    json!({ "name": "Coreline", "vendor_name": "Coreline", "version": env!("CARGO_PKG_VERSION") })
}

fn user(Source { user_type, user, .. }: &Source) -> Value {
    if user_type.is_empty() {
        json!({ "name": user })
    } else {
        json!({ "name": user, "uid": format!("{user_type}:{user}") })
    }
}

impl Formatter {
    fn begin(&mut self, (class, activity): (u32, u32), code: &str, time_ms: i64, message: &str) -> Value {
        self.sequence += 1;
        let uid = format!("{}-{:016x}-{}", self.node_id, self.process, self.sequence);
        json!({
            "time": time_ms,
            "message": message,
            "category_uid": class / 1000,
            "class_uid": class,
            "activity_id": activity,
            "type_uid": class * 100 + activity,
            "severity_id": INFORMATIONAL,
            "metadata": { "version": VERSION, "product": product(), "event_code": code, "uid": uid },
            "unmapped": { "cluster_id": self.cluster_id, "node_id": self.node_id },
        })
    }

    pub(crate) fn event(&mut self, event: &Event, times: Times) -> String {
        let Event { kind, source, operation, action, name, details, status } = event;
        let api = (API_ACTIVITY, action.verb as u32);
        let (class, code) = match kind {
            Kind::Change => (api, "change"),
            Kind::Denial => (api, "denial"),
            Kind::Access => (api, "access"),
            Kind::Login => ((AUTHENTICATION, LOGON), "login"),
        };
        let mut json = self.begin(class, code, times.first_ms, action.title);
        let (status_id, word) = match status {
            Status::Done => (1, "Success"),
            Status::Failed(_) => (2, "Failure"),
            Status::Unknown => (0, "Unknown"),
        };
        json["status_id"] = json!(status_id);
        json["status"] = json!(word);
        if let Status::Failed(code) = status {
            json["status_code"] = json!(code);
            json["severity_id"] = json!(LOW);
        }
        if times.count > 1 {
            set_span(&mut json, times.count, times.first_ms, times.last_ms);
        }
        if !details.is_empty() {
            json["unmapped"]["details"] = json!(details);
        }
        json["dst_endpoint"] = json!({ "uid": self.node_id.to_string() });
        if let Some(source) = source {
            json["src_endpoint"] = json!({ "ip": source.ip.to_string(), "port": times.port });
            json["dst_endpoint"]["svc_name"] = json!(if source.is_http { "http" } else { "kafka" });
        } else {
            json["src_endpoint"] = json["dst_endpoint"].clone();
        }
        if *kind == Kind::Login {
            json["user"] = source.as_ref().map(user).unwrap_or_default();
            json["auth_protocol_id"] = json!(OTHER);
            json["auth_protocol"] = json!(operation);
        } else {
            json["api"] = json!({ "operation": operation });
            json["resources"] = json!([{ "type": action.resource, "name": name }]);
            json["actor"] = match source {
                Some(source) => json!({ "user": user(source), "app_name": source.client_id }),
                None => json!({ "app_name": "Coreline" }),
            };
        }
        json.to_string()
    }

    pub(crate) fn gap(&mut self, Gap { counts, first_ms }: Gap, now_ms: i64) -> String {
        let mut json = self.begin((BASE_EVENT, OTHER), "gap", first_ms, "events lost");
        let [changes, used, failures] = counts;
        set_span(&mut json, changes + used + failures, first_ms, now_ms);
        json["activity_name"] = json!("Gap");
        json["severity_id"] = json!(HIGH);
        json["unmapped"]["details"] =
            json!(format!("{changes} changes, {used} logins and accesses, {failures} failures"));
        json.to_string()
    }

    /// Returns the event for the startup or the shutdown of the process.
    pub(crate) fn lifecycle(&mut self, is_start: bool, now_ms: i64) -> String {
        let (activity, message) = if is_start { (START, "auditing started") } else { (STOP, "shutdown began") };
        let mut json = self.begin((APPLICATION_LIFECYCLE, activity), "node", now_ms, message);
        json["app"] = product();
        json.to_string()
    }
}

fn set_span(json: &mut Value, count: u64, first_ms: i64, last_ms: i64) {
    json["count"] = json!(count);
    json["start_time"] = json!(first_ms);
    json["end_time"] = json!(last_ms);
}
