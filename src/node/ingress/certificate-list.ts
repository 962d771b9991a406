/** Turns certificates into the entries of HAProxy's `crt-list` files. Pure. */
import { digest } from './backends.js';
import { conf, hostname, identifier, joined, pem, type Fragment } from './emitter.js';
import { certificateOwner, type Certificate } from './routes.js';

/** An entry's file is named after its content and its hosts, so any change adds one entry and removes another. */
export interface CertificateEntry {
  readonly owner: string;
  readonly port: number;
  readonly file: Fragment;
  readonly pem: Fragment;
  /** The line in the list: the file and its SNI filters. */
  readonly line: Fragment;
}

/** A line holds at most 64 KiB, and a host name at most 253 bytes. */
const FILTERS_PER_LINE = 250;

const isWildcard = (host: string) => host.startsWith('*');

/** Each host keeps the first certificate of each key type. */
export function certificateEntries(certificates: readonly Certificate[]): CertificateEntry[] {
  const taken = new Set<string>();
  const exactHosts = new Map<string, Set<string>>();
  const distinct = certificates.map((certificate) => {
    const { port, keyType } = certificate;
    const hosts = certificate.hosts.filter((host) => {
      const key = `${port} ${keyType} ${host}`;
      return !taken.has(key) && taken.add(key);
    });
    for (const host of hosts.filter((one) => !isWildcard(one))) {
      const wildcard = `${port} ${host.replace(/^[^.]+/, '*')}`;
      exactHosts.set(wildcard, (exactHosts.get(wildcard) ?? new Set<string>()).add(host));
    }
    return { certificate, hosts };
  });
  return distinct.flatMap(({ certificate, hosts }) => {
    const { port, keyType } = certificate;
    const exact = hosts.filter((host) => !isWildcard(host)).map(hostname);
    const lines = Array.from({ length: Math.ceil(exact.length / FILTERS_PER_LINE) }, (_, i) =>
      joined(exact.slice(i * FILTERS_PER_LINE, (i + 1) * FILTERS_PER_LINE)),
    );
    for (const wildcard of hosts.filter(isWildcard)) {
      // HAProxy prefers an ECDSA wildcard to the RSA certificate of the host itself, unless the host is excluded.
      const excluded = [...(exactHosts.get(`${port} ${wildcard}`) ?? [])]
        .filter((host) => !taken.has(`${port} ${keyType} ${host}`))
        .slice(0, FILTERS_PER_LINE);
      lines.push(joined([hostname(wildcard), ...excluded.map((host) => conf`!${hostname(host)}`)]));
    }
    return lines.map((filters) => {
      const file = identifier(`${digest([port, certificate.pem, filters.text])}.pem`);
      return {
        owner: certificateOwner(certificate),
        port,
        file,
        pem: pem(certificate.pem),
        line: conf`${file} ${filters}`,
      };
    });
  });
}

export const listFile = (port: number): Fragment => conf`certificates-${port}.list`;
