/**
 * Which address families a Service has, given its policy and what the cluster offers; the rules are those of upstream's
 * registry (`core/service`). A Service gains or loses its second family only through its own fields, never because the
 * cluster changed.
 */
import { FieldErrors } from '../../api/validation/field-errors.js';
import { validateServiceFamilies } from '../../api/validation/service-families.js';
import { invalid } from '../../api/errors.js';
import type { ServiceSpec } from '../../api/types/core-v1.js';

export type Family = 'IPv4' | 'IPv6';

export const familyOf = (ip: string): Family => (ip.includes(':') ? 'IPv6' : 'IPv4');
const otherThan = (family: string | undefined): Family => (family === 'IPv6' ? 'IPv4' : 'IPv6');

const POLICY = 'spec.ipFamilyPolicy';
const isSame = (a: readonly string[] | undefined, b: readonly string[] | undefined) =>
  (a ?? []).join() === (b ?? []).join();
const isShorter = (a: readonly string[] | undefined, b: readonly string[] | undefined) =>
  (a ?? []).length > 0 && (a ?? []).length < (b ?? []).length;

/** Sets `ipFamilyPolicy` and `ipFamilies`, and drops a second cluster IP that is given up. Throws an `ApiError`. */
export function settleFamilies(
  spec: ServiceSpec,
  old: ServiceSpec | undefined,
  name: string,
  offered: readonly Family[],
): void {
  if (old && prefersAsBefore(spec, old)) return;
  const errors = new FieldErrors();
  const refuseIfWrong = () => {
    if (errors.list.length > 0) throw invalid({ group: '', kind: 'Service' }, name, errors.list);
  };
  // The user creates such a Service's endpoints, which may be of any family.
  const isOpen = spec.clusterIP === 'None' && Object.keys(spec.selector ?? {}).length === 0;
  spec.ipFamilyPolicy ??= old?.ipFamilyPolicy ?? (isOpen ? 'RequireDualStack' : 'SingleStack');
  validateServiceFamilies(errors, spec);
  refuseIfWrong();
  if (old) giveUpSecond(errors, spec, old);
  if (spec.ipFamilyPolicy === 'SingleStack') {
    const must = (what: string) =>
      `must be 'RequireDualStack' or 'PreferDualStack' when multiple ${what} are specified`;
    if (spec.clusterIPs?.length === 2) errors.invalid(POLICY, spec.ipFamilyPolicy, must('cluster IPs'));
    if (spec.ipFamilies?.length === 2) errors.invalid(POLICY, spec.ipFamilyPolicy, must('IP families'));
  }
  const families = [...(spec.ipFamilies ?? [])];
  for (const [index, ip] of (spec.clusterIPs ?? []).entries()) {
    if (ip === 'None' || index < families.length) continue;
    const family = familyOf(ip);
    if (offered.includes(family)) families.push(family);
    else errors.invalid(`spec.clusterIPs[${index}]`, spec.clusterIPs, `${family} is not configured on this cluster`);
  }
  refuseIfWrong();
  if (!isOpen) {
    if (spec.ipFamilyPolicy === 'RequireDualStack' && offered.length < 2) {
      errors.invalid(POLICY, spec.ipFamilyPolicy, 'this cluster is not configured for dual-stack services');
    }
    for (const [index, family] of families.entries()) {
      if (offered.includes(family as Family)) continue;
      errors.invalid(`spec.ipFamilies[${index}]`, family, 'not configured on this cluster');
    }
    refuseIfWrong();
  }
  if (families.length === 0) families.push(offered[0] ?? 'IPv4');
  if (spec.ipFamilyPolicy !== 'SingleStack' && families.length === 1 && (isOpen || offered.length === 2)) {
    families.push(otherThan(families[0]));
  }
  spec.ipFamilies = families;
}

function prefersAsBefore(spec: ServiceSpec, old: ServiceSpec): boolean {
  return (
    spec.type === old.type &&
    spec.ipFamilyPolicy === 'PreferDualStack' &&
    (old.ipFamilyPolicy ?? 'PreferDualStack') === 'PreferDualStack' &&
    (spec.ipFamilies ?? []).length > 0 &&
    isSame(spec.clusterIPs, old.clusterIPs) &&
    isSame(spec.ipFamilies, old.ipFamilies)
  );
}

/** Only the policy SingleStack removes the second family; without it, a family cannot be removed. */
function giveUpSecond(errors: FieldErrors, spec: ServiceSpec, old: ServiceSpec): void {
  if (spec.ipFamilyPolicy === 'SingleStack') {
    if (spec.clusterIPs && isSame(spec.clusterIPs, old.clusterIPs)) spec.clusterIPs = spec.clusterIPs.slice(0, 1);
    if (spec.ipFamilies && isSame(spec.ipFamilies, old.ipFamilies)) spec.ipFamilies = spec.ipFamilies.slice(0, 1);
    return;
  }
  const must = (what: string) => `must be 'SingleStack' to release the secondary ${what}`;
  if (isShorter(spec.clusterIPs, old.clusterIPs)) errors.invalid(POLICY, spec.ipFamilyPolicy, must('cluster IP'));
  if (isShorter(spec.ipFamilies, old.ipFamilies)) errors.invalid(POLICY, spec.ipFamilyPolicy, must('IP family'));
}
