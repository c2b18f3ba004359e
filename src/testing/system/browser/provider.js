// A real OpenID Connect provider (`oidc-provider`) on 127.0.0.1, with HTTPS. Its pages are replaced, because the built-in ones load
// fonts from another site. A test can make it misbehave.
const { createSign, generateKeyPairSync, randomUUID } = require('node:crypto')
const { once } = require('node:events')
const { readFileSync } = require('node:fs')
const { createServer } = require('node:https')
const { text } = require('node:stream/consumers')

const GROUPS = { alice: ['payments'], ivan: ['payments', 'interns'] }
const SECRET = 'hunter2 & +%:'
const page = (body) => `<!doctype html><link rel="icon" href="data:,"><title>Provider</title><main>${body}</main>`

class Provider {
  // Each ID token that was issued.
  idTokens = []
  // Claims that replace those of ID tokens.
  changes = null
  // The responses that are withheld, while this is a list.
  withheld = null

  // The file has a key and its certificate. The client `console` has a secret, and `public` has none.
  static async start(certificate, redirects) {
    const [provider, pem] = [new Provider(), readFileSync(certificate)]
    provider.redirects = redirects
    provider.server = createServer({ key: pem, cert: pem }, (request, response) => provider.serve(request, response))
    await provider.listen(0)
    provider.port = provider.server.address().port
    provider.issuer = `https://127.0.0.1:${provider.port}`
    await provider.rotateKey()
    return provider
  }

  listen(port = this.port) { return once(this.server.listen(port, '127.0.0.1'), 'listening') }

  stop() {
    this.server.close()
    this.server.closeAllConnections()
  }

  // Replaces the only signing key.
  async rotateKey() {
    const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
    const kid = randomUUID()
    Object.assign(this, { privateKey, kid, keySet: { keys: [{ ...publicKey.export({ format: 'jwk' }), kid }] } })
    // Only `require` looks in NODE_PATH.
    const { default: Library } = await import(require.resolve('oidc-provider'))
    const claims = (sub) => ({ sub, preferred_username: sub, groups: GROUPS[sub] })
    this.library = new Library(this.issuer, {
      clients: [{ client_id: 'console', client_secret: SECRET }, { client_id: 'public', token_endpoint_auth_method: 'none' }]
        .map((client) => ({ ...client, redirect_uris: this.redirects })),
      jwks: { keys: [{ ...privateKey.export({ format: 'jwk' }), kid }] },
      cookies: { keys: ['for tests'] },
      pkce: { required: () => true },
      claims: { profile: ['preferred_username'], groups: ['groups'] },
      ttl: { AccessToken: 600, AuthorizationCode: 600, Grant: 3600, IdToken: 600, Interaction: 3600, Session: 3600 },
      findAccount: (_, accountId) => ({ accountId, claims: () => claims(accountId) }),
      renderError: (context, error) => { context.body = page(JSON.stringify(error)) },
      features: {
        devInteractions: { enabled: false },
        rpInitiatedLogout: {
          logoutSource: (context, form) => { context.body = page(`${form}<button form="op.logoutForm" name="logout" value="yes">Sign out</button>`) },
          postLogoutSuccessSource: (context) => { context.body = page('Signed out') },
        },
      },
    })
    this.library.use(async (context, next) => {
      await next()
      if (!context.body?.id_token) return
      const issued = JSON.parse(Buffer.from(context.body.id_token.split('.')[1], 'base64url'))
      if (this.changes) context.body.id_token = this.sign({ ...issued, ...this.changes })
      this.idTokens.push(context.body.id_token)
    })
    this.handle = this.library.callback()
  }

  sign(claims) {
    const signed = [{ alg: 'RS256', kid: this.kid }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
    return `${signed}.${createSign('sha256').update(signed).sign(this.privateKey, 'base64url')}`
  }

  async serve(request, response) {
    if (this.withheld) return this.withheld.push(response)
    if (!request.url.startsWith('/interaction/')) return this.handle(request, response)
    if (request.method === 'GET') {
      const form = '<form method="post"><input name="account"><button>Sign in</button><button name="cancel">Cancel</button></form>'
      return response.setHeader('content-type', 'text/html').end(page(form))
    }
    const form = new URLSearchParams(await text(request))
    if (form.has('cancel')) return this.library.interactionFinished(request, response, { error: 'access_denied', error_description: '<b>cancelled</b>' })
    const [accountId, { params }] = [form.get('account'), await this.library.interactionDetails(request, response)]
    const grant = new this.library.Grant({ accountId, clientId: params.client_id })
    grant.addOIDCScope(params.scope)
    return this.library.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } })
  }
}

module.exports = { Provider, SECRET }
