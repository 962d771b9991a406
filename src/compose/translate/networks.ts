/** `networks` as NetworkPolicies, and the names that a service has and looks up. */
import { isIP } from 'node:net';
import { DNS_ALIASES, isDnsAlias, MAX_DNS_ALIASES } from '../../api/skein/docker-annotations.js';
import { dns1123Label, dns1123Subdomain } from '../../api/names.js';
import type { NetworkPolicy, NetworkPolicyPeer } from '../../api/types/networking-v1.js';
import { quote } from '../problems.js';
import { child, entriesOf } from '../read/tree.js';
import { definitionOf, present, type Context, type Draft } from './draft.js';
import type { Field } from './field.js';
import { objectName, PROJECT_LABEL, SERVICE_LABEL } from './names.js';
import type { Port } from './ports.js';

export interface Membership {
  readonly networks: ReadonlySet<string>;
  /** Whether one of the networks is shared with other projects. */
  readonly isExternal: boolean;
  /** None of them leads outside. */
  readonly isInternal: boolean;
}

export function membershipOf({ service, context, pod, host }: Draft): Membership {
  if (host) return { networks: new Set(), isExternal: false, isInternal: false };
  const mode = service.get('network_mode').choice('bridge', 'host', 'none');
  const named = service.get('networks').entries();
  if (mode && named.length > 0) throw service.get('networks').error('it cannot be combined with network_mode');
  if (mode === 'host') Object.assign(pod, { hostNetwork: true, dnsPolicy: 'ClusterFirstWithHostNet' });
  if (mode === 'host' || mode === 'none')
    return { networks: new Set(), isExternal: false, isInternal: mode === 'none' };
  const joined: [string, Field][] = named.length > 0 ? named : [['default', service]];
  const definitions = joined.map(([name, field]) => {
    const network =
      name === 'default' ? context.root.get('networks').get(name) : definitionOf(context, 'networks', name, field);
    network.get('driver').choice('bridge', 'overlay');
    network.get('name').text();
    network.get('attachable').flag();
    const isExternal = network.get('external').flag() === true;
    if (isExternal)
      network.warn('services of other projects are reached as SERVICE.NAMESPACE, not by their bare names');
    const isInternal = network.get('internal').flag() === true;
    if (isInternal)
      network.get('internal').warn("a service with no other network cannot reach the machine's own ports");
    return { isExternal, isInternal };
  });
  return {
    networks: new Set(joined.map(([name]) => name)),
    isExternal: definitions.some(({ isExternal }) => isExternal),
    isInternal: definitions.every(({ isInternal }) => isInternal),
  };
}

/** The names that other services give to each service with `links`. */
export function linkedNames({ root }: Context): Map<string, [string, Field][]> {
  const names = new Map<string, [string, Field][]>();
  for (const [, service] of root.get('services').entries()) {
    for (const link of service.get('links').items()) {
      const [target = '', alias] = link.required().split(':');
      if (alias !== undefined) names.set(target, [...(names.get(target) ?? []), [alias, link]]);
    }
  }
  return names;
}

/** Sets how the pod resolves names, and returns those that it has besides the name of its Service. */
export function addNames(draft: Draft, linked: readonly [string, Field][]): string[] {
  const { service, pod } = draft;
  const aliasFields = service
    .get('networks')
    .entries()
    .flatMap(([, network]) => network.get('aliases').items());
  const fields = [service.get('container_name'), service.get('hostname'), ...aliasFields].filter(({ isSet }) => isSet);
  const named: [string, Field][] = [
    [draft.key, service],
    ...linked,
    ...fields.map((field): [string, Field] => [field.required(), field]),
  ];
  for (const [name, field] of named)
    if (!isDnsAlias(name.toLowerCase())) throw field.error(`${quote(name)} is not a valid host name`);
  const names = [...new Set([draft.name, ...named.map(([name]) => name.toLowerCase())])];
  if (names.length > MAX_DNS_ALIASES) throw service.error(`it has more than ${MAX_DNS_ALIASES} names`);
  // Programs bind to their own name, which therefore must lead to the pod and not to its Service.
  if (!pod.hostNetwork) draft.podAnnotations[DNS_ALIASES] = names.join();

  const hostname = service.get('hostname').text();
  if (hostname !== undefined) {
    if (pod.hostNetwork || dns1123Subdomain(hostname).length > 0)
      service.get('hostname').warn('it resolves, but is not the host name inside the container');
    else Object.assign(pod, { hostnameOverride: hostname }, dns1123Label(hostname).length === 0 ? { hostname } : {});
  }
  const hostAliases = service
    .get('extra_hosts')
    .items()
    .flatMap((item) => {
      const [host = '', ip = ''] = item.required().split('=');
      if (isIP(ip)) return [{ ip, hostnames: [host] }];
      if (ip !== 'host-gateway') throw item.error(`${quote(ip)} is not an IP address`);
      item.warn('host-gateway has no effect: a pod may run on any machine');
      return [];
    });
  if (service.get('dns').isSet)
    service.get('dns').warn("these servers are asked only when the cluster's DNS does not answer");
  const dnsConfig = present({
    nameservers: service.get('dns').texts().slice(0, 2),
    searches: service
      .get('dns_search')
      .texts()
      .filter((domain) => domain !== '.'),
    options: service
      .get('dns_opt')
      .texts()
      .map((option) => {
        const [name, value] = option.split(':');
        return present({ name, value });
      }),
  });
  Object.assign(pod, present({ hostAliases }), Object.keys(dnsConfig).length > 0 ? { dnsConfig } : {});
  return names.slice(1);
}

export interface Member extends Membership {
  readonly draft: Draft;
  readonly open: readonly Port[];
}

/** Policies are added only where the networks separate something: most projects have one network. */
export function addPolicies(members: readonly Member[], { project }: Context): void {
  const attached = members.filter(({ draft }) => !draft.pod.hostNetwork);
  // Services of other profiles may be running from an earlier `up`.
  const others = Array.from(project.disabled, ([key, service]) => {
    const names = [...entriesOf(child(service, 'networks'), 'networks').keys()];
    return { name: objectName(key), networks: new Set(names.length > 0 ? names : ['default']) };
  });
  const everyone = [...attached.map(({ draft, networks }) => ({ name: draft.name, networks })), ...others];
  for (const { draft, networks, isExternal, isInternal, open } of attached) {
    const values = everyone
      .filter((other) => [...networks].some((one) => other.networks.has(one)))
      .map(({ name }) => name);
    const limitsIngress = !isExternal && values.length < everyone.length;
    if (!limitsIngress && !isInternal) continue;
    const podSelector = {
      matchLabels: { [PROJECT_LABEL]: objectName(project.name) },
      matchExpressions: [{ key: SERVICE_LABEL, operator: 'In', values }],
    };
    const peers: NetworkPolicyPeer[] = [{ podSelector }];
    const ingress = values.length > 0 ? [{ from: peers }, ...(open.length > 0 ? [{ ports: [...open] }] : [])] : [];
    draft.add<NetworkPolicy>({
      apiVersion: 'networking.k8s.io/v1',
      kind: 'NetworkPolicy',
      metadata: draft.metadata(),
      spec: {
        podSelector: { matchLabels: { ...draft.labels } },
        policyTypes: [...(limitsIngress ? ['Ingress' as const] : []), ...(isInternal ? ['Egress' as const] : [])],
        ...present({
          ingress: limitsIngress ? ingress : undefined,
          egress: isInternal && values.length > 0 ? [{ to: peers }] : undefined,
        }),
      },
    });
  }
}
