// Starts an image with Testcontainers for Node, prints its address, and removes it at the end of the input.
//   node testcontainers.js IMAGE [KEY_STORE]
const { readFileSync } = require('node:fs')
const { text } = require('node:stream/consumers')
const { KafkaContainer } = require('@testcontainers/kafka')

async function main (image, keyStore) {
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
  console.log(`${kafka.getHost()}:${kafka.getMappedPort(port)}`)
  await text(process.stdin)
  await kafka.stop()
}

main(...process.argv.slice(2))
