/**
 * Trusts a CA bundle by the rules of Go's `crypto/x509`, which Kubernetes software is written for. Every certificate in
 * it is a trust anchor, even an intermediate CA or the server's own, and a block that cannot be parsed is skipped.
 * By default OpenSSL requires a self-signed root, and stops reading at the first bad block.
 */

export interface Trust {
  readonly ca?: string[];
  readonly allowPartialTrustChain?: boolean;
}

/** The options of a TLS client. Without a bundle the system's CAs apply; one without certificates trusts nobody. */
export function trusting(...bundles: readonly (string | undefined)[]): Trust {
  // Node.js parses each element separately, and ignores those that fail.
  const ca = bundles.flatMap((bundle) => (bundle ? bundle.split(/^(?=-----BEGIN )/m) : []));
  return ca.length > 0 ? { ca, allowPartialTrustChain: true } : {};
}
