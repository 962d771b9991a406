/**
 * Which Secrets are to hold certificates of an ACME issuer: those of objects with the annotation
 * `kubernetes.io/tls-acme: "true"`. Pure.
 */
import { asksForCertificates } from '../../../../api/gateway/certificate-requests.js';
import type { KubeObject } from '../../../../api/object.js';
import type { MayUseHost } from '../../../../api/gateway/host-owners.js';
import { providerFor, type DnsProvider } from '../../../../dns-providers/settings.js';
import { type TlsUser } from '../../../../api/gateway/tls-users.js';

export interface WantedCertificate {
  readonly namespace: string;
  readonly secretName: string;
  /** Sorted, each once, and none that a wildcard among them covers. */
  readonly hosts: readonly string[];
  /** The hosts that can be validated by DNS-01, with their providers. */
  readonly byDns: ReadonlyMap<string, DnsProvider>;
  /** The objects on which the outcome is reported. */
  readonly owners: readonly KubeObject[];
}

export interface Wanted {
  /** Certificates by `namespace/secretName`. */
  readonly certificates: ReadonlyMap<string, WantedCertificate>;
  readonly problems: readonly { readonly object: KubeObject; readonly message: string }[];
}

export function wantedCertificates(
  users: readonly TlsUser[],
  mayUse: MayUseHost,
  providers: readonly DnsProvider[],
): Wanted {
  const certificates = new Map<string, WantedCertificate>();
  const problems: { object: KubeObject; message: string }[] = [];
  for (const { object, secretName, hosts } of users.filter((user) => asksForCertificates(user.object))) {
    const problem = (message: string) => problems.push({ object, message });
    const namespace = object.metadata.namespace ?? '';
    const usable: string[] = [];
    const byDns = new Map<string, DnsProvider>();
    for (const host of hosts) {
      const provider = providerFor(providers, 'certificates', namespace, host);
      if (!isPublicName(host.replace(/^\*\./, ''))) problem(`"${host}" is not a public DNS name`);
      else if (!mayUse(namespace, host)) problem(`${host} belongs to another namespace`);
      else if (host.startsWith('*.') && !provider)
        problem(`${host}: a wildcard certificate needs a DNS provider that allows this domain for this namespace`);
      else {
        usable.push(host);
        if (provider) byDns.set(host, provider);
      }
    }
    if (hosts.length === 0) problem('there is no host to get a certificate for');
    if (!secretName) problem('no Secret in this namespace is named for the certificate');
    if (!secretName || usable.length === 0) continue;
    const key = `${namespace}/${secretName}`;
    const before = certificates.get(key);
    certificates.set(key, {
      namespace,
      secretName,
      hosts: [...new Set([...(before?.hosts ?? []), ...usable])].toSorted(),
      byDns: new Map([...(before?.byDns ?? []), ...byDns]),
      owners: [...(before?.owners ?? []), object],
    });
  }
  for (const [key, certificate] of certificates) certificates.set(key, withoutCovered(certificate));
  return { certificates, problems };
}

/** Let's Encrypt refuses an order that has a wildcard and a name directly below it. */
function withoutCovered(certificate: WantedCertificate): WantedCertificate {
  const all = new Set(certificate.hosts);
  const isNeeded = (host: string) => host.startsWith('*.') || !all.has(`*${host.slice(host.indexOf('.'))}`);
  return {
    ...certificate,
    hosts: certificate.hosts.filter(isNeeded),
    byDns: new Map([...certificate.byDns].filter(([host]) => isNeeded(host))),
  };
}

/** A name with a dot, and no address. */
const isPublicName = (host: string) =>
  /^([a-z0-9]([-a-z0-9]*[a-z0-9])?\.)+[a-z]([-a-z0-9]*[a-z0-9])?$/.test(host) && host.length <= 253;
