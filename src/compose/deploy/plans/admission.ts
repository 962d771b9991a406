/**
 * A NetworkPolicy is translated from one set of files, but what runs may differ from those: a command may deploy only
 * some services, and other files may have the same project name. So the services that a policy admits are corrected
 * from the networks that an isolated project notes on its Services. Pure.
 */
import type { KubeObject } from '../../../api/object.js';
import { memberOf } from '../../../api/skein/compose-networks.js';
import type { NetworkPolicy } from '../../../api/types/networking-v1.js';
import { sameJson } from '../../../base/same-json.js';
import { SERVICE_LABEL } from '../../translate/names.js';
import { identityOf, objectsOf, type Translation } from '../../translate/translate.js';
import { serviceOf } from './changes.js';
import { choicesOf } from '../observation/exposure.js';
import { restorable } from './restorable.js';

export const isPolicy = (object: KubeObject): object is NetworkPolicy => object.kind === 'NetworkPolicy';

/** Docker's names of each isolated service's networks. One without a policy has the host's network, or another's. */
function networksIn(objects: readonly KubeObject[]): Map<string, string[]> {
  const attached = new Set(objects.filter(isPolicy).map(serviceOf));
  return new Map(
    objects.flatMap((one) => {
      const member = choicesOf([one])?.isIsolated && attached.has(serviceOf(one)) && memberOf(one);
      return member ? [[serviceOf(one), member.networks.map(({ name }) => name)] as const] : [];
    }),
  );
}

/** Corrects a policy for the services of `objects`, of which later ones count. Other objects stay as they are. */
export function admitting(objects: readonly KubeObject[]): (object: KubeObject) => KubeObject {
  const networks = networksIn(objects);
  return (object) => {
    const own = networks.get(serviceOf(object));
    if (!own || !isPolicy(object)) return object;
    const met = [...networks].filter(([, names]) => names.some((one) => own.includes(one))).map(([name]) => name);
    const copy = structuredClone(object);
    // The first peer of the first rule has the project's services.
    for (const { podSelector } of [
      copy.spec?.ingress?.[0]?.from?.[0] ?? [],
      copy.spec?.egress?.[0]?.to?.[0] ?? [],
    ].flat()) {
      const listed = podSelector?.matchExpressions?.[0]?.values;
      // The files may list services that are not deployed.
      const values = [...(listed ?? []).filter((name) => !networks.has(name)), ...met].sort();
      const isRight = listed ? sameJson(listed.toSorted(), values) : met.length === networks.size;
      if (podSelector && !isRight) podSelector.matchExpressions = [{ key: SERVICE_LABEL, operator: 'In', values }];
    }
    return sameJson(copy, object) ? object : copy;
  };
}

/**
 * The policies for the time when `part` runs beside the `staying` objects. `wanted` are the files' policies of services
 * that stay. `policies` has these, and those among `staying` that must change.
 */
export function admissions(part: Translation, staying: readonly KubeObject[], wanted: readonly KubeObject[]) {
  const corrected = admitting([...staying, ...objectsOf(part)]);
  const written = new Set([...objectsOf(part), ...wanted].map(identityOf));
  const outdated = staying.filter((one) => !written.has(identityOf(one)) && corrected(one) !== one);
  const services = part.services.map((one) => ({ ...one, objects: one.objects.map(corrected) }));
  return { translation: { ...part, services }, policies: [...wanted, ...outdated.map(restorable)].map(corrected) };
}
