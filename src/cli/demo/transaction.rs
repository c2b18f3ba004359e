//! A transaction of the shop.

use bytes::Bytes;
use coreline_client::transactions::Transactions;
use coreline_client::{check_with_reason, now_ms};
use coreline_connection::{Client, Compression, ConnectOptions, NewRecord, ProduceOptions, ProducerSequence};
use coreline_formats::Error;
use std::time::Duration;

/// An open transaction. Dropping it leaves it open.
pub(super) struct Transaction {
    client: Client,
    id: String,
    producer: (i64, i16),
}

impl Transaction {
    /// Begins a transaction, which the broker aborts if it takes longer than `longest`. An open one of the same id is
    /// aborted.
    pub(super) fn begin(address: &str, options: &ConnectOptions, id: &str, longest: Duration) -> Result<Self, Error> {
        let producer = Transactions::connect(address, options)?.init_producer(id, longest)?;
        let mut client = Client::connect(address, options)?;
        client.join_transaction(id);
        Ok(Self { client, id: id.to_owned(), producer })
    }

    /// Sends a record to the first partition of a topic: one for each topic.
    pub(super) fn send(&mut self, topic: &str, key: &str, value: &str) -> Result<(), Error> {
        let bytes = |text: &str| Some(Bytes::copy_from_slice(text.as_bytes()));
        let record = NewRecord { key: bytes(key), value: bytes(value), headers: Vec::new(), timestamp_ms: now_ms() };
        let sequence = Some(ProducerSequence::start(self.producer));
        let options = ProduceOptions { compression: Compression::None, acks: -1, sequence };
        let sent = self.client.produce(topic, 0, &[record], options)?;
        check_with_reason(sent.map_or_else(|refusal| refusal.code, |_| 0), None).map_err(|why| why.about(topic))
    }

    /// Commits or aborts the transaction.
    pub(super) fn end(mut self, commits: bool) -> Result<(), Error> {
        let (producer_id, producer_epoch) = self.producer;
        let code = self.client.end_transaction(producer_id, producer_epoch, commits)?;
        check_with_reason(code, None).map_err(|why| why.about(&self.id))
    }
}
