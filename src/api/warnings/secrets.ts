/** Warnings about a TLS Secret that no server could use, in the words of Go's `tls.X509KeyPair`. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import type { Secret } from '../types/core-v1.js';
import type { Sent } from '../validation/sent.js';

const decoded = (base64 = '') => Buffer.from(base64, 'base64').toString('latin1');

export function secretWarnings({ type, data }: Sent<Secret>): string[] {
  if (type !== 'kubernetes.io/tls') return [];
  const [certificate, key] = [decoded(data?.['tls.crt']), decoded(data?.['tls.key'])];
  if (!certificate.includes('-----BEGIN ')) return ['tls: failed to find any PEM data in certificate input'];
  if (!key.includes('-----BEGIN ')) return ['tls: failed to find any PEM data in key input'];
  // Deriving the key of an encrypted one takes as long as its sender likes.
  if (key.includes('ENCRYPTED')) return ['tls: failed to parse private key'];
  try {
    const matches = new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key));
    return matches ? [] : ['tls: private key does not match public key'];
  } catch {
    return ['tls: failed to parse the certificate or the private key'];
  }
}
