// Writes console.png next to this file: the overview page of `coreline demo`. It takes 3 minutes, so that the charts have points.
//   scripts/test browser    # installs Chromium and its driver
//   NODE_PATH=target/tools/node/node_modules node src/docs/figures/console.js "$(command -v chromium)" target/release/coreline
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { join } = require('node:path')
const { createInterface } = require('node:readline')
const { setTimeout: sleep } = require('node:timers/promises')
const { chromium } = require('playwright-core')

const [browserPath, binary] = process.argv.slice(2)
const WARM_UP_MS = 180_000

const consoleAddress = async (demo) => {
  for await (const line of createInterface({ input: demo.stdout })) {
    const [address] = /http:\/\/\S+/.exec(line) ?? []
    if (address) return address
  }
  throw new Error('the demo exited without printing the address of its console')
}

const main = async () => {
  const demo = spawn(binary, ['demo'], { stdio: ['ignore', 'pipe', 'inherit'] })
  const exited = once(demo, 'exit')
  let browser
  try {
    const address = await consoleAddress(demo)
    await sleep(WARM_UP_MS)
    browser = await chromium.launch({ executablePath: browserPath })
    const page = await browser.newPage({ viewport: { width: 1320, height: 600 }, colorScheme: 'light' })
    const response = await page.goto(`${address}/console/`)
    if (!response.ok()) throw new Error(`expected the overview page, received status ${response.status()}`)
    await page.screenshot({ path: join(__dirname, 'console.png'), fullPage: true })
  } finally {
    await browser?.close()
    demo.kill('SIGTERM')
    await exited
  }
}

main().catch((error) => { console.error(error); process.exit(1) })
