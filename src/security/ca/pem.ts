/** Keys and certificates as PEM text. */
import 'reflect-metadata';
import { createPrivateKey, createPublicKey, webcrypto, X509Certificate as NodeCertificate } from 'node:crypto';
import { PemConverter, X509Certificate } from '@peculiar/x509';

export { certificateHash } from './ca-hash.js';

/** ECDSA on P-256: what Kubernetes' own tools make of keys by default is as widely understood, and slower. */
export const KEY_ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256' } as const;
export const SIGNING_ALGORITHM = { ...KEY_ALGORITHM, hash: 'SHA-256' } as const;

export interface KeyPairPem {
  readonly keys: webcrypto.CryptoKeyPair;
  /** PKCS #8. */
  readonly keyPem: string;
}

export async function newKeyPair(): Promise<KeyPairPem> {
  const keys = await webcrypto.subtle.generateKey(KEY_ALGORITHM, true, ['sign', 'verify']);
  const pkcs8 = await webcrypto.subtle.exportKey('pkcs8', keys.privateKey);
  return { keys, keyPem: PemConverter.encode(pkcs8, 'PRIVATE KEY') };
}

/** The private key of a PEM, for signing. Throws when it is no P-256 key. */
export async function importKey(keyPem: string): Promise<webcrypto.CryptoKey> {
  const der = createPrivateKey(keyPem).export({ format: 'der', type: 'pkcs8' });
  return webcrypto.subtle.importKey('pkcs8', new Uint8Array(der), KEY_ALGORITHM, true, ['sign']);
}

/** The public key that belongs to a private one in PEM. */
export async function importPublicKey(keyPem: string): Promise<webcrypto.CryptoKey> {
  const der = createPublicKey(keyPem).export({ format: 'der', type: 'spki' });
  return webcrypto.subtle.importKey('spki', new Uint8Array(der), KEY_ALGORITHM, true, ['verify']);
}

/** True when `certPem` carries a valid signature of the certificate authority `caPem`. */
export function isSignedBy(certPem: string, caPem: string): boolean {
  return new NodeCertificate(certPem).verify(new NodeCertificate(caPem).publicKey);
}

export function keyMatches(certPem: string, keyPem: string): boolean {
  return new NodeCertificate(certPem).checkPrivateKey(createPrivateKey(keyPem));
}

/** How long before it is made a certificate begins to count. */
export const BACKDATE_MS = 24 * 3_600_000;

/**
 * The time from which a certificate should be renewed: when less than a third of its lifetime is left (the share that
 * kubelet's certificate manager leaves at the earliest).
 */
export function renewalDueMs(certPem: string): number {
  const certificate = new X509Certificate(certPem);
  const [from, to] = [certificate.notBefore.getTime(), certificate.notAfter.getTime()];
  // A certificate that is valid for less than that was not backdated.
  const lifeMs = to - from > BACKDATE_MS ? to - from - BACKDATE_MS : to - from;
  return to - lifeMs / 3;
}

/** Renewal is also due if the certificate is not valid yet, because the clock has been set far back. */
export const renewalDue = (certPem: string, nowMs: number): boolean =>
  nowMs > renewalDueMs(certPem) || nowMs < new X509Certificate(certPem).notBefore.getTime();
