/**
 * ExternalIPs: a port of an external IP belongs to the namespace that claimed it first. Kubernetes has no such rule, so
 * there any Service can take the traffic of another (CVE-2020-8554). The proxy checks again, for stored objects and for
 * the merge after a partition.
 */
import { parseAddress } from '../../base/ip-address.js';
import { invalid } from '../../api/errors.js';
import type { Service } from '../../api/types/core-v1.js';
import type { AdmissionPlugin } from './admission.js';

const portsOf = (service: Service | undefined) =>
  new Set((service?.spec?.ports ?? []).map(({ port, protocol = 'TCP' }) => `${port}/${protocol}`));
const externalIpsOf = (service: Service | undefined) =>
  (service?.spec?.externalIPs ?? []).flatMap((ip) => parseAddress(ip) ?? []);
const addressesOf = (service: Service) => [
  ...externalIpsOf(service),
  ...(service.status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => parseAddress(ip) ?? []),
];

export const externalIps: AdmissionPlugin = {
  name: 'ExternalIPs',
  handles: ({ operation, group, resource, subresource }) =>
    operation !== 'DELETE' && resource === 'services' && group === '' && subresource === '',
  validate({ object, oldObject, namespace, name }, lookups) {
    const [service, old] = [object, oldObject] as (Service | undefined)[];
    const ips = new Set(externalIpsOf(service));
    if (ips.size === 0) return;
    const [ports, oldPorts, oldIps] = [portsOf(service), portsOf(old), new Set(externalIpsOf(old))];
    for (const other of lookups.list('', 'services') as readonly Service[]) {
      if (other.metadata.namespace === namespace) continue;
      const sharedIps = addressesOf(other).filter((ip) => ips.has(ip));
      if (sharedIps.length === 0) continue;
      const sharedPorts = [...portsOf(other)].filter((port) => ports.has(port));
      // A conflict that was stored earlier does not block other changes.
      const newIp = sharedIps.find((ip) => !oldIps.has(ip));
      const port = newIp === undefined ? sharedPorts.find((one) => !oldPorts.has(one)) : sharedPorts[0];
      if (port === undefined) continue;
      const message = `Invalid value: "${newIp ?? sharedIps[0]}": port ${port} of this address is used by a Service in another namespace`;
      throw invalid({ group: '', kind: 'Service' }, name, [
        { type: 'FieldValueInvalid', field: 'spec.externalIPs', message },
      ]);
    }
  },
};
