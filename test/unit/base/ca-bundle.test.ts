import 'reflect-metadata';
import assert from 'node:assert/strict';
import { KeyObject, webcrypto } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createHttpsServer, get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:tls';
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  Extension,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from '@peculiar/x509';
import { trusting } from '../../../src/base/ca-bundle.js';
import { systemClock } from '../../../src/base/clock.js';
import { WebhookClient } from '../../../src/control/apiserver/webhooks/webhook-client.js';
import { httpsFetch } from '../../../src/platform/net/https-fetch.js';
import { BundleAgent } from '../../../src/platform/net/bundle-agent.js';

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const DAY_MS = 86_400_000;

const AS_CA = new BasicConstraintsExtension(true);

interface Issued {
  readonly name: string;
  readonly pem: string;
  readonly key: webcrypto.CryptoKey;
  /** The hash with which it signs others. */
  readonly hash?: string;
}

async function issue(name: string, by?: Issued, days = 1, ...more: Extension[]): Promise<Issued> {
  const { publicKey, privateKey: key } = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
  const certificate = await X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: `CN=${by?.name ?? name}`,
    notBefore: new Date(Date.now() - 2 * DAY_MS),
    notAfter: new Date(Date.now() + days * DAY_MS),
    signingAlgorithm: { ...ALGORITHM, hash: by?.hash ?? ALGORITHM.hash },
    publicKey,
    signingKey: by?.key ?? key,
    extensions: [
      new BasicConstraintsExtension(name.endsWith('-ca') || more.includes(AS_CA)),
      new SubjectAlternativeNameExtension([{ type: 'dns', value: name }]),
      ...more.filter((one) => one !== AS_CA),
    ],
  });
  return { name, pem: `${certificate.toString('pem')}\n`, key };
}

async function accepts(bundle: string, ...chain: [Issued, ...Issued[]]): Promise<boolean> {
  const key = KeyObject.from(chain[0].key).export({ type: 'pkcs8', format: 'pem' });
  const server = createServer({ key, cert: chain.map(({ pem }) => pem).join('') }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const socket = connect({
    host: '127.0.0.1',
    port,
    servername: 'hook',
    rejectUnauthorized: false,
    ...trusting(bundle),
  });
  await once(socket, 'secureConnect');
  socket.end();
  server.close();
  return socket.authorized;
}

/** Asks twice, as a session may be resumed. A server that is refused must have received nothing. */
async function agentAccepts(bundle: string, served: Issued): Promise<boolean> {
  const key = KeyObject.from(served.key).export({ type: 'pkcs8', format: 'pem' });
  let requests = 0;
  const server = createHttpsServer({ key, cert: served.pem }, (_, response) => response.end(String(++requests)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const agent = new BundleAgent(systemClock, trusting(bundle));
  const ask = () =>
    new Promise<boolean>((resolve) => {
      get({ host: '127.0.0.1', port, servername: 'hook', agent }, (answer) =>
        answer.resume().on('end', () => resolve(true)),
      ).on('error', () => resolve(false));
    });
  const answers = [await ask(), await ask()];
  await once(server.close(), 'close');
  assert.deepEqual([answers[1], requests], [answers[0], answers[0] ? 2 : 0]);
  return requests > 0;
}

describe('a CA bundle', () => {
  let root: Issued, middle: Issued, leaf: Issued;
  before(async () => {
    root = await issue('root-ca');
    middle = await issue('middle-ca', root);
    leaf = await issue('hook', middle);
  });

  it('may hold any certificate of the chain', async () => {
    assert(await accepts(leaf.pem, leaf));
    assert(await accepts(middle.pem, leaf));
    for (const { name, pem } of [root, middle, leaf]) {
      assert(await accepts(pem, leaf, middle), name);
      assert(await accepts(pem, leaf, middle, root), `${name}, with the root in the chain`);
    }
  });

  it('is read past text and damaged blocks', async () => {
    assert(
      await accepts(`text\n-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n${root.pem}`, leaf, middle),
    );
  });

  it("admits a certificate with its CA's subject through the agent, and no other", async () => {
    const authority = await issue('hook', undefined, 1, AS_CA);
    const namesake = await issue('hook', authority);
    assert(!(await accepts(authority.pem, namesake)), 'OpenSSL accepts it now, so the agent is not needed');
    assert(await agentAccepts(`text\n${root.pem}${authority.pem}`, namesake));
    assert(await agentAccepts(middle.pem, leaf));

    const onlyExample = new Extension('2.5.29.30', true, Buffer.from('300da00b300982076578616d706c65', 'hex'));
    const forClients = new ExtendedKeyUsageExtension([ExtendedKeyUsage.clientAuth]);
    const unknown = (isCritical: boolean) => new Extension('1.2.3.4', isCritical, Buffer.from('0500', 'hex'));
    assert(
      await agentAccepts(authority.pem, await issue('hook', { ...authority, hash: 'SHA-384' }, 1, unknown(false))),
    );
    const refused: Record<string, [Issued, Issued]> = {
      'self-signed': [authority, await issue('hook')],
      'of another CA': [root, leaf],
      expired: [authority, await issue('hook', authority, -1)],
      'for clients': [authority, await issue('hook', authority, 1, forClients)],
      'signed with SHA-1': [authority, await issue('hook', { ...authority, hash: 'SHA-1' })],
      'with an unknown critical extension': [authority, await issue('hook', authority, 1, unknown(true))],
      misnamed: [root, await issue('other', root)],
    };
    for (const [why, by] of Object.entries({
      'a misnamed namesake': await issue('other', undefined, 1, AS_CA),
      'of an expired CA': await issue('hook', undefined, -1, AS_CA),
      'of a CA with an unknown critical extension': await issue('hook', undefined, 1, AS_CA, unknown(true)),
      'of no CA': await issue('hook'),
      'outside the constraints': await issue('hook', undefined, 1, AS_CA, onlyExample),
    }))
      refused[why] = [by, await issue(by.name, by)];
    for (const [why, [{ pem }, served]] of Object.entries(refused)) assert(!(await agentAccepts(pem, served)), why);
  });

  it('admits such a certificate from a webhook and from an OIDC issuer', async () => {
    const authority = await issue('localhost', undefined, 1, AS_CA);
    const served = await issue('localhost', authority);
    const key = KeyObject.from(served.key).export({ type: 'pkcs8', format: 'pem' });
    const server = createHttpsServer({ key, cert: served.pem }, (_, response) => response.end('{"ok":true}'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const url = `https://localhost:${(server.address() as AddressInfo).port}/`;
    // A webhook with a URL needs no resolver.
    const webhooks = new WebhookClient({ clock: systemClock } as ConstructorParameters<typeof WebhookClient>[0]);
    try {
      const config = { url, caBundle: btoa(authority.pem) };
      assert.deepEqual(await webhooks.post({ config, body: {}, timeoutMs: 30_000 }), { ok: true });
      const fetch = httpsFetch(systemClock, { ca: authority.pem, timeoutMs: 30_000, maxBytes: 100 });
      assert.deepEqual(await (await fetch(url, {})).json(), { ok: true });
    } finally {
      await webhooks.stop();
      server.close();
    }
  });

  it('admits no other server', async () => {
    const [expired, misnamed, signer] = await Promise.all([
      issue('hook', root, -1),
      issue('other', root),
      issue('signer', root),
    ]);
    assert(!(await accepts('text', leaf, middle, root)));
    assert(!(await accepts(leaf.pem, await issue('hook', middle), middle)));
    assert(!(await accepts(signer.pem, await issue('hook', signer), signer)));
    assert(!(await accepts(expired.pem, expired)));
    assert(!(await accepts(misnamed.pem, misnamed)));
  });
});
