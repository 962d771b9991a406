/** Warnings about Services, their endpoints and NetworkPolicies. */
import { parseAddress } from '../../base/ip-address.js';
import type { Endpoints, Service } from '../types/core-v1.js';
import type { EndpointSlice } from '../types/discovery-v1.js';
import type { NetworkPolicy } from '../types/networking-v1.js';
import type { Sent } from '../validation/sent.js';

/** Addresses that mean the same and are spelled otherwise make controllers write for ever. */
export function addressWarnings(text: string | undefined, path: string): string[] {
  const [written, bits] = (text ?? '').trim().split('/');
  const address = parseAddress(written);
  if (address === undefined || address === written) return [];
  const [what, canonical] = bits === undefined ? ['address', address] : ['CIDR value', `${address}/${bits}`];
  return [`${path}: IPv6 ${what} "${text}" should be in RFC 5952 canonical format ("${canonical}")`];
}

export const addressListWarnings = (list: readonly string[] | undefined, path: string): string[] =>
  (list ?? []).flatMap((text, i) => addressWarnings(text, `${path}[${i}]`));

const OLD_HINTS = 'service.kubernetes.io/topology-aware-hints';

export function serviceWarnings({ metadata, spec = {} }: Sent<Service>): string[] {
  const { type, externalName, externalIPs = [], loadBalancerIP } = spec;
  const isHeadless = spec.clusterIP === 'None';
  const hasExternalIps = externalIPs.length > 0;
  return [
    metadata?.annotations?.[OLD_HINTS] !== undefined &&
      `annotation ${OLD_HINTS} is deprecated, please use service.kubernetes.io/topology-mode instead`,
    ...addressListWarnings(spec.clusterIPs, 'spec.clusterIPs'),
    ...addressListWarnings(externalIPs, 'spec.externalIPs'),
    ...addressWarnings(loadBalancerIP, 'spec.loadBalancerIP'),
    ...addressListWarnings(spec.loadBalancerSourceRanges, 'spec.loadBalancerSourceRanges'),
    isHeadless && loadBalancerIP && 'spec.loadBalancerIP is ignored for headless services',
    isHeadless && hasExternalIps && 'spec.externalIPs is ignored for headless services',
    isHeadless && spec.sessionAffinity === 'ClientIP' && 'spec.SessionAffinity is ignored for headless services',
    type === 'ExternalName' && hasExternalIps && 'spec.externalIPs is ignored when spec.type is "ExternalName"',
    type !== 'ExternalName' && externalName && 'spec.externalName is ignored when spec.type is not "ExternalName"',
    hasExternalIps &&
      !isHeadless &&
      type !== 'ExternalName' &&
      'spec.externalIPs is deprecated and may no longer be implemented in some clusters',
    spec.trafficDistribution === 'PreferClose' &&
      'spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"',
  ].filter((text): text is string => Boolean(text));
}

export const endpointsWarnings = ({ subsets = [] }: Sent<Endpoints>): string[] =>
  subsets.flatMap((subset, i) =>
    (['addresses', 'notReadyAddresses'] as const).flatMap((list) =>
      (subset[list] ?? []).flatMap(({ ip }, j) => addressWarnings(ip, `subsets[${i}].${list}[${j}].ip`)),
    ),
  );

export function endpointSliceWarnings({ addressType, endpoints = [] }: Sent<EndpointSlice>): string[] {
  if (addressType === 'FQDN') return ['spec.addressType: FQDN endpoints are deprecated'];
  if (addressType !== 'IPv6') return [];
  return endpoints.flatMap(({ addresses }, i) => addressListWarnings(addresses, `endpoints[${i}].addresses`));
}

export function networkPolicyWarnings({ spec }: Sent<NetworkPolicy>): string[] {
  const lists = [
    ...(spec?.ingress ?? []).map(({ from = [] }, i) => [`spec.ingress[${i}].from`, from] as const),
    ...(spec?.egress ?? []).map(({ to = [] }, i) => [`spec.egress[${i}].to`, to] as const),
  ];
  return lists.flatMap(([path, peers]) =>
    peers.flatMap(({ ipBlock }, j) => [
      ...addressWarnings(ipBlock?.cidr, `${path}[${j}].ipBlock.cidr`),
      ...addressListWarnings(ipBlock?.except, `${path}[${j}].ipBlock.except`),
    ]),
  );
}
