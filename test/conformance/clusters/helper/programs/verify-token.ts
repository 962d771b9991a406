/** Verifies a mounted token with the keys that its issuer publishes, and prints its claims. Arguments: the file and the audience. */
import { readFileSync } from 'node:fs';
import { createLocalJWKSet, decodeJwt, jwtVerify } from 'jose';
import { call } from './in-cluster.js';

const [file = '', audience = ''] = process.argv.slice(2);
const token = readFileSync(file, 'utf8');
const configuration = await call(`${decodeJwt(token).iss}/.well-known/openid-configuration`);
const { payload } = await jwtVerify(token, createLocalJWKSet(await call(configuration.jwks_uri)), {
  issuer: configuration.issuer,
  audience,
  algorithms: configuration.id_token_signing_alg_values_supported,
});
process.stdout.write(JSON.stringify(payload));
