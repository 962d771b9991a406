/** What the allocator of cluster IPs and the controllers of ServiceCIDRs and IPAddresses agree on. */
import { parseNetwork, type IpNetwork } from '../base/ip-address.js';
import type { IPAddress, ServiceCIDR } from './types/networking-v1.js';

/** Labels of the IPAddress objects that mirror Services. */
export const MIRROR_LABELS = Object.freeze({ 'ipaddress.kubernetes.io/managed-by': 'ipallocator.k8s.io' });

/** Any other IPAddress reserves its address. */
export const isMirror = ({ metadata }: IPAddress): boolean =>
  Object.entries(MIRROR_LABELS).every(([key, value]) => metadata.labels?.[key] === value);

export const networksOf = ({ spec }: ServiceCIDR): IpNetwork[] =>
  (spec?.cidrs ?? []).flatMap((cidr) => parseNetwork(cidr) ?? []);

/** Whether Services get addresses from it. A new one counts before its controller has seen it, as upstream. */
export const isAllocatable = ({ metadata, status }: ServiceCIDR): boolean =>
  metadata.deletionTimestamp === undefined &&
  !status?.conditions?.some((condition) => condition.type === 'Ready' && condition.status !== 'True');
