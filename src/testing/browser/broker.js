// A broker for one run, on free ports of this machine. Its directory is removed at the end.
const { spawn } = require('node:child_process')
const { mkdirSync, mkdtempSync, openSync, rmSync } = require('node:fs')
const { join } = require('node:path')
const { createInterface } = require('node:readline')

// Returns the addresses for clients and for browsers (`site`), and `stop`.
exports.start = async (binary, directory) => {
  mkdirSync(directory, { recursive: true })
  const own = mkdtempSync(join(directory, 'browser-'))
  const settings = {
    listeners: 'PLAINTEXT://127.0.0.1:0',
    'coreline.http.listener': '127.0.0.1:0',
    'log.dirs': join(own, 'data'),
    'coreline.cores': 2,
    'coreline.journal.bytes': 256 << 20,
    'group.initial.rebalance.delay.ms': 0,
    'coreline.latency.objective.ms': 60_000,
  }
  const overrides = Object.entries(settings).flatMap(([name, value]) => ['--override', `${name}=${value}`])
  const log = join(directory, 'browser.log')
  const broker = spawn(binary, ['start', ...overrides], { stdio: ['ignore', 'pipe', openSync(log, 'w')] })
  const ended = new Promise((resolve) => { broker.on('exit', resolve).on('error', resolve) })
  const line = await Promise.race([
    new Promise((resolve) => { createInterface({ input: broker.stdout }).once('line', resolve) }),
    ended.then((why) => { throw new Error(`the broker has ended (${why}): see ${log}`) }),
  ])
  const [, clients, http] = / ready on (\S+) .* http=(\S+)$/.exec(line) ?? []
  const stop = async () => {
    broker.kill('SIGTERM')
    const code = await ended
    rmSync(own, { recursive: true })
    if (code !== 0) throw new Error(`the broker has ended with ${code}: see ${log}`)
  }
  if (!http) {
    await stop()
    throw new Error(`no ready line with the address of the console: ${line}`)
  }
  return { clients, site: `http://${http}`, stop }
}
