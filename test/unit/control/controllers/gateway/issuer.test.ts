import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { acmeIssuer, RateLimitedError } from '../../../../../src/control/controllers/gateway/acme/issuer.js';

const ERROR = 'urn:ietf:params:acme:error:';

describe('the account at an ACME issuer', () => {
  let server: Server;
  let url: string;
  let problem: string;
  /** What was asked of `newAccount`. */
  let asked: { readonly onlyReturnExisting?: boolean; readonly termsOfServiceAgreed?: boolean }[];

  /** An issuer that knows nobody, and takes nobody. */
  beforeEach(async () => {
    asked = [];
    server = createServer((request, response) => {
      const answer = (status: number, body: unknown) =>
        response
          .writeHead(status, { 'content-type': 'application/json', 'replay-nonce': 'bm9uY2U' })
          .end(JSON.stringify(body));
      let text = '';
      request.on('data', (chunk: Buffer) => (text += String(chunk)));
      request.on('end', () => {
        if (request.url === '/renewal/aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE') {
          return answer(200, { suggestedWindow: { start: '2030-01-02T00:00:00Z', end: '2030-01-03T00:00:00Z' } });
        }
        if (request.url === '/account' && problem === 'rateLimited') {
          response.setHeader('retry-after', '122400');
          return answer(429, { type: `${ERROR}${problem}`, detail: 'too many' });
        }
        if (request.url !== '/account') {
          return answer(200, {
            newNonce: `${url}/nonce`,
            newAccount: `${url}/account`,
            newOrder: `${url}/order`,
            renewalInfo: `${url}/renewal`,
          });
        }
        const { payload } = JSON.parse(text) as { payload: string };
        const account = JSON.parse(Buffer.from(payload, 'base64url').toString()) as (typeof asked)[number];
        asked.push(account);
        const type = account.onlyReturnExisting ? problem : 'unauthorized';
        return answer(400, { type: `${ERROR}${type}`, detail: `it says ${type}` });
      });
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  afterEach(() => {
    server.closeAllConnections();
    server.close();
  });

  const issue = async () => {
    const accountKey = await acmeIssuer.newAccountKey();
    return acmeIssuer.issue({ server: `${url}/directory`, accountKey }, ['example.com'], async () => undefined);
  };

  it('is made when the issuer says that there is none', async () => {
    problem = 'accountDoesNotExist';
    await assert.rejects(issue(), /it says unauthorized/);
    assert.deepEqual(asked, [{ onlyReturnExisting: true }, { termsOfServiceAgreed: true }]);
  });

  it('reports a rate limit instead of sleeping through it', async () => {
    problem = 'rateLimited';
    await assert.rejects(issue(), (error) => error instanceof RateLimitedError && error.retryAfter === '122400');
  });

  it('is not needed for renewal information, which is found as in the example of RFC 9773', async () => {
    const key = '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout /dev/null -config /dev/null';
    const fields =
      '-subj /CN=x -set_serial 0x87654321 -addext 2.5.29.35=DER:3016801469885B6B87464041E1B37B847BA0AE2CDE01C8D4';
    const certificate = execFileSync('openssl', `req -x509 ${key} ${fields}`.split(' '), {
      encoding: 'utf8',
      stdio: 'pipe',
    });
    assert.deepEqual(await acmeIssuer.renewalWindow({ server: `${url}/directory` }, certificate), {
      startMs: Date.parse('2030-01-02T00:00:00Z'),
      endMs: Date.parse('2030-01-03T00:00:00Z'),
    });
  });

  it('is not made when the issuer says anything else', async () => {
    problem = 'badPublicKey';
    await assert.rejects(issue(), /it says badPublicKey/);
    assert.deepEqual(asked, [{ onlyReturnExisting: true }]);
  });
});
