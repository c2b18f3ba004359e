// Walks through the console with a real browser, and performs its actions:
//   node main.js CHROMIUM CORELINE DATA_DIRECTORY SCREENSHOTS PART. test_browser.py describes the parts.
const { execFile } = require('node:child_process')
const { resolve } = require('node:path')
const { pathToFileURL } = require('node:url')
const { promisify } = require('node:util')
const { chromium } = require('playwright-core')
const actions = require('./actions')
const broker = require('./broker')
const data = require('./data')
const manual = require('./manual')
const sso = require('./sso')
const walk = require('./walk')

const [browserPath, binary, directory, screenshots, mode] = process.argv.slice(2)
const isLong = mode === 'all-looks'
// Each width and each colour once, because every page takes a moment in each of them.
const LOOKS = [{ width: 1280, colorScheme: 'light' }, { width: 390, colorScheme: 'dark' }]
if (isLong) LOOKS.push({ width: 1280, colorScheme: 'dark' }, { width: 390, colorScheme: 'light' })

// The pages that links must lead to, with `*` for names of topics and for numbers: nobody would look at a page without a link.
const PAGES = [
  '', 'nodes', 'nodes/*', 'topics', 'topics/*', 'topics/*/groups', 'topics/*/records', 'topics/*/records/*/*', 'groups', 'groups/one',
  'groups/reset', 'transactions', 'transactions/one', 'transactions/end', 'transactions/hanging', 'latency', 'schemas', 'schemas/subject',
  'load', 'nodes/*/settings', 'clients', 'balancing', 'security', 'security/acls', 'security/quotas', 'security/check',
  'client-metrics', 'client-metrics/one', 'backups', 'production', 'trash',
]

// Finds a minute with requests in the heat map of latencies: the page shows what they waited for.
const minuteOf = async ({ page }, site) => {
  await page.goto(`${site}/console/latency`)
  await page.getByText('meets its objective').waitFor()
  const cell = page.locator('.map a[href*="at="]').last()
  return new URL(await cell.getAttribute('href'), `${site}/console/latency`).href
}

// Uses the console without a mouse. A wait that does not end fails.
const useKeys = async ({ page }, site) => {
  await page.goto(`${site}/console/schemas`)
  const parts = await page.$$eval('nav a', (links) => links.map((link) => link.href))
  for (const [at, address] of parts.entries()) {
    await page.keyboard.press(String((at + 1) % 10))
    await page.waitForURL(address)
  }
  await page.goto(`${site}/console/topics`)
  await page.keyboard.press('/')
  await page.keyboard.type('orders')
  await page.keyboard.press('Enter')
  await page.waitForURL('**/console/topics?q=orders')
  await page.keyboard.press('j')
  await page.keyboard.press('Enter')
  await page.waitForURL('**/console/topics/orders')
  await page.keyboard.press('?')
  await page.locator('#keys[open]').waitFor()
  await page.keyboard.press('Escape')
  await page.locator('#keys[open]').waitFor({ state: 'detached' })
}

// An open page shows a new record by itself.
const watch = async ({ page }, site, send) => {
  await page.goto(`${site}/console/topics/store-000/records`)
  await send('store-000', 'written while somebody looks')
  await page.getByText('written while somebody looks').waitFor({ timeout: 60_000 })
}

// Runs a small workload with `coreline bench suite`, and returns the address of its page.
const benchmarkPage = async ({ clients }) => {
  const page = resolve(screenshots, 'benchmark.html')
  const options = ['--bootstrap-server', clients, '--output', page, '--warmup', '0', '--seconds', '0.2', '--note', '<script>alert(1)</script>']
  await promisify(execFile)(binary, ['bench', 'suite', resolve(__dirname, 'workload.yaml'), ...options])
  return pathToFileURL(page).href
}

const walkThroughPages = async (browser, problems) => {
  const node = await broker.start(binary, directory)
  try {
    const filled = await data.fill(node)
    const odd = Array.from({ length: filled.odd }, (_, offset) => `${node.site}/console/topics/odd/records/0/${offset}`)
    const windows = await Promise.all(LOOKS.map((look) => walk.open(browser, look, problems, screenshots)))
    // The last record is long: a narrow window takes half a minute for its lines.
    const slow = isLong ? [] : odd.slice(-1)
    const addresses = await walk.follow(windows, [`${node.site}/console/`, `${node.site}/console/topics/odd/records`, ...odd], slow)
    const opened = new Set(addresses.map(walk.pathOf))
    PAGES.filter((page) => !opened.has(`/console/${page}`)).forEach((page) => problems.push(`no link leads to /console/${page}`))
    await walk.visit(windows, await minuteOf(windows[0], node.site), addresses.length)
    console.log(`${addresses.length + 1} pages`)
    await useKeys(windows[0], node.site)
    await watch(windows[0], node.site, filled.send)
    await filled.end()
    await walk.visit(windows, await benchmarkPage(node), addresses.length + 1)
  } finally {
    await Promise.all(browser.contexts().map((window) => window.close()))
    await node.stop()
  }
}

const main = async () => {
  const [problems, browser] = [[], await chromium.launch({ executablePath: browserPath })]
  try {
    const places = { binary, directory, screenshots }
    const others = { actions: actions.perform, manual: manual.read, sso: sso.onOneNode, 'sso-cluster': sso.onCluster }
    if (mode === 'pages' || isLong) await walkThroughPages(browser, problems)
    else await others[mode](browser, places, problems)
  } finally {
    await browser.close()
  }
  const different = [...new Set(problems)]
  different.forEach((problem) => console.log(problem))
  console.log(different.length ? `${different.length} problems` : `no problem; pictures: ${screenshots}`)
  return different.length ? 1 : 0
}

main().then((code) => process.exit(code), (error) => { console.error(error); process.exit(1) })
