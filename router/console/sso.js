// Single sign-on: OAuth 2's authorization code flow with PKCE (RFC 7636), as a public client.

/** Includes the console's path, so that a cluster under another path is not sent this login. */
export const storageKey = (name) => `segue.${name}:${new URL('.', location).pathname}`;

const FLOW_KEY = storageKey('flow');
const TOKENS_KEY = storageKey('tokens');
const RENEW_BEFORE_MS = 15000;

let renewal = null;

const stored = (key) => JSON.parse(sessionStorage.getItem(key));
const redirectUri = () => location.origin + location.pathname;

const base64url = (bytes) => btoa(String.fromCharCode(...new Uint8Array(bytes)))
  .replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

const randomText = () => base64url(crypto.getRandomValues(new Uint8Array(32)));

async function askProvider(url, options) {
  const response = await fetch(url, {...options, signal: AbortSignal.timeout(20000)}).catch(() => {
    throw new Error('The identity provider did not answer, or does not allow this origin.');
  });
  const answer = await response.json().catch(() => ({}));
  if (response.ok) return answer;
  const reason = answer.error_description ?? answer.error ?? `HTTP status ${response.status}`;
  throw new Error(`The identity provider refused: ${reason}`);
}

/** Returns the record to store for the tokens that `grant` is exchanged for. */
async function requestTokens({endpoint, client, refresh}, grant) {
  const body = new URLSearchParams({...grant, client_id: client});
  const tokens = await askProvider(endpoint, {method: 'POST', body});
  return JSON.stringify({
    endpoint,
    client,
    access: tokens.access_token,
    refresh: tokens.refresh_token ?? refresh,
    renewAt: Date.now() + (tokens.expires_in ?? 60) * 1000 - RENEW_BEFORE_MS,
  });
}

/** Leaves for the provider's login page. `settings` is the answer of /api/auth. */
export async function beginSignOn(settings) {
  if (!crypto.subtle) throw new Error('Single sign-on needs HTTPS.');
  const issuer = settings.oauth_provider_url.replace(/\/$/, '');
  const provider = await askProvider(`${issuer}/.well-known/openid-configuration`);
  const flow = {endpoint: provider.token_endpoint, client: settings.oauth_client_id,
    state: randomText(), verifier: randomText(), page: location.hash};
  const challenge = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(flow.verifier));
  const url = new URL(provider.authorization_endpoint);
  Object.entries({
    response_type: 'code',
    client_id: flow.client,
    redirect_uri: redirectUri(),
    scope: settings.oauth_scopes,
    audience: settings.oauth_resource_id,
    state: flow.state,
    code_challenge: base64url(challenge),
    code_challenge_method: 'S256',
  }).forEach(([name, value]) => url.searchParams.set(name, value));
  sessionStorage.setItem(FLOW_KEY, JSON.stringify(flow));
  location.assign(url);
}

/** Gets the tokens if the provider has just sent the browser back. Throws if that fails. */
export async function finishSignOn() {
  const answer = new URLSearchParams(location.search);
  if (!answer.has('state')) return;
  const flow = stored(FLOW_KEY);
  sessionStorage.removeItem(FLOW_KEY);
  history.replaceState(null, '', location.pathname + (flow?.page ?? ''));
  // Otherwise another site could sign this browser in to an account of its choice.
  if (flow?.state !== answer.get('state')) throw new Error('This tab did not start the sign-on.');
  if (!answer.has('code')) {
    const reason = answer.get('error_description') ?? answer.get('error');
    throw new Error(`The identity provider refused: ${reason}`);
  }
  sessionStorage.setItem(TOKENS_KEY, await requestTokens(flow, {grant_type: 'authorization_code',
    code: answer.get('code'), code_verifier: flow.verifier, redirect_uri: redirectUri()}));
}

async function renew(tokens) {
  const grant = {grant_type: 'refresh_token', refresh_token: tokens.refresh};
  // After a failure, the old token serves until the router refuses it.
  const renewed = await requestTokens(tokens, grant).catch(() => null);
  if (renewed && stored(TOKENS_KEY)) sessionStorage.setItem(TOKENS_KEY, renewed);
  renewal = null;
}

/** Returns this tab's access token, which is renewed shortly before it expires, or undefined. */
export async function accessToken() {
  const tokens = stored(TOKENS_KEY);
  if (tokens?.refresh && Date.now() >= tokens.renewAt) await (renewal ??= renew(tokens));
  return stored(TOKENS_KEY)?.access;
}

export const forgetTokens = () => sessionStorage.removeItem(TOKENS_KEY);
