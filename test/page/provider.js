// An OpenID Connect provider, set up as docs/oauth.md says and with Keycloak's paths and claims.
// ISSUER is its URL on loopback, PAGE that of the management page. Any name signs on without a password.

import { generateKeyPairSync } from 'node:crypto'
import { createServer } from 'node:http'
import Provider from 'oidc-provider'

const { ISSUER, PAGE } = process.env
const { hostname, port, pathname } = new URL(ISSUER)
const roles = { olga: ['broker-admin'], billing: ['billing'] }
const resource = 'urn:brokerd'

// The library's own pages load fonts from the internet, so all of them are replaced.
const provider = new Provider(ISSUER, {
  clients: [
    { client_id: 'brokerd-page', token_endpoint_auth_method: 'none', grant_types: ['authorization_code', 'refresh_token'],
      redirect_uris: [PAGE], post_logout_redirect_uris: [PAGE] },
    { client_id: 'billing', client_secret: 'change-me', grant_types: ['client_credentials'], response_types: [] },
  ],
  jwks: { keys: [{ ...generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' }), kid: 'k1' }] },
  routes: { token: '/protocol/openid-connect/token', jwks: '/protocol/openid-connect/certs' },
  pkce: { required: () => true },
  issueRefreshToken: () => true,
  rotateRefreshToken: true, // a second use revokes the grant
  ttl: { AccessToken: ctx => (ctx.oidc.params.grant_type === 'refresh_token' ? 600 : 10) },
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id }) }),
  extraTokenClaims(_, token) {
    const name = token.accountId ?? token.clientId
    return { preferred_username: name, realm_access: { roles: [...roles[name] ?? [], 'offline_access'] } }
  },
  interactions: { url: () => '/sign-in' },
  renderError: (ctx, out) => { ctx.body = JSON.stringify(out) },
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: () => resource,
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({ audience: 'brokerd', scope: 'profile', accessTokenFormat: 'jwt' }),
    },
    rpInitiatedLogout: {
      logoutSource: (ctx, form) => { ctx.body = `${form}<button form="op.logoutForm" name="logout" value="yes">Sign out</button>` },
      postLogoutSuccessSource: ctx => { ctx.body = 'Signed out' },
    },
  },
})

async function signIn(request, response) {
  const accountId = new URL(request.url, ISSUER).searchParams.get('account')
  if (!accountId) return response.setHeader('Content-Type', 'text/html').end('<form><label>Account <input name="account"></label></form>')
  const grant = new provider.Grant({ accountId, clientId: 'brokerd-page' })
  grant.addOIDCScope('openid')
  grant.addResourceScope(resource, 'profile')
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } })
}

const serve = provider.callback()
createServer((request, response) => {
  if (request.url.startsWith('/sign-in')) return signIn(request, response)
  request.originalUrl = request.url // from which the library learns where it is mounted
  request.url = request.url.slice(pathname.length) || '/'
  serve(request, response)
}).listen(port, hostname)
