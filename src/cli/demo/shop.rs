//! What happens in the shop: customers order and pay, one service keeps up with that and another one does not, a queue of
//! workers books the payments, and parcels are sent in transactions, of which one never ends.

use super::Event;
use super::transaction::Transaction;
use crate::schema::Registry;
use crate::topic;
use bytes::Bytes;
use coreline_client::group_member::{GroupMember, RESPONSE_TIMEOUT};
use coreline_client::group_reader::{GroupOptions, GroupReader, SESSION_TIMEOUT_MS};
use coreline_client::groups::Groups;
use coreline_client::groups::share_reader::ShareReader;
use coreline_client::leaders::{Leaders, Topics};
use coreline_client::record_reader::{IsolationLevel, PARTITION_BYTES, ReadOptions, Reader};
use coreline_client::settings::Kind;
use coreline_client::topic_changes::Mode;
use coreline_client::{Admin, now_ms, refused_with_reason};
use coreline_connection::{
    Client, Compression, ConnectOptions, NewRecord, OffsetSpec, ProduceOptions, partition_of_key,
};
use coreline_formats::ids::mix;
use coreline_formats::protocol::share::AcknowledgeType;
use coreline_formats::{Error, failure};
use coreline_registry::SchemaType;
use coreline_registry::formats::Parsed;
use serde_json::{Value, json};
use std::sync::mpsc::Sender;
use std::thread::sleep;
use std::time::Duration;

const ORDERS: &str = "orders";
const PAYMENTS: &str = "payments";
const PARCELS: &str = "parcels";
const REFUNDS: &str = "refunds";
const PARTITIONS: usize = 3;
/// The share group that books payments, its dead-letter topic, and the number of its workers: more than partitions.
const BOOKKEEPING: &str = "bookkeeping";
const UNBOOKED: &str = "dlq.payments";
const BOOKKEEPERS: usize = 4;

const ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "number", "type": "long"},
    {"name": "customer", "type": "string"},
    {"name": "product", "type": "string"},
    {"name": "pieces", "type": "int"},
    {"name": "cents", "type": "long", "doc": "what all pieces cost"}
]}"#;
const PAYMENT: &str = r#"{
    "$schema": "http://json-schema.org/draft-07/schema#", "title": "Payment", "type": "object",
    "properties": {"order": {"type": "integer"}, "cents": {"type": "integer"}, "by": {"enum": ["card", "transfer"]}},
    "required": ["order", "cents"]
}"#;

/// The products with their prices.
const PRODUCTS: [(&str, u32); 6] =
    [("teapot", 2900), ("lamp", 4500), ("blanket", 3900), ("umbrella", 1900), ("notebook", 450), ("candle", 700)];
const CUSTOMERS: u64 = 200;
/// The orders of the time before the demo.
const FIRST_ORDERS: u64 = 300;
const ORDER_EVERY: Duration = Duration::from_millis(200);
const PARCEL_EVERY: Duration = Duration::from_secs(4);
/// The longest time that the broker leaves a transaction open.
const TRANSACTION_MAX: Duration = Duration::from_secs(900);
/// One in this many parcels has a refund, which never ends.
const REFUND_EVERY: u64 = 200;
/// The pause of the service that does not keep up, after each batch.
const SLOW: Duration = Duration::from_secs(2);

fn options(client_id: &str) -> ConnectOptions {
    ConnectOptions { client_id: client_id.to_owned(), ..RESPONSE_TIMEOUT.into() }
}

/// Opens the shop at a broker that nobody else uses. `events` gets what goes wrong later.
pub(super) fn open(address: &str, events: &Sender<Event>) -> Result<(), Error> {
    let mut client = Client::connect(address, options("shop"))?;
    let shape = (PARTITIONS as i32, -1);
    // Orders stay on the disk for seconds only, so the group that falls behind reads them from the object store.
    let of_orders = [
        "coreline.value.schema.validation=true",
        "remote.storage.enable=true",
        "segment.ms=5000",
        "local.retention.ms=1000",
    ];
    topic::create(&mut client, &[ORDERS.to_owned()], shape, &of_orders.map(str::to_owned), false, Mode::Apply)?;
    topic::create(&mut client, &[PAYMENTS, PARCELS, REFUNDS].map(str::to_owned), shape, &[], false, Mode::Apply)?;
    topic::create(
        &mut client,
        &[UNBOOKED.to_owned()],
        (1, -1),
        &["errors.deadletterqueue.group.enable=true".to_owned()],
        false,
        Mode::Apply,
    )?;
    let queue = [
        ("share.auto.offset.reset", Some("earliest")),
        ("errors.deadletterqueue.topic.name", Some(UNBOOKED)),
        ("errors.deadletterqueue.copy.record.enable", Some("true")),
    ];
    if let Some(refusal) =
        Admin::new(&mut client).change_settings(Kind::Group, BOOKKEEPING, queue.into_iter(), Mode::Apply)?
    {
        return Err(refused_with_reason(refusal.error_code, refusal.error_message.as_deref()).about(BOOKKEEPING));
    }
    let registry = Registry::open(address, options("shop"))?;
    let register = |topic: &str, kind: &str, text: &str| {
        let found = registry.register(&format!("{topic}-value"), &json!({ "schemaType": kind, "schema": text }))?;
        let id = found["id"].as_i64().and_then(|id| i32::try_from(id).ok());
        id.ok_or_else(|| failure!("the schema registry returned no id for the schema of {topic}"))
    };
    let ids = (register(ORDERS, "AVRO", ORDER)?, register(PAYMENTS, "JSON", PAYMENT)?);
    let spawn = |work: fn(&str, (i32, i32)) -> Result<(), Error>| {
        let (address, events) = (address.to_owned(), events.clone());
        std::thread::spawn(move || {
            if let Err(why) = work(&address, ids) {
                // Nobody listens any more once the demo ends.
                let _ = events.send(Event::Trouble(why));
            }
        });
    };
    spawn(sell);
    spawn(|address, _| follow(address, "billing", Duration::ZERO));
    spawn(|address, _| follow(address, "reports", SLOW));
    (0..BOOKKEEPERS).for_each(|_| spawn(|address, _| book_payments(address)));
    spawn(|address, _| send_parcels(address));
    Ok(())
}

/// An order, which follows from its number.
struct Order {
    number: u64,
    customer: String,
    product: &'static str,
    pieces: i32,
    cents: i64,
}

impl Order {
    fn new(number: u64) -> Self {
        let random = mix(number);
        let (product, price) = PRODUCTS[(random % PRODUCTS.len() as u64) as usize];
        let pieces = 1 + ((random >> 8) % 3) as i32;
        let customer = format!("customer-{}", 1000 + (random >> 16) % CUSTOMERS);
        Self { number, customer, product, pieces, cents: i64::from(price) * i64::from(pieces) }
    }

    fn to_json(&self) -> Value {
        let Self { number, customer, product, pieces, cents } = self;
        json!({ "number": number, "customer": customer, "product": product, "pieces": pieces, "cents": cents })
    }

    fn payment(&self) -> String {
        let by = if self.number.is_multiple_of(4) { "transfer" } else { "card" };
        json!({ "order": self.number, "cents": self.cents, "by": by }).to_string()
    }
}

/// Returns a value as serializers write it: a zero, the id of the schema, and the data.
fn with_schema(id: i32, data: &[u8]) -> Bytes {
    [&[0][..], &id.to_be_bytes(), data].concat().into()
}

fn send(
    client: &mut Client,
    topic: &str,
    key: &str,
    value: Bytes,
    headers: Vec<(String, Option<Bytes>)>,
) -> Result<(), Error> {
    let partition = partition_of_key(key.as_bytes(), PARTITIONS);
    let key = Some(Bytes::copy_from_slice(key.as_bytes()));
    let record = NewRecord { key, value: Some(value), headers, timestamp_ms: now_ms() };
    let options = ProduceOptions { compression: Compression::None, acks: -1, sequence: None };
    let sent = client.produce(topic, partition, &[record], options)?;
    sent.map(drop).map_err(|refusal| refused_with_reason(refusal.code, Some(&refusal.message)).about(topic))
}

/// Customers order, and most of them pay.
fn sell(address: &str, (order_schema, payment_schema): (i32, i32)) -> Result<(), Error> {
    let mut client = Client::connect(address, options("checkout"))?;
    let schema = Parsed::parse(SchemaType::Avro, ORDER, &[]).map_err(|error| error.to_string())?;
    for number in 1_u64.. {
        let order = Order::new(number);
        let data = schema.encode(&order.to_json())?;
        send(&mut client, ORDERS, &order.customer, with_schema(order_schema, &data), Vec::new())?;
        let text = |text: &'static str| Some(Bytes::from_static(text.as_bytes()));
        match number % 25 {
            0 => {}
            // A scanned cheque, for example.
            7 => {
                let headers = vec![("type".to_owned(), text("image/png")), ("pages".to_owned(), None)];
                let image = Bytes::from_static(b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\xff\xfe\0");
                send(&mut client, PAYMENTS, &order.customer, image, headers)?;
            }
            _ => {
                let value = with_schema(payment_schema, order.payment().as_bytes());
                send(&mut client, PAYMENTS, &order.customer, value, vec![("from".to_owned(), text("checkout"))])?;
            }
        }
        if number > FIRST_ORDERS {
            sleep(ORDER_EVERY);
        }
    }
    Ok(())
}

/// Reads orders as a member of a group, with a pause after each portion.
fn follow(address: &str, group: &str, pause: Duration) -> Result<(), Error> {
    let member = GroupMember::new(Groups::connect(address, options(group))?, group, SESSION_TIMEOUT_MS);
    let read = ReadOptions {
        isolation_level: IsolationLevel::ReadCommitted,
        reset: Some(OffsetSpec::Earliest),
        // The smallest limit leaves one batch.
        partition_bytes: if pause.is_zero() { PARTITION_BYTES } else { 1 },
    };
    let reader = Reader::new(Leaders::connect(address, options(group))?, read);
    let commits = GroupOptions { otherwise: OffsetSpec::Earliest, commit_interval: Some(Duration::from_secs(1)) };
    let mut reader = GroupReader::new(member, reader, Topics::Named(vec![ORDERS.to_owned()]), commits);
    loop {
        for part in reader.poll(Duration::from_secs(1))? {
            reader.processed(&part, part.records.len());
        }
        sleep(pause);
    }
}

/// Books payments as a worker of a share group. It cannot read scanned cheques, and rejects them.
fn book_payments(address: &str) -> Result<(), Error> {
    let (groups, leaders) =
        (Groups::connect(address, options(BOOKKEEPING))?, Leaders::connect(address, options(BOOKKEEPING))?);
    let mut reader = ShareReader::new(groups, leaders, (BOOKKEEPING, PAYMENTS), OffsetSpec::Earliest)?;
    loop {
        for part in reader.poll(Duration::from_secs(1), 5)? {
            for record in &part.records {
                let is_image = record.headers.iter().any(|(name, _)| name == "type");
                reader.acknowledge(
                    part.partition,
                    record.offset,
                    if is_image { AcknowledgeType::Reject } else { AcknowledgeType::Accept },
                );
                sleep(ORDER_EVERY);
            }
        }
    }
}

/// Sends parcels in transactions, and begins refunds that nobody ends.
fn send_parcels(address: &str) -> Result<(), Error> {
    for number in 1_u64.. {
        let (parcel, options) = (format!("parcel-{number}"), options("warehouse"));
        if number % REFUND_EVERY == 1 {
            let mut refund = Transaction::begin(address, &options, "refunds", TRANSACTION_MAX)?;
            refund.send(REFUNDS, &parcel, "waits for the bank")?;
        }
        let mut transaction = Transaction::begin(address, &options, "warehouse", TRANSACTION_MAX)?;
        transaction.send(PARCELS, &parcel, "sent")?;
        // Some come back.
        transaction.end(!number.is_multiple_of(7))?;
        sleep(PARCEL_EVERY);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use apache_avro::Schema;
    use apache_avro::types::Value as AvroValue;
    use apache_avro::writer::datum::GenericDatumWriter;

    #[test]
    fn orders_have_their_schema() {
        let schema = Schema::parse_str(ORDER).expect("a valid schema");
        let writer = GenericDatumWriter::builder(&schema).build().expect("a writer");
        let ours = Parsed::parse(SchemaType::Avro, ORDER, &[]).expect("a valid schema");
        let field = |name: &str, value: AvroValue| (name.to_owned(), value);
        for number in 0..1000 {
            let order = Order::new(number);
            assert!((1..=3).contains(&order.pieces) && order.cents >= 450, "{number}");
            let record = AvroValue::Record(vec![
                field("number", AvroValue::Long(order.number as i64)),
                field("customer", AvroValue::String(order.customer.clone())),
                field("product", AvroValue::String(order.product.to_owned())),
                field("pieces", AvroValue::Int(order.pieces)),
                field("cents", AvroValue::Long(order.cents)),
            ]);
            let expected = writer.write_value_to_vec(record).expect("it fits the schema");
            assert_eq!(ours.encode(&order.to_json()), Ok(expected), "{number}");
        }
        assert_eq!(*with_schema(258, b"x"), [0, 0, 0, 1, 2, b'x']);
    }

    #[test]
    fn payments_have_their_schema() {
        let schema = serde_json::from_str(PAYMENT).expect("JSON");
        let validator = jsonschema::validator_for(&schema).expect("a valid schema");
        for number in 0..100 {
            let payment = serde_json::from_str(&Order::new(number).payment()).expect("JSON");
            assert!(validator.is_valid(&payment), "{payment}");
        }
    }
}
