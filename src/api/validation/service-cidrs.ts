/** Rules of ServiceCIDR and IPAddress. Both name addresses in their canonical form only. */
import { parseAddress, parseNetwork } from '../../base/ip-address.js';
import { dns1123Subdomain, pathSegmentName, type NameCheck } from '../names.js';
import { semanticEqual } from '../strategy/equality.js';
import type { IPAddress, ServiceCIDR } from '../types/networking-v1.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';

const hasLeadingZeros = (text: string) => !text.includes(':') && /(?:^|[./])0\d/.test(text);

export const ipAddressName: NameCheck = (name) => {
  const canonical = parseAddress(name);
  if (canonical !== undefined) return canonical === name ? [] : [`must be in canonical form ("${canonical}")`];
  return [
    hasLeadingZeros(name)
      ? 'must not have leading 0s'
      : 'must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)',
  ];
};

const canonicalCidr: NameCheck = (text) => {
  const canonical = parseNetwork(text);
  if (canonical === undefined) {
    if (hasLeadingZeros(text)) return ['must not have leading 0s in IP or prefix length'];
    return ['must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)'];
  }
  const isNetwork = parseAddress(text.split('/')[0]) === canonical.split('/')[0];
  if (!isNetwork) return ['must not have bits set beyond the prefix length'];
  return canonical === text ? [] : [`must be in canonical form ("${canonical}")`];
};

export function validateServiceCidr(errors: FieldErrors, { spec }: Sent<ServiceCIDR>): void {
  const { cidrs = [] } = spec ?? {};
  if (cidrs.length === 0) errors.required('spec.cidrs', 'at least one CIDR required');
  if (cidrs.length > 2) return errors.invalid('spec.cidrs', cidrs, 'may only hold up to 2 values');
  for (const [i, cidr] of cidrs.entries()) errors.check(`spec.cidrs[${i}]`, cidr, canonicalCidr);
  const [first, second] = cidrs.map(parseNetwork);
  if (cidrs.length === 2 && (!first || !second || first.includes(':') === second.includes(':'))) {
    const text = 'may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64';
    errors.invalid('spec.cidrs', cidrs, text);
  }
}

/** The only change is a second family. */
export function validateServiceCidrUpdate(
  errors: FieldErrors,
  { spec }: Sent<ServiceCIDR>,
  old: Sent<ServiceCIDR>,
): void {
  const [cidrs, before] = [spec?.cidrs ?? [], old.spec?.cidrs ?? []];
  if (cidrs.length < before.length || cidrs.length > 2) return errors.immutable('spec.cidrs', cidrs);
  for (const [i, cidr] of before.entries()) if (cidrs[i] !== cidr) errors.immutable(`spec.cidrs[${i}]`, cidrs[i]);
}

export function validateIpAddress(errors: FieldErrors, { spec }: Sent<IPAddress>): void {
  const at = 'spec.parentRef';
  if (spec?.parentRef === undefined) return errors.required(at);
  const { group, resource, name, namespace } = spec.parentRef;
  errors.optionalName(`${at}.group`, group, dns1123Subdomain);
  errors.requiredName(`${at}.resource`, resource, pathSegmentName);
  errors.requiredName(`${at}.name`, name, pathSegmentName);
  errors.optionalName(`${at}.namespace`, namespace, pathSegmentName);
}

export function validateIpAddressUpdate(errors: FieldErrors, { spec }: Sent<IPAddress>, old: Sent<IPAddress>): void {
  if (!semanticEqual(spec?.parentRef, old.spec?.parentRef)) errors.immutable('spec.parentRef', spec?.parentRef);
}
