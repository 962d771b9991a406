/**
 * Rules of fields that hold an IP address or a CIDR. Ambiguous forms are refused, as by Kubernetes' strict IP
 * validation (KEP-4858).
 */
import { firstAddress, parseAddress, parseNetwork, specialRangeOf, type SpecialRange } from '../../base/ip-address.js';
import type { FieldErrors } from './field-errors.js';

const BAD_IP = 'must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)';
const BAD_CIDR = 'must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)';

const SPECIAL: Readonly<Record<Exclude<SpecialRange, 'unspecified'>, string>> = {
  loopback: 'may not be in the loopback range (127.0.0.0/8, ::1/128)',
  'link-local': 'may not be in the link-local range (169.254.0.0/16, fe80::/10)',
  multicast: 'may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)',
};

const MAPPED = 'must not be an IPv4-mapped IPv6 address';

const withoutLeadingZeros = (text: string) => text.replace(/(^|[./])0+(?=\d)/g, '$1');
const isMapped = (text: string) => /^::ffff:/i.test(text) && parseAddress(text.slice('::ffff:'.length)) !== undefined;

function whyNoIp(text: string): string {
  if (parseAddress(withoutLeadingZeros(text))) return 'must not have leading 0s';
  return isMapped(text) ? MAPPED : BAD_IP;
}

/** Returns the address when it is valid. */
export function validateIp(errors: FieldErrors, field: string, text = '') {
  const address = parseAddress(text);
  if (address === undefined) errors.invalid(field, text, whyNoIp(text));
  return address;
}

/** Returns the network when it can be parsed. */
export function validateCidr(errors: FieldErrors, field: string, text = '') {
  const network = parseNetwork(text);
  if (network === undefined) {
    const hasZeros = parseNetwork(withoutLeadingZeros(text)) !== undefined;
    errors.invalid(field, text, hasZeros ? 'must not have leading 0s in IP or prefix length' : BAD_CIDR);
  } else if (parseAddress(text.split('/')[0]) !== firstAddress(network)) {
    errors.invalid(field, text, 'must not have bits set beyond the prefix length');
  }
  return network;
}

/** An address that traffic is sent to from other machines. */
export function validateRoutableIp(errors: FieldErrors, field: string, text: string | undefined): void {
  const address = validateIp(errors, field, text);
  const range = address && specialRangeOf(address);
  if (range) errors.invalid(field, text, range === 'unspecified' ? `may not be unspecified (${text})` : SPECIAL[range]);
}

/** A list of addresses or networks, such as `podIPs`, has one of each family at most. */
export function validateDualStack(
  errors: FieldErrors,
  field: string,
  texts: readonly string[],
  what: 'IP' | 'CIDR',
): void {
  if (new Set(texts.map((text) => text.includes(':'))).size === texts.length) return;
  errors.invalid(field, texts, `may specify no more than one ${what} for each IP family`);
}
