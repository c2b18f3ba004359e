// Creates topics for the programs that are compared with Kafka.
const { Kafka, logLevel } = require('kafkajs')

// A new client first asks the broker that it was given, and fails if that one does not know the topics.
const awaitKnown = async ({ host, port }, topics) => {
  for (const end = Date.now() + 60000; ; ) {
    const admin = new Kafka({ brokers: [`${host}:${port}`], logLevel: logLevel.NOTHING, retry: { retries: 0 } }).admin()
    try {
      await admin.connect()
      return await admin.fetchTopicMetadata({ topics })
    } catch (error) {
      if (Date.now() > end) throw error
    } finally {
      await admin.disconnect()
    }
    await new Promise((done) => setTimeout(done, 50))
  }
}

// kafkajs asks for the leaders at once, and fails if the broker does not know the topics yet. A broker of Kafka may learn of
// them a little later. Coreline must know them at once.
exports.createTopics = async (admin, against, topics) => {
  if (against !== 'kafka') return admin.createTopics({ topics })
  const isCreated = await admin.createTopics({ topics, waitForLeaders: false })
  const names = topics.map(({ topic }) => topic)
  for (const broker of (await admin.describeCluster()).brokers) await awaitKnown(broker, names)
  return isCreated
}
