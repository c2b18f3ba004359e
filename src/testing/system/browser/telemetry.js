// Pushes one client metric (KIP-714), which KafkaJS cannot do.
const net = require('node:net')
const { once } = require('node:events')

const [GET_SUBSCRIPTIONS, PUSH] = [71, 72]
const bytes = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)))
// A field of Protocol Buffers, with less than 128 bytes.
const field = (number, ...parts) => bytes([number << 3 | 2, bytes(...parts).length], ...parts)

// `text` becomes the name of the metric and the value of a label.
exports.pushMetrics = async (address, clientId, text) => {
  const [host, port] = address.split(':')
  const socket = net.connect(Number(port), host)
  const ask = async (key, ...body) => {
    const request = bytes([0, key, 0, 0, 0, 0, 0, 1, 0, clientId.length], clientId, [0], ...body, [0])
    socket.write(bytes([0, 0, 0, request.length], request))
    const [response] = await once(socket, 'data')
    // The size, the header and the throttle time come before the error.
    if (response.readInt16BE(13)) throw new Error(`request ${key} failed with error ${response.readInt16BE(13)}`)
    return response.subarray(15)
  }
  const instanceAndSubscription = (await ask(GET_SUBSCRIPTIONS, Buffer.alloc(16))).subarray(0, 20)
  const point = field(1, [6 << 3 | 1, 42, 0, 0, 0, 0, 0, 0, 0], field(7, field(1, 'topic'), field(2, field(1, text))))
  const metrics = field(1, field(2, field(2, field(1, text), field(5, point))))
  await ask(PUSH, instanceAndSubscription, [0, 0, metrics.length + 1], metrics)
  socket.end()
}
