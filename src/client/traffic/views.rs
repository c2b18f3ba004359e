//! The tables of the load. The terminal, JSON and the console all show these labels and columns.

use crate::in_words::bytes;
use coreline_formats::cold::{Gather, Order as _};
use coreline_formats::protocol::describe_traffic::{DescribeTrafficResponse as Response, RatesRow};
use coreline_monitoring::traffic::REQUEST_WEIGHT_BYTES;
use std::collections::BTreeMap;
use std::fmt;

/// The label of the traffic of clients and users that the brokers do not list.
const OTHERS: &str = "(others)";

/// What the load is divided by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum View {
    Client,
    User,
    Topic,
    Core,
    Disk,
}

/// What rows are sorted by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Order {
    /// Bytes in both directions, with 1 KiB for each request, record or commit; cores by their utilization.
    #[default]
    Load,
    /// Requests, records or commits.
    Requests,
    /// Bytes received or written.
    In,
    /// Bytes sent or read.
    Out,
}

/// What a number means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Count,
    Bytes,
    /// From 0 to 1.
    Share,
}

impl Unit {
    /// Formats a value for people.
    pub fn format(self, value: Option<f64>) -> String {
        match (self, value) {
            (_, None) => "-".to_owned(),
            (Self::Count, Some(value)) if value < 9.95 && value.fract() != 0.0 => format!("{value:.1}"),
            (Self::Count, Some(value)) => format!("{value:.0}"),
            (Self::Bytes, Some(value)) => bytes(value as u64),
            (Self::Share, Some(value)) => format!("{:.0} %", value * 100.0),
        }
    }
}

/// A column of numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Column {
    /// The name in JSON.
    pub key: &'static str,
    pub heading: &'static str,
    pub unit: Unit,
}

const REQUESTS: Column = Column { key: "requests_per_second", heading: "Requests/s", unit: Unit::Count };
const RECORDS: Column = Column { key: "records_in_per_second", heading: "Records in/s", unit: Unit::Count };
const COMMITS: Column = Column { key: "commits_per_second", heading: "Commits/s", unit: Unit::Count };
const IN: Column = Column { key: "bytes_in_per_second", heading: "In/s", unit: Unit::Bytes };
const OUT: Column = Column { key: "bytes_out_per_second", heading: "Out/s", unit: Unit::Bytes };
const WRITTEN: Column = Column { key: "written_bytes_per_second", heading: "Written/s", unit: Unit::Bytes };
const READ: Column = Column { key: "read_bytes_per_second", heading: "Read/s", unit: Unit::Bytes };
const BUSY: Column = Column { key: "busy", heading: "Busy", unit: Unit::Share };
const CONNECTIONS: Column = Column { key: "connections", heading: "Connections", unit: Unit::Count };
const PARTITIONS: Column = Column { key: "partitions", heading: "Partitions", unit: Unit::Count };

/// A part of the name of a row. Clients choose some of the texts, so they may contain any character.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Label {
    Text(String),
    Number(i32),
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Number(number) => number.fmt(f),
        }
    }
}

/// One client, user, topic, core or disk.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// One for each of [`View::labels`].
    pub labels: Vec<Label>,
    /// One for each of [`View::columns`]; `None` if it is not known.
    pub values: Vec<Option<f64>>,
}

impl View {
    pub const ALL: [Self; 5] = [Self::Client, Self::User, Self::Topic, Self::Core, Self::Disk];

    /// Returns the name in JSON, and the heading.
    pub const fn name(self) -> (&'static str, &'static str) {
        match self {
            Self::Client => ("clients", "Clients"),
            Self::User => ("users", "Users"),
            Self::Topic => ("topics", "Topics"),
            Self::Core => ("cores", "Cores"),
            Self::Disk => ("disks", "Disks"),
        }
    }

    /// Returns the name in JSON and the heading of each label.
    pub const fn labels(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Client => &[("client_id", "Client"), ("principal", "User"), ("host", "Host")],
            Self::User => &[("principal", "User")],
            Self::Topic => &[("topic", "Topic")],
            Self::Core => &[("broker", "Broker"), ("core", "Core")],
            Self::Disk => &[("broker", "Broker"), ("directory", "Directory")],
        }
    }

    /// Returns the columns. The first three are always operations, bytes in and bytes out.
    pub const fn columns(self) -> &'static [Column] {
        match self {
            Self::Client | Self::User => &[REQUESTS, IN, OUT],
            Self::Topic => &[RECORDS, IN, OUT],
            Self::Core => &[REQUESTS, IN, OUT, BUSY, CONNECTIONS, PARTITIONS],
            Self::Disk => &[COMMITS, WRITTEN, READ],
        }
    }

    /// Makes the rows from the id, the earlier response and the later response of each broker.
    pub(super) fn rows<'a>(
        self,
        brokers: impl Iterator<Item = (i32, Option<&'a Response>, &'a Response)>,
        order: Order,
    ) -> Vec<Row> {
        let mut sums = BTreeMap::<Vec<Label>, Vec<Option<f64>>>::new();
        for Row { labels, values } in brokers.flat_map(|(id, before, after)| self.rows_of_broker(id, before, after)) {
            let add = |sum: &mut Vec<Option<f64>>| {
                sum.iter_mut().zip(&values).for_each(|(sum, more)| *sum = sum.zip(*more).map(|(a, b)| a + b));
            };
            sums.entry(labels).and_modify(add).or_insert_with(|| values.clone());
        }
        let mut rows: Vec<Row> = sums.into_iter().map(|(labels, values)| Row { labels, values }).collect();
        rows.order_by(|a, b| self.weight(b, order).total_cmp(&self.weight(a, order)));
        rows
    }

    fn weight(self, row: &Row, order: Order) -> f64 {
        let value = |column: usize| row.values[column].unwrap_or(0.0);
        match order {
            Order::Load if self == Self::Core => value(3),
            Order::Load => value(0) * REQUEST_WEIGHT_BYTES as f64 + value(1) + value(2),
            Order::Requests => value(0),
            Order::In => value(1),
            Order::Out => value(2),
        }
    }

    fn rows_of_broker(self, broker: i32, before: Option<&Response>, after: &Response) -> Vec<Row> {
        let text = |text: &String| Label::Text(text.clone());
        // Totals begin again when a broker restarts.
        let period = before.filter(|before| before.nanos < after.nanos).map(|before| Period { before, after });
        match self {
            Self::Client => {
                let clients =
                    after.clients.iter().map(|c| ([&c.client_id, &c.principal, &c.host].map(text).into(), c.rates));
                self.with_others(clients, after.total)
            }
            Self::User => {
                self.with_others(after.users.iter().map(|(user, rates)| (vec![text(user)], *rates)), after.total)
            }
            Self::Topic => period.map(Period::topics).unwrap_or_default(),
            Self::Core => period.map(|period| period.cores(broker)).unwrap_or_default(),
            Self::Disk => period.map(|period| period.disks(broker)).unwrap_or_default(),
        }
    }

    /// Returns a row for each listed client or user, and one for the rest of `total`.
    fn with_others(self, listed: impl Iterator<Item = (Vec<Label>, RatesRow)>, total: RatesRow) -> Vec<Row> {
        let values = |rates: RatesRow| [rates.requests, rates.received_bytes, rates.sent_bytes];
        let (mut rest, mut rows) = (values(total), Vec::new());
        for (labels, rates) in listed {
            rest.iter_mut().zip(values(rates)).for_each(|(rest, listed)| *rest -= listed);
            rows.push(Row { labels, values: values(rates).map(Some).into() });
        }
        // Less than one request in 10 seconds is a rounding error.
        if rest[0] > 0.05 {
            let labels = vec![Label::Text(OTHERS.to_owned()); self.labels().len()];
            rows.push(Row { labels, values: rest.map(|rest| Some(rest.max(0.0))).into() });
        }
        rows
    }
}

/// Two responses of one broker.
#[derive(Clone, Copy)]
struct Period<'a> {
    before: &'a Response,
    after: &'a Response,
}

impl Period<'_> {
    fn rate(self, before: i64, after: i64) -> Option<f64> {
        Some((after as f64 - before as f64).max(0.0) * 1e9 / (self.after.nanos as f64 - self.before.nanos as f64))
    }

    /// Idle topics are left out: there may be thousands.
    fn topics(self) -> Vec<Row> {
        let earlier: BTreeMap<&String, _> = self.before.topics.iter().map(|topic| (&topic.name, topic)).gather();
        let rows = self.after.topics.iter().map(|new| {
            let old = earlier.get(&new.name).map_or([0; 3], |old| [old.records_in, old.bytes_in, old.bytes_out]);
            let pairs = old.into_iter().zip([new.records_in, new.bytes_in, new.bytes_out]);
            Row {
                labels: vec![Label::Text(new.name.clone())],
                values: pairs.map(|(old, new)| self.rate(old, new)).collect(),
            }
        });
        rows.filter(|row| row.values.iter().any(|value| *value > Some(0.0))).collect()
    }

    fn cores(self, broker: i32) -> Vec<Row> {
        let rows = self.after.cores.iter().filter_map(|new| {
            let old = self.before.cores.iter().find(|old| old.core == new.core)?;
            let busy = self.rate(old.busy_nanos, new.busy_nanos).filter(|_| new.busy_nanos >= 0);
            let values = vec![
                self.rate(old.requests, new.requests),
                self.rate(old.received_bytes, new.received_bytes),
                self.rate(old.sent_bytes, new.sent_bytes),
                busy.map(|nanos| (nanos / 1e9).min(1.0)),
                Some(new.connections as f64),
                Some(new.partitions as f64),
            ];
            Some(Row { labels: vec![Label::Number(broker), Label::Number(new.core)], values })
        });
        rows.collect()
    }

    fn disks(self, broker: i32) -> Vec<Row> {
        let rows = self.after.disks.iter().filter_map(|new| {
            let old = self.before.disks.iter().find(|old| old.directory == new.directory)?;
            let values = vec![
                self.rate(old.commits, new.commits),
                self.rate(old.written_bytes, new.written_bytes),
                self.rate(old.read_bytes, new.read_bytes),
            ];
            Some(Row { labels: vec![Label::Number(broker), Label::Text(new.directory.clone())], values })
        });
        rows.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::describe_load::CoreRow;
    use coreline_formats::protocol::describe_traffic::{DiskTotals, TopicTotals};

    /// Returns the response of a broker that has run for some seconds at constant rates.
    fn after(seconds: i64) -> Response {
        let topic =
            |name: &str, records_in, bytes_out| TopicTotals { name: name.into(), records_in, bytes_in: 0, bytes_out };
        let rates = |requests| RatesRow { requests, received_bytes: 10.0 * requests, sent_bytes: 0.0 };
        let core = |core, busy_nanos| CoreRow { core, busy_nanos, requests: 7 * seconds, ..CoreRow::default() };
        Response {
            nanos: seconds * 1_000_000_000,
            total: rates(5.0),
            users: vec![("User:a".into(), rates(4.0))],
            topics: vec![topic("written", 30 * seconds, 0), topic("read", 0, 900 * seconds), topic("idle", 5, 5)],
            cores: vec![core(0, -1), core(1, 250_000_000 * seconds)],
            disks: vec![DiskTotals {
                directory: "/d".into(),
                commits: seconds,
                written_bytes: 4096 * seconds,
                read_bytes: 3,
            }],
            ..Response::default()
        }
    }

    #[test]
    fn brokers_are_added_up_and_one_that_restarted_has_no_rates_yet() {
        let (earlier, later, restarted) = (after(10), after(12), after(1));
        let shown = |view: View, order| -> Vec<String> {
            let brokers = [(1, Some(&earlier), &later), (2, Some(&earlier), &later), (3, Some(&earlier), &restarted)];
            let line = |row: Row| {
                let values = row.values.iter().zip(view.columns()).map(|(value, column)| column.unit.format(*value));
                row.labels.iter().map(Label::to_string).chain(values).collect::<Vec<_>>().join(", ")
            };
            view.rows(brokers.into_iter(), order).into_iter().map(line).collect()
        };
        assert_eq!(shown(View::User, Order::Load), ["User:a, 12, 120 B, 0 B", "(others), 3, 30 B, 0 B"]);
        assert_eq!(shown(View::Topic, Order::Load), ["written, 60, 0 B, 0 B", "read, 0, 0 B, 1.76 KiB"]);
        assert_eq!(shown(View::Topic, Order::Out)[0], "read, 0, 0 B, 1.76 KiB");
        assert_eq!(
            shown(View::Core, Order::Load)[1..3],
            ["2, 1, 7, 0 B, 0 B, 25 %, 0, 0", "1, 0, 7, 0 B, 0 B, -, 0, 0"]
        );
        assert_eq!(shown(View::Disk, Order::Load), ["1, /d, 1, 4.00 KiB, 0 B", "2, /d, 1, 4.00 KiB, 0 B"]);
    }
}
