/** Rules of the cluster IPs and address families of a Service. */
import type { DeepReadonly } from '../object.js';
import type { Service } from '../types/core-v1.js';
import { validateIp } from './addresses.js';
import type { FieldErrors } from './field-errors.js';

type Spec = NonNullable<DeepReadonly<Service>['spec']>;

const IPS = 'spec.clusterIPs';
const FAMILIES = 'spec.ipFamilies';
const POLICY = 'spec.ipFamilyPolicy';
const isIpv6 = (ip: string) => ip.includes(':');

export function validateServiceFamilies(errors: FieldErrors, spec: Spec): void {
  const { type, clusterIP = '', clusterIPs = [], ipFamilies = [], ipFamilyPolicy } = spec;
  if (type === 'ExternalName') {
    const text = 'may not be set for ExternalName services';
    if (clusterIP !== '' || clusterIPs.length > 0) errors.forbidden(IPS, text);
    if (ipFamilies.length > 0) errors.forbidden(FAMILIES, text);
    if (ipFamilyPolicy !== undefined) errors.forbidden(POLICY, text);
    return;
  }
  const before = errors.list.length;
  if (clusterIPs.length > 0 && (clusterIP === '' || clusterIPs[0] !== clusterIP)) {
    const text =
      clusterIP === '' ? 'must be empty when `clusterIP` is not specified' : 'first value must match `clusterIP`';
    errors.invalid(IPS, clusterIPs, text);
  }
  const seen = new Set<string>();
  ipFamilies.forEach((family, index) => {
    errors.oneOf(`${FAMILIES}[${index}]`, family, ['IPv4', 'IPv6']);
    if (seen.has(family)) errors.duplicate(`${FAMILIES}[${index}]`, family);
    seen.add(family);
  });
  errors.oneOf(POLICY, ipFamilyPolicy, ['PreferDualStack', 'RequireDualStack', 'SingleStack']);
  clusterIPs.forEach((ip, index) => {
    if (ip === 'None') {
      if (clusterIPs.length > 1) errors.invalid(`${IPS}[${index}]`, ip, "'None' must be the first and only value");
      if (type === 'NodePort' || type === 'LoadBalancer') {
        errors.invalid(`${IPS}[0]`, ip, `may not be set to 'None' for ${type} services`);
      }
    } else validateIp(errors, `${IPS}[${index}]`, ip);
  });
  if (clusterIPs.length > 2) errors.invalid(IPS, clusterIPs, 'may only hold up to 2 values');
  if (errors.list.length > before || clusterIPs[0] === 'None') return;
  const [first = '', second] = clusterIPs;
  if (second !== undefined && isIpv6(first) === isIpv6(second)) {
    errors.invalid(IPS, clusterIPs, 'may specify no more than one IP for each IP family');
    return;
  }
  for (const [index, ip] of clusterIPs.entries()) {
    const family = ipFamilies[index];
    if (family === undefined || (family === 'IPv6') === isIpv6(ip)) continue;
    errors.invalid(`${IPS}[${index}]`, ip, `expected an ${family} value as indicated by \`ipFamilies[${index}]\``);
  }
}

/** The first family and IP are immutable; the second ones are added and removed with the policy. */
export function validateFamiliesUpdate(errors: FieldErrors, spec: Spec, old: Spec): void {
  if (spec.type === 'ExternalName' || old.type === 'ExternalName') return;
  const isHeadless = (one: Spec) => one.clusterIP === 'None';
  if (isHeadless(spec) && isHeadless(old)) return;
  const oldIps = old.clusterIPs ?? (old.clusterIP ? [old.clusterIP] : []);
  keepsFirst(errors, IPS, 'clusterIP', spec.clusterIPs ?? [], oldIps, spec.ipFamilyPolicy);
  if (isHeadless(spec) || isHeadless(old)) return;
  keepsFirst(errors, FAMILIES, 'ipFamily', spec.ipFamilies ?? [], old.ipFamilies ?? [], spec.ipFamilyPolicy);
}

function keepsFirst(
  errors: FieldErrors,
  field: string,
  what: string,
  now: readonly string[],
  before: readonly string[],
  policy: string | undefined,
): void {
  if (before.length === 0) return;
  if (now.length === 0) {
    errors.invalid(`${field}[0]`, now, `primary ${what} can not be unset`);
    return;
  }
  const compared = now.length === before.length ? before.length : 1;
  for (let index = 0; index < compared; index++) {
    if (now[index] !== before[index]) errors.invalid(`${field}[${index}]`, now, 'may not change once set');
  }
  if (now.length < before.length && policy !== 'SingleStack') {
    errors.invalid(POLICY, policy, `must be set to 'SingleStack' when releasing the secondary ${what}`);
  }
}
