import 'reflect-metadata';
import assert from 'node:assert/strict';
import { webcrypto, X509Certificate as NodeCertificate } from 'node:crypto';
import {
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  Name,
  Pkcs10CertificateRequestGenerator,
  SubjectAlternativeNameExtension,
  X509Certificate,
  X509CertificateGenerator,
  type Extension,
  type JsonNameParams,
} from '@peculiar/x509';
import { parseRequest } from '../../../../src/api/certificates/pkcs10.js';
import {
  CLIENT_SIGNER,
  grantedNames,
  KUBELET_CLIENT_SIGNER,
  KUBELET_SERVING_SIGNER,
} from '../../../../src/api/certificates/signers.js';
import { verifiedAs } from '../../../../src/cluster/network/node-addresses.js';
import { Authenticator, subjectOf } from '../../../../src/security/authn/authenticator.js';
import { systemClock } from '../../../../src/base/clock.js';
import { seededRandom } from '../../../../src/base/random.js';
import { ClusterCa } from '../../../../src/security/ca/authority.js';

const ALGORITHMS = {
  'ECDSA P-256': { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' },
  'ECDSA P-384': { name: 'ECDSA', namedCurve: 'P-384', hash: 'SHA-384' },
  'RSA 2048': {
    name: 'RSASSA-PKCS1-v1_5',
    modulusLength: 2048,
    publicExponent: new Uint8Array([1, 0, 1]),
    hash: 'SHA-256',
  },
} as const;

const namesOf = (pem = '') => parseRequest(Buffer.from(pem).toString('base64'));

async function requestWith(
  algorithm: (typeof ALGORITHMS)[keyof typeof ALGORITHMS],
  name: string | Name = 'O=one, O=two, CN=jane',
  extensions: Extension[] = [new SubjectAlternativeNameExtension([{ type: 'dns', value: 'a.example.com' }])],
) {
  const keys = (await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair;
  const csr = await Pkcs10CertificateRequestGenerator.create({
    name,
    keys,
    signingAlgorithm: algorithm,
    extensions,
  });
  return csr.toString('pem');
}

describe('certificates on request', () => {
  let ca: ClusterCa;
  before(async () => {
    ca = await ClusterCa.create({ clock: systemClock, random: seededRandom(1) }, 'test');
  });

  for (const [name, algorithm] of Object.entries(ALGORITHMS)) {
    it(`take the subject, the names and the key of a request with ${name}`, async () => {
      const usages = ['digital signature', 'key encipherment', 'client auth'];
      const request = await requestWith(algorithm);
      const pem = await ca.signRequest(request, { names: namesOf(request), usages, lifeMs: 3_600_000 });
      const certificate = new X509Certificate(pem);
      assert.deepEqual(certificate.subjectName.getField('O'), ['one', 'two']);
      assert.deepEqual(certificate.subjectName.getField('CN'), ['jane']);
      const names = certificate.extensions.find((one) => one instanceof SubjectAlternativeNameExtension);
      assert.deepEqual(names?.names.toJSON(), [{ type: 'dns', value: 'a.example.com' }]);
      const flags = certificate.extensions.find((one) => one instanceof KeyUsagesExtension);
      assert.equal(flags?.usages, KeyUsageFlags.digitalSignature | KeyUsageFlags.keyEncipherment);
      const extended = certificate.extensions.find((one) => one instanceof ExtendedKeyUsageExtension);
      assert.deepEqual([...(extended?.usages ?? [])], ['1.3.6.1.5.5.7.3.2']);
      assert.ok(new NodeCertificate(pem).verify(new NodeCertificate(ca.certPem).publicKey));
    });
  }

  it('are never made for a request that another key signed, or for a use that is none', async () => {
    const [one, two] = await Promise.all([1, 2].map(() => requestWith(ALGORITHMS['ECDSA P-256'])));
    const der = (pem = '') => Buffer.from(pem.replaceAll(/-----[^-]+-----|\s/g, ''), 'base64');
    const forged = Buffer.concat([der(one).subarray(0, -60), der(two).subarray(-60)]).toString('base64');
    const pem = `-----BEGIN CERTIFICATE REQUEST-----\n${forged}\n-----END CERTIFICATE REQUEST-----`;
    const names = namesOf(one);
    await assert.rejects(ca.signRequest(pem, { names, usages: ['client auth'] }));
    await assert.rejects(
      ca.signRequest(one ?? '', { names, usages: ['world domination'] }),
      /unrecognized usage values/,
    );
  });

  /** What OpenSSL, and so the authenticator, reads in the certificate for such a request. */
  async function issued(signer: string, name: JsonNameParams, extensions: Extension[] = []) {
    const request = await requestWith(ALGORITHMS['ECDSA P-256'], new Name(name), extensions);
    const names = grantedNames(signer, namesOf(request));
    return new NodeCertificate(await ca.signRequest(request, { names, usages: ['client auth'] })).toLegacyObject();
  }

  it('name only the common name that was judged', async () => {
    const name = [{ CN: ['system:kube-controller-manager'] }, { O: ['system:nodes'] }, { CN: ['system:node:new'] }];
    const { subject } = await issued(KUBELET_CLIENT_SIGNER, name);
    assert.deepEqual({ ...subject }, { O: 'system:nodes', CN: 'system:node:new' });
  });

  it('have only the alternative names that were judged', async () => {
    const first = new SubjectAlternativeNameExtension([
      { type: 'dns', value: 'new' },
      { type: 'upn', value: 'admin@example.com' },
    ]);
    const second = new SubjectAlternativeNameExtension([{ type: 'dns', value: 'kubernetes' }]);
    const { subjectaltname } = await issued(KUBELET_SERVING_SIGNER, [{ CN: ['system:node:new'] }], [first, second]);
    assert.equal(subjectaltname, 'DNS:new');
  });

  it('do not get a group from an encoding that only OpenSSL reads as text', async () => {
    const numericString = Buffer.concat([Buffer.from([0x12, 14]), Buffer.from('system:masters')]).toString('hex');
    const { subject } = await issued(CLIENT_SIGNER, [{ O: [`#${numericString}`] }, { CN: ['jane'] }]);
    assert.notEqual(subject.O, 'system:masters');
  });

  it('keep quotes, backslashes and other scripts in a name, and refuse control characters', async () => {
    const signed = (text: string) =>
      issued(CLIENT_SIGNER, [{ O: [{ utf8String: text }] }, { CN: [{ utf8String: text }] }]);
    for (const text of ['system:node:"admin"', 'system:maste\\rs', '#0c0561646d696e', 'a,CN=admin', 'Zoë 山'])
      assert.deepEqual({ ...(await signed(text)).subject }, { O: text, CN: text });
    for (const text of ['admin\0.example', 'a\nCN=admin']) await assert.rejects(signed(text), /control character/);
  });

  it("keep a user's other attributes, but not a kubelet's", async () => {
    const name = [{ OU: ['sales'] }, { '1.3.6.1.4.1.57683.2': ['uid-1'] }, { CN: ['jane'] }];
    assert.equal(subjectOf(await issued(CLIENT_SIGNER, name))?.uid, 'uid-1');
    assert.equal((await issued(CLIENT_SIGNER, name)).subject.OU, 'sales');
    assert.deepEqual({ ...(await issued(KUBELET_CLIENT_SIGNER, name)).subject }, { CN: 'jane' });
  });

  it('are refused if an earlier release gave them two common names', async () => {
    const algorithm = ALGORITHMS['ECDSA P-256'];
    const keys = (await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair;
    const name = 'CN=system:kube-controller-manager, O=system:nodes, CN=system:node:new';
    const old = await X509CertificateGenerator.createSelfSigned({ name, keys, signingAlgorithm: algorithm });
    const seen = new NodeCertificate(old.toString('pem')).toLegacyObject();
    await assert.rejects(new Authenticator().authenticate({ certificate: subjectOf(seen)! }), { code: 401 });
    assert.match(verifiedAs('new').checkServerIdentity('new', seen)?.message ?? '', /several common names/);
  });
});
