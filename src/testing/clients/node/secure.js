// Gives programs of kafkajs the settings with which they reach a secure broker: node --require secure.js PROGRAM.
// Environment: as for system/conformance/secure/sitecustomize.py.
const fs = require('fs')
const kafkajs = require('kafkajs')

const { SECURE_USER: username, SECURE_PASSWORD: password, SECURE_CA } = process.env
const settings = { ssl: { ca: [fs.readFileSync(SECURE_CA, 'utf-8')] }, sasl: { mechanism: 'scram-sha-256', username, password } }
const { Kafka } = kafkajs
kafkajs.Kafka = class extends Kafka {
  constructor(options) {
    super({ ...settings, ...options })
  }
}
