import 'reflect-metadata';
import assert from 'node:assert/strict';
import { KeyObject, webcrypto } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:tls';
import { BasicConstraintsExtension, SubjectAlternativeNameExtension, X509CertificateGenerator } from '@peculiar/x509';
import { trusting } from '../../../src/base/ca-bundle.js';

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const DAY_MS = 86_400_000;

interface Issued {
  readonly name: string;
  readonly pem: string;
  readonly key: webcrypto.CryptoKey;
}

async function issue(name: string, by?: Issued, days = 1): Promise<Issued> {
  const { publicKey, privateKey: key } = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
  const certificate = await X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: `CN=${by?.name ?? name}`,
    notBefore: new Date(Date.now() - 2 * DAY_MS),
    notAfter: new Date(Date.now() + days * DAY_MS),
    signingAlgorithm: ALGORITHM,
    publicKey,
    signingKey: by?.key ?? key,
    extensions: [
      new BasicConstraintsExtension(name.endsWith('-ca')),
      new SubjectAlternativeNameExtension([{ type: 'dns', value: name }]),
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
