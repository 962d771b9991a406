/** Keeps a TLS server on the newest certificate and the newest set of CAs. */
import { X509Certificate } from 'node:crypto';
import type { Server, TLSSocket } from 'node:tls';
import type { TlsMaterial, TlsRenewals } from '../../base/tls.js';

const END = '-----END CERTIFICATE-----';

/** The certificates of a PEM bundle, each as PEM. */
export const certificatesIn = (bundle: string): string[] =>
  bundle
    .split(END)
    .slice(0, -1)
    .map((part) => `${part.trimStart()}${END}`);

export const bundleOf = (certificates: readonly string[]): string =>
  certificates.map((pem) => pem.trimEnd()).join('\n');

/**
 * Open connections continue through a renewal. A client certificate is verified only in the handshake, though, so when
 * a CA is dropped, the connections that it vouched for are closed. Returns a function that stops following.
 */
export function followRenewals(server: Server, firstCa: string, renewals: TlsRenewals | undefined): () => void {
  if (!renewals) return () => undefined;
  const verified = new Set<TLSSocket>();
  let trusted = certificatesIn(firstCa);
  /** Set once a CA was dropped. */
  let remaining: readonly X509Certificate[] | undefined;
  const check = (socket: TLSSocket) => {
    if (!remaining) return;
    // The check uses the signature, not the issuer's name, because the old CA can sign an intermediate with any name.
    const { raw } = (socket.getPeerCertificate() as { readonly raw?: Buffer } | null) ?? {};
    const certificate = raw && new X509Certificate(raw);
    if (!remaining.some(({ publicKey }) => certificate?.verify(publicKey))) socket.destroy();
  };
  server.prependListener('secureConnection', (socket: TLSSocket) => {
    if (!socket.authorized) return;
    verified.add(socket);
    socket.once('close', () => verified.delete(socket));
    // The handshake may have begun before the CA was dropped. The check waits for the next tick, so that the server has
    // set the socket up.
    if (remaining) process.nextTick(check, socket);
  });
  const renew = (next: TlsMaterial) => {
    server.setSecureContext(next);
    const before = trusted;
    trusted = certificatesIn(next.ca);
    if (!remaining && before.every((pem) => trusted.includes(pem))) return;
    remaining = trusted.map((pem) => new X509Certificate(pem));
    for (const socket of verified) check(socket);
  };
  // The CAs may have changed since the server's options were made.
  if (renewals.tls && renewals.tls.ca !== firstCa) renew(renewals.tls);
  return renewals.onRenewal(renew);
}
