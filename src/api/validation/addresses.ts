/** Rules of fields that hold an IP address or a CIDR. Ambiguous forms are refused, as by Kubernetes' strict IP validation (KEP-4858). */
import { parseAddress, parseNetwork, specialRangeOf, type SpecialRange } from '../../base/ip-address.js';
import type { FieldErrors } from './field-errors.js';

const BAD_IP = 'must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)';
const BAD_CIDR = 'must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)';

const SPECIAL: Readonly<Record<SpecialRange, string>> = {
  unspecified: 'may not be unspecified (0.0.0.0 or ::)',
  loopback: 'may not be in the loopback range (127.0.0.0/8, ::1/128)',
  'link-local': 'may not be in the link-local range (169.254.0.0/16, fe80::/10)',
  multicast: 'may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)',
};

/** Returns the address when it is valid. */
export function validateIp(errors: FieldErrors, field: string, text: string | undefined) {
  const address = parseAddress(text);
  if (address === undefined) errors.invalid(field, text ?? '', BAD_IP);
  return address;
}

/** Returns the network when it is valid. */
export function validateCidr(errors: FieldErrors, field: string, text: string | undefined) {
  const network = parseNetwork(text);
  if (network === undefined) errors.invalid(field, text ?? '', BAD_CIDR);
  return network;
}

/** An address that traffic is sent to from other machines. */
export function validateRoutableIp(errors: FieldErrors, field: string, text: string | undefined): void {
  const address = validateIp(errors, field, text);
  const range = address && specialRangeOf(address);
  if (range) errors.invalid(field, text, SPECIAL[range]);
}
