/**
 * Renews a CA's certificate for the same name and key (ADR 76). The renewal follows from the first certificate, the key
 * and the date alone, so all peers get the same bytes without talking to each other, and nothing is stored.
 */
import 'reflect-metadata';
import { createHash, createPrivateKey, type webcrypto } from 'node:crypto';
import { X509CertificateGenerator, type X509Certificate } from '@peculiar/x509';
import { importKey, SIGNING_ALGORITHM } from './pem.js';

export const CA_LIFE_MS = 10 * 365 * 24 * 3_600_000;

/**
 * The end of the certificate that is due at `nowMs`. Whenever less than a third of a life is left, another life is
 * added. So is one if the first certificate is not valid yet, because it was made on a clock that was far ahead.
 */
export function dueEndMs({ notBefore, notAfter }: X509Certificate, nowMs: number): number {
  const lives = Math.ceil((nowMs + CA_LIFE_MS / 3 - notAfter.getTime()) / CA_LIFE_MS);
  return notAfter.getTime() + CA_LIFE_MS * Math.max(lives, nowMs < notBefore.getTime() ? 1 : 0);
}

export async function renewedCertificate(
  first: X509Certificate,
  keyPem: string,
  endMs: number,
): Promise<X509Certificate> {
  // Node's ECDSA signatures are random, and these follow RFC 6979.
  const { p256 } = await import('@noble/curves/nist.js');
  const scalar = Buffer.from(createPrivateKey(keyPem).export({ format: 'jwk' }).d ?? '', 'base64url');
  const sign: webcrypto.SubtleCrypto['sign'] = (_algorithm, _key, data) =>
    Promise.resolve(Uint8Array.from(p256.sign(new Uint8Array(data as ArrayBuffer), scalar)).buffer);
  const digest = createHash('sha256').update(`${first.serialNumber} ${endMs}`).digest('hex');
  return X509CertificateGenerator.create(
    {
      serialNumber: `4${digest.slice(0, 31)}`,
      subject: first.subjectName,
      issuer: first.subjectName,
      notBefore: new Date(0),
      notAfter: new Date(endMs),
      signingAlgorithm: SIGNING_ALGORITHM,
      publicKey: first.publicKey,
      signingKey: await importKey(keyPem),
      extensions: first.extensions,
    },
    { subtle: { sign } } as Parameters<typeof X509CertificateGenerator.create>[1],
  );
}
