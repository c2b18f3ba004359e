//! Refuses requests that the page of another site may have made a browser send: by their origin (cross-site request
//! forgery), and by the host name that they use (DNS rebinding).

use super::answer::Refusal;
use super::request::Head;
use hyper::{Method, StatusCode};
use std::net::IpAddr;

impl Head {
    /// Checks that a request which changes something does not come from the page of somebody else: a browser sends the
    /// user's password with that one, too. Programs send none of these headers.
    ///
    /// # Errors
    /// It does.
    pub(crate) fn check_origin(&self) -> Result<(), Refusal> {
        if [Method::GET, Method::HEAD].contains(&self.method) {
            return Ok(());
        }
        let is_own = match (self.header("sec-fetch-site"), self.header("origin")) {
            (Some(site), _) => ["same-origin", "none"].contains(&site),
            (None, Some(origin)) => {
                let host = origin.split_once("://").map(|(_, host)| host);
                host.is_some() && host == self.header("host")
            }
            (None, None) => true,
        };
        let why = "cross-site request rejected: perform this action from the console itself";
        if is_own { Ok(()) } else { Err(Refusal::new(StatusCode::FORBIDDEN, why)) }
    }

    /// Returns the name by which the client calls this machine; `None` for an address, and for `localhost`.
    fn called_name(&self) -> Option<&str> {
        let host = self.header("host")?;
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let is_address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok();
        (!is_address && !name.eq_ignore_ascii_case("localhost")).then_some(name)
    }

    pub(super) fn calls_one_of(&self, hosts: &[String]) -> bool {
        self.called_name().is_some_and(|name| hosts.iter().any(|host| host.eq_ignore_ascii_case(name)))
    }

    /// Checks that the client calls this machine by an address, or `localhost`. A page of somebody else may let its own
    /// name lead here, and would then read everything that needs no login.
    ///
    /// # Errors
    /// It uses another name.
    pub(crate) fn check_local_name(&self) -> Result<(), Refusal> {
        let Some(name) = self.called_name() else { return Ok(()) };
        let why = format!(
            "{name} is not served here: expected localhost, an address of this machine, or a name in \
             coreline.http.allowed.hosts"
        );
        Err(Refusal::new(StatusCode::MISDIRECTED_REQUEST, why))
    }

    /// Does the same for a machine that others reach, too. Browsers may also use its own names, and those without a dot, which
    /// lead to a neighbour. Programs may use any, such as that of a load balancer.
    ///
    /// # Errors
    /// A browser uses another name.
    pub(crate) fn check_own_name(&self, is_own: impl Fn(&str) -> bool) -> Result<(), Refusal> {
        let Some(name) = self.foreign_name(is_own) else { return Ok(()) };
        let why = format!(
            "{name} is not a known host name of this node: use its IP address, or add the name to \
             coreline.http.allowed.hosts. With authentication or HTTPS, any host name is accepted"
        );
        Err(Refusal::new(StatusCode::MISDIRECTED_REQUEST, why))
    }

    /// Returns the name by which a browser calls this machine, if another site may control that name (DNS rebinding).
    pub(super) fn foreign_name(&self, is_own: impl Fn(&str) -> bool) -> Option<&str> {
        self.called_name().filter(|name| name.contains('.') && !is_own(name) && self.may_be_of_foreign_page())
    }

    fn may_be_of_foreign_page(&self) -> bool {
        // Every request by which a page changes something has an origin.
        if self.parts().first() == Some(&"console") || self.header("origin").is_some() {
            return true;
        }
        // A GET to the page's own origin has none. PowerShell also calls itself Mozilla.
        let is_browser = |agent: &str| agent.starts_with("Mozilla/") && !agent.contains("PowerShell");
        let is_of_browser = self.header("referer").is_some() || self.header("user-agent").is_some_and(is_browser);
        // Browsers send this header only with HTTPS, and scripts cannot set it: a proxy has a certificate for the name.
        is_of_browser && self.header("sec-fetch-site").is_none()
    }
}

#[cfg(test)]
mod tests {
    use crate::request::tests::head;
    use hyper::Method;

    #[test]
    fn pages_of_others_change_nothing() {
        let may = |method, headers: &[(&'static str, &str)]| head(method, "/", headers).check_origin().is_ok();
        let (host, foreign) = (("host", "a:1"), ("sec-fetch-site", "cross-site"));
        assert!(may(Method::GET, &[host, foreign]), "it only reads");
        assert!(may(Method::POST, &[host]), "a program");
        assert!(may(Method::POST, &[host, ("sec-fetch-site", "same-origin")]));
        assert!(may(Method::POST, &[host, ("origin", "http://a:1")]));
        for wrong in [foreign, ("sec-fetch-site", "same-site"), ("origin", "http://b:1"), ("origin", "null")] {
            assert!(!may(Method::POST, &[host, wrong]), "{wrong:?}");
        }
        assert!(!may(Method::DELETE, &[("origin", "null")]), "there is no host to compare with");
    }

    #[test]
    fn foreign_names_do_not_lead_to_this_machine() {
        let is_served = |name: &str| head(Method::GET, "/", &[("host", name)]).check_local_name().is_ok();
        for name in ["localhost", "LocalHost:8081", "127.0.0.1:8081", "[::1]:8081", "[::1]", "10.0.0.1"] {
            assert!(is_served(name), "{name}");
        }
        for name in ["example.org", "localhost.example.org:8081", "1.2.3.4.example.org", ""] {
            assert!(!is_served(name), "{name}");
        }
    }

    #[test]
    fn browsers_call_a_node_by_its_own_names() {
        let is_served = |path: &str, headers: &[(&'static str, &str)]| {
            head(Method::GET, path, headers).check_own_name(|name| name == "kafka.example.org").is_ok()
        };
        for name in ["kafka.example.org:8081", "10.0.0.1:8081", "localhost", "kafka-1:8081"] {
            assert!(is_served("/console/topics", &[("host", name)]), "{name}");
        }
        let (foreign, page) = (("host", "example.com:8081"), ("origin", "http://example.com:8081"));
        assert!(!is_served("/console/", &[foreign]) && !is_served("/subjects", &[foreign, page]));
        assert!(is_served("/subjects", &[foreign]), "a program");
        let browser = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0");
        assert!(!is_served("/subjects", &[foreign, browser]), "a GET has no origin");
        assert!(!is_served("/metrics", &[foreign, ("referer", "http://example.com:8081/")]));
        assert!(is_served("/subjects", &[foreign, browser, ("sec-fetch-site", "none")]), "through a proxy with TLS");
        for program in ["Prometheus/2.42.0", "Java/21", "Mozilla/5.0 (Windows NT 10.0) WindowsPowerShell/5.1"] {
            assert!(is_served("/subjects", &[foreign, ("user-agent", program)]), "{program}");
        }
    }
}
