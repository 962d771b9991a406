/** The names that a service has and looks up. */
import { isIP } from 'node:net';
import { DNS_ALIASES, isDnsAlias, MAX_DNS_ALIASES, NODE_ALIASES } from '../../api/skein/docker-annotations.js';
import { dns1123Label, dns1123Subdomain } from '../../api/names.js';
import { quote } from '../problems.js';
import { present, type Context, type Draft } from './draft.js';
import type { Field } from './field.js';
import type { Membership } from './membership.js';
import { hasDirectNames } from './service-options.js';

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

const isAlone = ({ context: { root, project } }: Draft, { networks }: Membership) =>
  root.get('services').entries().length + project.disabled.size === 1 && !networks.some(({ isShared }) => isShared);

/** A resolver asks its servers in turn, so only a service that needs no name of the cluster can have its own. */
function nameServersOf({ service, pod }: Draft, needsNoNames: boolean): string[] {
  const field = service.get('dns');
  const servers = field.texts();
  if (servers.length === 0) return servers;
  if (needsNoNames) {
    pod.dnsPolicy = 'None';
    return servers.slice(0, 3);
  }
  field.warn("the cluster's DNS, which forwards to the machine's resolver, is asked before these servers", 'exposure');
  return servers.slice(0, 2);
}

/** Sets how the pod resolves names, and returns those that it has besides the name of its Service. */
export function addNames(draft: Draft, linked: readonly [string, Field][], membership: Membership): string[] {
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
  // Direct names do so by DNS, where an entry in /etc/hosts would hide the other replicas.
  const findsReplicas = hasDirectNames(service) && (draft.run.replicas > 1 || draft.run.mode === 'global');
  if (!pod.hostNetwork && !findsReplicas) draft.podAnnotations[DNS_ALIASES] = names.join();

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
      if (isDnsAlias(host.toLowerCase())) draft.annotate(NODE_ALIASES, host);
      else item.warn(`has no effect: ${quote(host)} is not a host name`);
      return [];
    });
  const dnsConfig = present({
    nameservers: nameServersOf(draft, pod.hostNetwork === true || (isAlone(draft, membership) && !findsReplicas)),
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
