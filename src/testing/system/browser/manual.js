// Reads the manual that a node with authentication serves, and types an operator's questions into its search.
const { copyFileSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { join } = require('node:path')
const broker = require('./broker')
const walk = require('./walk')

const SITE = join(__dirname, '../../../../target/package/work/manual/book')

const questions = () => readFileSync(join(__dirname, 'questions.tsv'), 'utf8').trim().split('\n').slice(1).map((line) => line.split('\t'))

const ask = async ({ page, note }, site, [question, words, expected, answer]) => {
  await page.goto(`${site}/manual/index.html?search=${encodeURIComponent(words)}`)
  await page.getByText(`for '${words}'`).waitFor()
  const [first] = await page.$$eval('#mdbook-searchresults a', (links) => links.map((link) => link.href))
  if (!first?.includes(`/manual/${expected}.html`)) return note(`"${question}" leads to ${first}, expected ${expected}`)
  await page.goto(first)
  if (!(await page.locator('main').textContent()).includes(answer)) note(`the answer to "${question}" lacks "${answer}"`)
}

// The window notes each file that is missing, and all that the security policy blocks.
const readAllPages = async ({ page, note, photograph }, site) => {
  await page.goto(`${site}/manual`)
  const addresses = await page.$$eval('.chapter a[href$=".html"]', (links) => links.map((link) => link.href))
  if (addresses.length < 20) note(`the table of contents has only ${addresses.length} pages`)
  for (const address of addresses) {
    await page.goto(address)
    if (await page.locator('main img').count()) await photograph(`manual-${/([\w-]+)\.html$/.exec(address)[1]}`)
  }
}

// With a broker down, the console links to the section that explains it.
const followTheConsole = async ({ page }, nodes) => {
  await nodes.pop().stop()
  await page.setExtraHTTPHeaders({ authorization: `Basic ${btoa('admin:admin-secret')}` })
  await page.goto(`${nodes[0].site}/console/`)
  await page.getByRole('link', { name: 'troubleshooting.md#a-node-is-down' }).click()
  await page.locator('h2:target', { hasText: 'A node is down' }).waitFor()
  await page.goto(`${nodes[0].site}/console/topics`)
  await page.getByRole('link', { name: 'Manual', exact: true }).click()
  await page.waitForURL('**/manual/index.html')
}

exports.read = async (browser, { binary, directory, screenshots }, problems) => {
  mkdirSync(directory, { recursive: true })
  const [prefix, nodes] = [mkdtempSync(join(directory, 'installed-')), []]
  try {
    mkdirSync(join(prefix, 'bin'))
    copyFileSync(binary, join(prefix, 'bin/coreline'))
    cpSync(SITE, join(prefix, 'share/doc/coreline/manual'), { recursive: true })
    await broker.startCluster(join(prefix, 'bin/coreline'), directory, nodes)
    const window = await walk.open(browser, { width: 1280, colorScheme: 'light' }, problems, screenshots)
    await readAllPages(window, nodes[0].site)
    for (const question of questions()) await ask(window, nodes[0].site, question)
    await followTheConsole(window, nodes)
    console.log(`${questions().length} questions`)
  } finally {
    await Promise.all(browser.contexts().map((window) => window.close()))
    for (const node of nodes.reverse()) await node.stop()
    rmSync(prefix, { recursive: true })
  }
}
