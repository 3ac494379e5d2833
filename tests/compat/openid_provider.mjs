// Runs oidc-provider on loopback. Arguments: its port, the console's URL and the id of a new signing key.

import {generateKeyPairSync} from 'node:crypto';
import {pathToFileURL} from 'node:url';

const {default: Provider} = await import(pathToFileURL('node_modules/oidc-provider/lib/index.js'));
const [port, consoleUrl, kid] = process.argv.slice(2);
const key = generateKeyPairSync('rsa', {modulusLength: 2048}).privateKey.export({format: 'jwk'});
const scope = 'segue.tag:monitoring segue.configure:*/* segue.write:*/* segue.read:*/*';

new Provider(`http://127.0.0.1:${port}`, {
  jwks: {keys: [{...key, kid}]},
  clients: [
    {client_id: 'console', token_endpoint_auth_method: 'none', redirect_uris: [consoleUrl],
      grant_types: ['authorization_code', 'refresh_token']},
    {client_id: 'app', client_secret: 'secret', grant_types: ['client_credentials'],
      redirect_uris: [], response_types: []},
  ],
  clientBasedCORS: () => true,
  issueRefreshToken: () => true,
  features: {
    clientCredentials: {enabled: true},
    resourceIndicators: {
      defaultResource: () => 'urn:segue',
      useGrantedResource: () => true,
      getResourceServerInfo: () =>
        ({audience: 'segue', scope, accessTokenFormat: 'jwt', accessTokenTTL: 10}),
    },
  },
}).listen(port, '127.0.0.1');
