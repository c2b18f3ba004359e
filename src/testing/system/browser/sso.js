// Logs in to the console at a real identity provider. The console is at `localhost` and the provider at `127.0.0.1`, so that the
// browser treats them as two sites.
const assert = require('node:assert/strict')
const { execFile, spawn } = require('node:child_process')
const { once } = require('node:events')
const { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } = require('node:fs')
const { get } = require('node:http')
const { join, resolve } = require('node:path')
const { promisify } = require('node:util')
const { Visitor, eventually } = require('./actions')
const broker = require('./broker')
const { Provider, SECRET } = require('./provider')

const CALLBACK = '/console/login/callback'
const BUTTON = 'Log in with single sign-on'
const AUTHORIZER = 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'
const run = promisify(execFile)

const follow = ({ page }, name) => Promise.all([page.waitForEvent('load'), page.getByRole('link', { name }).click()])
const userOf = async ({ page }) => (await page.locator('header .user span.wrap').allInnerTexts()).join()

const signIn = async (visitor, account) => {
  await visitor.fill({ account })
  await visitor.press('Sign in')
}

// Runs a test with certificates and a provider, and then everything that it has added to `ends`, in reverse order.
const withProvider = async (browser, { binary, directory, screenshots }, problems, sites, test) => {
  mkdirSync(directory, { recursive: true })
  const home = resolve(mkdtempSync(join(directory, 'sso-')))
  const ends = [() => rmSync(home, { recursive: true })]
  try {
    await run(binary, ['tls', 'init', home, '--host', 'localhost', '127.0.0.1'])
    const provider = await Provider.start(join(home, '127.0.0.1.pem'), sites.map((site) => site + CALLBACK))
    ends.push(() => provider.stop())
    const settings = (site, more) => Object.fromEntries(Object.entries({
      issuer: provider.issuer, 'redirect.url': site + CALLBACK, 'ssl.truststore.location': join(home, 'ca.pem'), ...more,
    }).map(([name, value]) => [`coreline.http.oidc.${name}`, value]))
    const expected = { push: (problem) => /status of 503/.test(problem) || problems.push(problem) }
    const open = (site = sites[0]) => Visitor.open(browser, site, expected, screenshots)
    // Returns a new browser that has come back from the provider.
    const logIn = async (account, path = 'topics', site = sites[0]) => {
      const visitor = await open(site)
      await visitor.go(path)
      await follow(visitor, BUTTON)
      await signIn(visitor, account)
      return visitor
    }
    await test({ binary, home, provider, settings, open, logIn, ends })
  } finally {
    await Promise.all(browser.contexts().map((window) => window.close()))
    for (const end of ends.reverse()) await end()
  }
}

// One node as a public client, whose users have no prefix.
exports.onOneNode = (browser, places, problems) => {
  const port = broker.freePort()
  const site = `http://localhost:${port}`
  return withProvider(browser, places, problems, [site], async ({ binary, provider, settings, logIn, ends }) => {
    const node = await broker.start(binary, places.directory, {
      ...settings(site, { 'client.id': 'public', 'user.claim': 'preferred_username', 'user.prefix': '' }),
      'coreline.http.listener': `127.0.0.1:${port}`, 'coreline.cores': 1, 'authorizer.class.name': AUTHORIZER, 'super.users': 'User:admin',
    })
    ends.push(node.stop)
    const visitor = await logIn('alice', 'topics?q=a+b')
    assert.deepEqual([visitor.page.url(), await userOf(visitor)], [`${site}/console/topics?q=a+b`, 'alice'])
    await visitor.press('Log out')
    await follow(visitor, 'Log out there too')
    await visitor.press('Sign out')
    await visitor.go('topics')
    await follow(visitor, BUTTON)
    await signIn(visitor, 'admin')
    await visitor.shows(/Login failed: "admin" is a name in super.users/)
    assert.equal(provider.idTokens.length, 2)
    console.log('single sign-on on one node')
  })
}

// Sends a request from the open page, with its cookies. Returns the status and the body.
const request = ({ page, site }, path, type, body) => page.evaluate(async ([url, options]) => {
  const response = await fetch(url, options)
  return [response.status, await response.text()]
}, [`${site}/${path}`, type ? { method: 'POST', headers: { 'content-type': type }, body: JSON.stringify(body) } : {}])

const groupsApplyEverywhere = async ({ logIn, coreline }) => {
  const early = await logIn('alice')
  await coreline('setting', 'set', 'coreline.acl.groups.enable=true')
  await early.finds('topics', /^Log in/)
  // Two partitions are on other brokers, so requests for them are forwarded.
  await coreline('topic', 'create', 'pay', '--partitions', '3', '--replication-factor', '1')
  await coreline('acl', 'add', '--allow-principal', 'Group:payments', '--operation', 'All', '--topic', 'pay')
  await coreline('acl', 'add', '--deny-principal', 'Group:interns', '--operation', 'All', '--topic', 'pay')
  const records = [0, 1, 2].map((partition) => ({ partition, value: `paid-${partition}` }))
  const produce = (visitor) => request(visitor, 'topics/pay', 'application/vnd.kafka.json.v2+json', { records })
  const register = (visitor) => request(visitor, 'subjects/pay-key/versions', 'application/json', { schema: '"string"' })
  const alice = await logIn('alice')
  await eventually(async () => assert.equal((await produce(alice))[0], 200))
  await eventually(async () => assert.equal((await register(alice))[0], 200))
  await alice.finds('topics/pay/records', /^(?=.*paid-0)(?=.*paid-1)(?=.*paid-2)/s)
  const cookies = (await alice.page.context().cookies()).filter(({ name }) => name.startsWith('coreline-'))
  assert.deepEqual(cookies.map(({ path, secure, httpOnly, sameSite }) => [path, secure, httpOnly, sameSite]), Array(2).fill(['/kafka/', true, true, 'Lax']))
  // A member of a denied group, a user without groups, and one with the name of the super user.
  for (const account of ['ivan', 'bob', 'admin']) {
    const visitor = await logIn(account)
    assert.equal(await userOf(visitor), `oidc:${account}`)
    await eventually(async () => assert.deepEqual([(await produce(visitor))[0], (await register(visitor))[0]], [403, 403], account))
    await visitor.go('topics/pay/records')
    assert.doesNotMatch(await visitor.page.content(), /paid-/)
  }
}

const aResponseCountsOnlyInItsOwnBrowser = async ({ open, logIn, nodes, site }) => {
  // Returns the address to which the provider sends a browser that has a session there, without following it.
  const responseFor = async ({ page }, next = '') => {
    const step = async (url) => (await page.request.get(url, { maxRedirects: 0 })).headers().location
    return step(await step(`${site}/console/login/start?next=${next}`))
  }
  const [bob, other] = [await logIn('bob'), await open()]
  await bob.press('Log out')
  const first = await responseFor(bob, '//127.0.0.1:1/console/')
  const refuses = async (visitor, url, why) => {
    const response = await visitor.page.request.get(url, { maxRedirects: 0 })
    assert.deepEqual([response.status(), response.headers()['set-cookie']], [403, undefined])
    assert.match(await response.text(), why)
  }
  await refuses(other, first, /did not begin in this browser/)
  await other.go('login/start')
  await refuses(other, first, /did not begin in this browser/)
  await refuses(bob, first.replace(site, nodes[1].site), /began on node 3, but the response came to node 2/)
  await refuses(bob, first.replace(/iss=[^&]*/, 'iss=other'), /parameter iss/)
  await refuses(bob, first.replace(/&iss=[^&]*/, ''), /parameter iss/)
  // PKCE: the code of one login is useless in another.
  await refuses(bob, (await responseFor(bob)).replace(/code=[^&]*/, /code=[^&]*/.exec(first)[0]), /invalid_grant/)
  await bob.page.goto(first)
  assert.deepEqual([bob.page.url(), await userOf(bob)], [`${site}/console/`, 'oidc:bob'])
  const cookies = await bob.page.context().cookies()
  await bob.press('Log out')
  await bob.picture('sso-logged-out')
  await bob.page.context().addCookies(cookies)
  await refuses(bob, first, /invalid_grant/)
  assert.equal((await bob.page.request.get(`${site}/subjects`)).status(), 401, 'the cookie of an ended session')
  await other.press('Cancel')
  await other.shows(/access_denied <b>cancelled<\/b>/)
}

const idTokensAreChecked = async ({ provider, logIn, nodes }) => {
  const bearer = async (token) => (await fetch(`${nodes[2].site}/subjects`, { headers: { authorization: `Bearer ${token}` } })).status
  const [token, now] = [provider.idTokens.at(-1), Math.floor(Date.now() / 1000)]
  const forKafka = provider.sign({ ...JSON.parse(Buffer.from(token.split('.')[1], 'base64url')), aud: 'kafka' })
  assert.deepEqual([await bearer(token), await bearer(forKafka)], [401, 200])
  const visitor = await logIn('bob')
  await visitor.press('Log out')
  for (const [changes, why] of [
    [{ nonce: 'other' }, /nonce/], [{ aud: 'kafka' }, /another audience/], [{ aud: ['console', 'kafka'] }, /azp/],
    [{ iss: 'other' }, /another issuer/], [{ iat: now - 200, exp: now - 100 }, /expired/], [{ groups: [1] }, /groups cannot be read/],
  ]) {
    provider.changes = changes
    await follow(visitor, BUTTON)
    await visitor.shows(why)
  }
  provider.changes = null
  await provider.rotateKey()
  assert.equal(await userOf(await logIn('alice')), 'oidc:alice')
}

const anOutageStopsOnlyNewLogins = async ({ provider, open, logIn, nodes }) => {
  const [alice, admin] = [await logIn('alice'), await open()]
  const start = (localAddress) => new Promise((done, fail) => {
    get(`${nodes[2].site}/console/login/start`, { localAddress, agent: false }, (response) => done(response.resume().statusCode)).on('error', fail)
  })
  // Logins that are never finished take nothing from others.
  await admin.go('topics')
  await follow(admin, BUTTON)
  for (let count = 0; count < 300; count += 1) assert.equal(await start('127.0.0.3'), 303)
  await signIn(admin, 'bob')
  assert.equal(await userOf(admin), 'oidc:bob')
  await admin.press('Log out')

  provider.withheld = []
  await eventually(async () => assert.equal(await start('127.0.0.3'), 503))
  // More than the server has threads for the provider.
  const waiting = Promise.all(Array.from({ length: 100 }, (_, at) => start(`127.0.0.${3 + at % 10}`)))
  await admin.logIn('admin')
  await alice.finds('topics/pay/records', /paid-0/)
  assert.deepEqual(new Set(await waiting), new Set([503]))
  provider.withheld = null
  provider.stop()
  await admin.press('Log out')
  await follow(admin, BUTTON)
  await admin.shows(/the identity provider is not available/)
  await admin.picture('sso-provider-down')
  await provider.listen()
  await eventually(async () => assert.equal(await start('127.0.0.3'), 303))
}

const loginsAreAuditedWithoutSecrets = async ({ provider, open, nodes, coreline }) => {
  await eventually(async () => {
    const events = (await coreline('audit', '--kind', 'login')).stdout
    assert.match(events, /oidc:alice +127.0.0.1 +OpenID Connect +authenticated/)
    assert.match(events, /OpenID Connect +authentication failed.*did not begin in this browser/)
    assert.match(events, /OpenID Connect +authentication failed.*timed out/)
  })
  const admin = await open()
  await admin.go('audit')
  await admin.picture('sso-login')
  await admin.logIn('admin')
  await admin.picture('sso-audit')
  await admin.go('audit?kind=change')
  await admin.picture('sso-audit-changes')
  await admin.finds('nodes/3/settings?q=oidc', /coreline.http.oidc.client.secret/)
  const shown = [await admin.page.content(), (await coreline('audit', '--json')).stdout, readFileSync(nodes[2].log, 'utf8')].join()
  for (const secret of ['hunter2', ...provider.idTokens]) assert.ok(!shown.includes(secret), secret)
}

const aSessionEnds = async ({ logIn, direct }) => {
  const visitor = await logIn('alice', 'topics', direct)
  assert.ok((await visitor.page.context().cookies()).some(({ name }) => name === 'coreline-session-1'))
  await visitor.finds('topics', /^Log in/)
}

const startNginx = async (home, port, node, ends) => {
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${home}/tmp;`).join(' ')
  writeFileSync(join(home, 'nginx.conf'), `daemon off; master_process off; pid ${home}/pid; events {} http { access_log off; ${folders}
    server { listen 127.0.0.1:${port} ssl; ssl_certificate ${home}/localhost.pem; ssl_certificate_key ${home}/localhost.pem;
    location /kafka/ { proxy_pass ${node.site}/; proxy_bind 127.0.0.2; proxy_set_header Host $http_host;
    proxy_set_header X-Forwarded-Prefix /kafka; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; } } }`)
  const nginx = spawn(process.env.NGINX ?? 'nginx', ['-e', join(home, 'nginx.log'), '-c', join(home, 'nginx.conf')], { stdio: 'ignore' })
  const ended = once(nginx, 'exit')
  ends.push(() => { nginx.kill(); return ended })
  await eventually(() => assert.ok(existsSync(join(home, 'pid')), 'nginx does not serve'))
}

// 3 brokers, of which the last is behind nginx, under a sub-path and with TLS. The first has short sessions.
exports.onCluster = (browser, places, problems) => {
  const [front, first] = [broker.freePort(), broker.freePort()]
  const [site, direct] = [`https://localhost:${front}/kafka`, `http://localhost:${first}`]
  return withProvider(browser, places, problems, [site, direct], async (tools) => {
    const [{ binary, home, provider, settings, ends }, nodes] = [tools, []]
    ends.push(async () => { for (const node of nodes.reverse()) await node.stop() })
    writeFileSync(join(home, 'keys.json'), JSON.stringify(provider.keySet))
    const client = { 'client.id': 'console', 'client.secret': SECRET, scopes: 'groups' }
    await broker.startCluster(binary, places.directory, nodes, (id) => ({
      ...id === 1 ? { ...settings(direct, { ...client, 'session.ms': 2000 }), 'coreline.http.listener': `127.0.0.1:${first}` } : settings(site, client),
      'coreline.http.proxy': true,
      'coreline.http.trusted.proxies': '127.0.0.2',
      'coreline.audit.enable': true,
      'listener.name.sasl_plaintext.sasl.enabled.mechanisms': 'PLAIN,OAUTHBEARER',
      'sasl.oauthbearer.jwks.endpoint.url': `file:${home}/keys.json`,
      'sasl.oauthbearer.expected.audience': 'kafka',
      'sasl.oauthbearer.allow.unverified.issuer': true,
    }))
    await startNginx(home, front, nodes[2], ends)
    const login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret";'
    writeFileSync(join(home, 'admin'), `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=${login}\n`, { mode: 0o600 })
    const env = { ...process.env, CORELINE_BOOTSTRAP_SERVER: nodes[0].clients, CORELINE_COMMAND_CONFIG: join(home, 'admin') }
    const coreline = (...words) => run(binary, words, { env, maxBuffer: 64 << 20 })
    for (const part of [groupsApplyEverywhere, aResponseCountsOnlyInItsOwnBrowser, idTokensAreChecked, aSessionEnds, anOutageStopsOnlyNewLogins,
      loginsAreAuditedWithoutSecrets]) {
      await part({ ...tools, nodes, site, direct, coreline })
      await Promise.all(browser.contexts().map((window) => window.close()))
      console.log(`single sign-on: ${part.name}`)
    }
  })
}
