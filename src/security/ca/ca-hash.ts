/** Apart from `pem.ts`, so that a witness needs no library for certificates. */
import { createHash, X509Certificate } from 'node:crypto';

/** SHA-256 over a certificate's DER, in base64url: what a token pins. Throws when the text is no certificate. */
export const certificateHash = (certPem: string): string =>
  createHash('sha256').update(new X509Certificate(certPem).raw).digest('base64url');

/** Hashes of replaced CAs that a machine remembers, to recognize the token that it once joined with. */
const MAX_FORMER = 500;

export const withFormerCa = (hashes: readonly string[] | undefined, certPem: string): string[] =>
  [...new Set([...(hashes ?? []), certificateHash(certPem)])].slice(-MAX_FORMER);

export interface KnownCas {
  readonly clusterId: string;
  readonly caCertPem: string;
  readonly formerCaHashes?: readonly string[];
}

/**
 * What a join token is to a machine that has joined already: one for its present keys, one from before a rotation, one
 * for keys that the cluster got while the machine was away, or one of another cluster.
 */
export function tokenStanding(
  { clusterId, caCertPem, formerCaHashes = [] }: KnownCas,
  token: { readonly caHash: string; readonly clusterId?: string },
): 'current' | 'outdated' | 'newer' | 'foreign' {
  if (token.caHash === certificateHash(caCertPem)) return 'current';
  if (formerCaHashes.includes(token.caHash)) return 'outdated';
  return token.clusterId === clusterId ? 'newer' : 'foreign';
}
