// Starts an image with Testcontainers for Node, prints its address, and removes it at the end of the input.
//   node testcontainers.js IMAGE [KEY_STORE]
const { readFileSync } = require('node:fs')
const { createInterface } = require('node:readline')
const { text } = require('node:stream/consumers')
const { KafkaContainer } = require('@testcontainers/kafka')

async function main (image, keyStore) {
  // Reading keeps the process alive, which the stream of the logs does not.
  const input = text(process.stdin)
  const container = new KafkaContainer(image)
  const port = keyStore ? 9096 : 9093
  if (keyStore) {
    container.withSaslSslListener({
      port,
      sasl: { mechanism: 'SCRAM-SHA-512', user: { name: 'app', password: 'secret' } },
      keystore: { content: readFileSync(keyStore), passphrase: 'secret' }
    })
  }
  const kafka = await container.start()
  // The module returns before the broker of any image has started, whatever the wait strategy.
  const logs = await kafka.logs()
  for await (const line of createInterface({ input: logs })) {
    if (line.includes('Kafka Server started')) break
  }
  logs.destroy()
  console.log(`${kafka.getHost()}:${kafka.getMappedPort(port)}`)
  await input
  await kafka.stop()
}

main(...process.argv.slice(2))
