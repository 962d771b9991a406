/** Rules of Endpoints and EndpointSlices. */
import { inNetwork, ipFamilyOf, parseAddress, requireNetwork } from '../../base/ip-address.js';
import { dns1123Label, dns1123Subdomain, labelValue, portNumber, qualifiedName } from '../names.js';
import type { EndpointAddress, Endpoints } from '../types/core-v1.js';
import type { Endpoint, EndpointSlice } from '../types/discovery-v1.js';
import { validateRoutableIp } from './addresses.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';

const PROTOCOLS = ['SCTP', 'TCP', 'UDP'];
/** Upstream's limits of an EndpointSlice. */
const MAX_ENDPOINTS = 1000;
const MAX_SLICE_PORTS = 20_000;
const MAX_ADDRESSES = 100;
const MAX_HINTS = 8;

/**
 * Unlike upstream, addresses of 127.64.0.0/10 are taken: pods of the `process` runtime have them, and the userspace
 * proxy serves them on the machine where they mean something.
 */
const PROCESS_PODS = requireNetwork('127.64.0.0/10');

function validateAddress(errors: FieldErrors, field: string, ip: string | undefined): void {
  const address = parseAddress(ip);
  if (address === undefined || !inNetwork(address, PROCESS_PODS)) validateRoutableIp(errors, field, ip);
}

function validateEndpointAddress(errors: FieldErrors, at: string, address: Sent<EndpointAddress>): void {
  validateAddress(errors, `${at}.ip`, address.ip);
  errors.optionalName(`${at}.hostname`, address.hostname, dns1123Label);
  errors.givenName(`${at}.nodeName`, address.nodeName, dns1123Subdomain);
}

export function validateEndpoints(errors: FieldErrors, { subsets = [] }: Sent<Endpoints>): void {
  subsets.forEach(({ addresses = [], notReadyAddresses = [], ports = [] }, index) => {
    const at = `subsets[${index}]`;
    if (addresses.length === 0 && notReadyAddresses.length === 0) {
      errors.required(at, 'must specify `addresses` or `notReadyAddresses`');
    }
    addresses.forEach((address, i) => validateEndpointAddress(errors, `${at}.addresses[${i}]`, address));
    notReadyAddresses.forEach((address, i) =>
      validateEndpointAddress(errors, `${at}.notReadyAddresses[${i}]`, address),
    );
    ports.forEach(({ name, port = 0, protocol, appProtocol }, i) => {
      const field = `${at}.ports[${i}]`;
      if (name || ports.length > 1) errors.requiredName(`${field}.name`, name, dns1123Label);
      for (const detail of portNumber(port)) errors.invalid(`${field}.port`, port, detail);
      errors.oneOf(`${field}.protocol`, protocol, PROTOCOLS);
      errors.givenName(`${field}.appProtocol`, appProtocol, qualifiedName);
    });
  });
}

function validateHints(errors: FieldErrors, at: string, hints: Sent<Endpoint>['hints']): void {
  for (const [list, rule] of [
    ['forZones', labelValue],
    ['forNodes', dns1123Subdomain],
  ] as const) {
    const names = (hints?.[list] ?? []).map(({ name = '' }) => name);
    const fieldOf = (index: number) => `${at}.${list}[${index}].name`;
    if (names.length > MAX_HINTS) errors.tooMany(`${at}.${list}`, names.length, MAX_HINTS);
    errors.unique(names, fieldOf);
    names.forEach((name, index) => errors.check(fieldOf(index), name, rule));
  }
}

function validateEndpoint(errors: FieldErrors, at: string, endpoint: Sent<Endpoint>, addressType = ''): void {
  const { addresses = [] } = endpoint;
  const field = `${at}.addresses`;
  if (addresses.length === 0) errors.required(field, 'must contain at least 1 address');
  if (addresses.length > MAX_ADDRESSES) errors.tooMany(field, addresses.length, MAX_ADDRESSES);
  addresses.forEach((address, index) => {
    if (addressType === 'FQDN') errors.check(`${field}[${index}]`, address, dns1123Subdomain);
    if (addressType !== 'IPv4' && addressType !== 'IPv6') return;
    const parsed = parseAddress(address);
    if (parsed && ipFamilyOf(parsed) !== addressType)
      errors.invalid(field, address, `must be an ${addressType} address`);
    validateAddress(errors, `${field}[${index}]`, address);
  });
  errors.givenName(`${at}.nodeName`, endpoint.nodeName, dns1123Subdomain);
  errors.givenName(`${at}.hostname`, endpoint.hostname, dns1123Label);
  validateHints(errors, `${at}.hints`, endpoint.hints);
}

export function validateEndpointSlice(errors: FieldErrors, slice: Sent<EndpointSlice>): void {
  const { addressType, endpoints = [], ports = [] } = slice;
  errors.requiredOneOf('addressType', addressType, ['FQDN', 'IPv4', 'IPv6']);
  if (endpoints.length > MAX_ENDPOINTS) errors.tooMany('endpoints', endpoints.length, MAX_ENDPOINTS);
  endpoints.forEach((endpoint, index) => validateEndpoint(errors, `endpoints[${index}]`, endpoint, addressType));
  if (ports.length > MAX_SLICE_PORTS) errors.tooMany('ports', ports.length, MAX_SLICE_PORTS);
  errors.unique(
    ports.map(({ name = '' }) => name),
    (index) => `ports[${index}].name`,
  );
  ports.forEach(({ name, protocol, appProtocol }, index) => {
    errors.optionalName(`ports[${index}].name`, name, dns1123Label);
    errors.oneOf(`ports[${index}].protocol`, protocol, PROTOCOLS);
    errors.givenName(`ports[${index}].appProtocol`, appProtocol, qualifiedName);
  });
}

export function validateEndpointSliceUpdate(
  errors: FieldErrors,
  slice: Sent<EndpointSlice>,
  old: Sent<EndpointSlice>,
): void {
  if (slice.addressType !== old.addressType) errors.immutable('addressType', slice.addressType ?? '');
}
