// What the pages have to show: topics, groups, an open transaction, schemas of all types, and records that do not belong on any page.
const { Kafka, logLevel } = require('kafkajs')
const { pushMetrics } = require('./telemetry')

const SCRIPT = '<script>alert("a record")</script>'
const ODD = [
  { value: SCRIPT },
  { key: `</td>${SCRIPT}`, value: '"><img src=x onerror=alert(1)>' },
  { key: '\'"&<>', value: '</pre><svg onload=alert(1)>' },
  { value: 'two lines\r\n\r\nevent: content\r\ndata: "<b>"\r\n\r\n' },
  { key: Buffer.from([0, 1, 2]), value: Buffer.from('null\0bytes\0') },
  { value: Buffer.from([0xff, 0xfe, 0xc3, 0x28, 0x80]) },
  { value: '\u202e\u200fשלום \u202d<b>' },
  { value: '{"order":{"lines":[{"item":"</script>","count":12345678901234567890}],"note":null}}' },
  { key: 'a tombstone', value: null },
  { key: '', value: '' },
  { value: 'with headers', headers: { '<i>name</i>': SCRIPT, empty: '', bytes: Buffer.from([0, 255]) } },
  // The last one, so that main.js finds it.
  { value: Buffer.alloc(5 << 20, 'very long ') },
]

const zigzag = (number) => {
  const bytes = []
  let rest = number * 2
  while (rest >= 0x80) {
    bytes.push((rest & 0x7f) | 0x80)
    rest = Math.floor(rest / 128)
  }
  return Buffer.from([...bytes, rest])
}
const text = (length, value) => Buffer.concat([length(Buffer.byteLength(value)), Buffer.from(value)])

// A schema of each type, and what a serializer makes of an order by it.
const SCHEMAS = [
  {
    topic: 'orders',
    schema: JSON.stringify({
      type: 'record', name: 'Order', fields: [{ name: 'item', type: 'string' }, { name: 'count', type: 'int' }],
    }),
    encode: (item, count) => Buffer.concat([text(zigzag, item), zigzag(count)]),
  },
  {
    topic: 'payments',
    schemaType: 'JSON',
    schema: JSON.stringify({ type: 'object', properties: { item: { type: 'string' }, count: { type: 'integer' } } }),
    encode: (item, count) => Buffer.from(JSON.stringify({ item, count })),
  },
  {
    topic: 'parcels',
    schemaType: 'PROTOBUF',
    schema: 'syntax = "proto3"; message Parcel { string item = 1; int32 count = 2; }',
    // The first message of the schema, then its fields with their numbers.
    encode: (item, count) => Buffer.concat([Buffer.from([0, 0x0a]), text((length) => Buffer.from([length]), item), Buffer.from([0x10, count])]),
  },
]

const register = async (site, { topic, schema, schemaType }) => {
  const body = JSON.stringify({ schema, schemaType })
  const headers = { 'content-type': 'application/vnd.schemaregistry.v1+json' }
  const answer = await fetch(`${site}/subjects/${topic}-value/versions`, { method: 'POST', headers, body })
  if (!answer.ok) throw new Error(`the schema of ${topic} is refused: ${await answer.text()}`)
  const prefix = Buffer.alloc(5)
  prefix.writeInt32BE((await answer.json()).id, 1)
  return prefix
}

// Fills a broker. Returns `send`, which adds a record, and `end`, which lets go of everything that is still open.
exports.fill = async (broker) => {
  const kafka = new Kafka({ clientId: '<b>browser</b>', brokers: [broker.clients], logLevel: logLevel.ERROR })
  const [admin, producer] = [kafka.admin(), kafka.producer({ allowAutoTopicCreation: false })]
  await Promise.all([admin.connect(), producer.connect()])
  const many = Array.from({ length: 120 }, (_, n) => ({ topic: `store-${String(n).padStart(3, '0')}`, numPartitions: 1 }))
  const large = [{ name: 'max.message.bytes', value: String(8 << 20) }]
  await admin.createTopics({
    waitForLeaders: true,
    topics: [...SCHEMAS.map(({ topic }) => ({ topic, numPartitions: 3 })), { topic: 'odd', numPartitions: 1, configEntries: large }, ...many],
  })
  for (const each of SCHEMAS) {
    const prefix = await register(broker.site, each)
    const messages = Array.from({ length: 130 }, (_, n) => {
      return { key: `order-${n % 40}`, value: Buffer.concat([prefix, each.encode(n % 7 ? 'tea' : '<b>cups</b>', n % 100)]) }
    })
    await producer.send({ topic: each.topic, messages })
  }
  await producer.send({ topic: 'odd', messages: ODD })

  const reader = kafka.consumer({ groupId: 'keeps-up' })
  await reader.connect()
  await reader.subscribe({ topics: ['orders'], fromBeginning: true })
  let read = 0
  await new Promise((resolve, reject) => {
    reader.run({ eachMessage: async () => { if ((read += 1) === 130) resolve() } }).catch(reject)
  })
  await admin.setOffsets({ groupId: `falls behind ${SCRIPT}`, topic: 'payments', partitions: [{ partition: 0, offset: '1' }] })

  const hanging = kafka.producer({ transactionalId: `open ${SCRIPT}`, idempotent: true, maxInFlightRequests: 1, transactionTimeout: 900_000 })
  await hanging.connect()
  const transaction = await hanging.transaction()
  await transaction.send({ topic: 'parcels', messages: [{ value: 'not committed' }] })
  await pushMetrics(broker.clients, '<b>browser</b>', SCRIPT)

  return {
    odd: ODD.length,
    send: (topic, value) => producer.send({ topic, messages: [{ value }] }),
    end: async () => {
      await transaction.abort()
      await Promise.all([admin, producer, reader, hanging].map((client) => client.disconnect()))
    },
  }
}
