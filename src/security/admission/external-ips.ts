/**
 * ExternalIPs: a port of an external IP belongs to the namespace that claimed it first. Kubernetes has no such rule, so
 * there any Service can take the traffic of another (CVE-2020-8554). The proxy checks again, for stored objects and for
 * the merge after a partition.
 *
 * An external IP also captures what pods and nodes send to that address. So a namespace that Pod Security confines may
 * add only the addresses of nodes, and those that it is allowed.
 */
import { parseAddress, type IpAddress } from '../../base/ip-address.js';
import { invalid } from '../../api/errors.js';
import { annotatedList } from '../../api/skein/docker-annotations.js';
import { ALLOWED_ADDRESSES } from '../../api/skein/machine-access.js';
import type { Node, Service } from '../../api/types/core-v1.js';
import type { AdmissionLookups, AdmissionPlugin } from './admission.js';
import { policyOf } from './pod-security/policy.js';

const portsOf = (service: Service | undefined) =>
  new Set((service?.spec?.ports ?? []).map(({ port, protocol = 'TCP' }) => `${port}/${protocol}`));
const externalIpsOf = (service: Service | undefined) =>
  (service?.spec?.externalIPs ?? []).flatMap((ip) => parseAddress(ip) ?? []);
const addressesOf = (service: Service) => [
  ...externalIpsOf(service),
  ...(service.status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => parseAddress(ip) ?? []),
];

function foreignAmong(ips: readonly IpAddress[], namespace: string, lookups: AdmissionLookups): string | undefined {
  const metadata = lookups.get('', 'namespaces', '', namespace)?.metadata ?? {};
  if (ips.length === 0 || policyOf(metadata.labels).enforce.level === 'privileged') return undefined;
  const nodes = (lookups.list('', 'nodes') as readonly Node[]).flatMap(({ status }) => status?.addresses ?? []);
  const own = [...nodes.map(({ address }) => address), ...annotatedList(metadata, ALLOWED_ADDRESSES)];
  const allowed = new Set(own.map(parseAddress));
  return ips.find((ip) => !allowed.has(ip));
}

const refusal = (name: string, ip: string | undefined, why: string) =>
  invalid({ group: '', kind: 'Service' }, name, [
    { type: 'FieldValueInvalid', field: 'spec.externalIPs', message: `Invalid value: "${ip}": ${why}` },
  ]);

export const externalIps: AdmissionPlugin = {
  name: 'ExternalIPs',
  handles: ({ operation, group, resource, subresource }) =>
    operation !== 'DELETE' && resource === 'services' && group === '' && subresource === '',
  validate({ object, oldObject, namespace, name }, lookups) {
    const [service, old] = [object, oldObject] as (Service | undefined)[];
    const ips = new Set(externalIpsOf(service));
    if (ips.size === 0) return;
    const [ports, oldPorts, oldIps] = [portsOf(service), portsOf(old), new Set(externalIpsOf(old))];
    const added = [...ips].filter((ip) => !oldIps.has(ip));
    const foreign = foreignAmong(added, namespace, lookups);
    if (foreign !== undefined)
      throw refusal(
        name,
        foreign,
        `no node has this address; an administrator can allow it with the namespace's annotation ${ALLOWED_ADDRESSES}`,
      );
    for (const other of lookups.list('', 'services') as readonly Service[]) {
      if (other.metadata.namespace === namespace) continue;
      const sharedIps = addressesOf(other).filter((ip) => ips.has(ip));
      if (sharedIps.length === 0) continue;
      const sharedPorts = [...portsOf(other)].filter((port) => ports.has(port));
      // A conflict that was stored earlier does not block other changes.
      const newIp = sharedIps.find((ip) => !oldIps.has(ip));
      const port = newIp === undefined ? sharedPorts.find((one) => !oldPorts.has(one)) : sharedPorts[0];
      if (port === undefined) continue;
      throw refusal(
        name,
        newIp ?? sharedIps[0],
        `port ${port} of this address is used by a Service in another namespace`,
      );
    }
  },
};
