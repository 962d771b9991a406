/**
 * Applies the standby's overrides to an object, and undoes them in what is sent back. Both change their argument, which
 * is a copy.
 *
 * An annotation lists the original and the applied value of each field. So a value that somebody changed in the standby
 * is kept, and a value that only equals an override's result is not mistaken for one.
 */
import { isRecord } from '../../../../base/is-record.js';
import { ownValue } from '../../../../base/own-value.js';
import type { Overrides } from '../../../../api/federation/protection.js';
import type { KubeObject } from '../../../../api/object.js';
import { displayName, groupOf } from './kinds.js';
import { takeNote } from './portable.js';

const OVERRIDDEN = 'federation.skein.dev/overridden';
const EACH = '*';

type Type = keyof Overrides;
type Path = readonly string[];

const ROUTE: readonly [Type, Path][] = [['hosts', ['hostnames', EACH]]];
/** Paths below `spec`. */
const FIELDS: Readonly<Record<string, readonly (readonly [Type, Path])[]>> = {
  'apps/Deployment': [['replicas', ['replicas']]],
  'apps/StatefulSet': [
    ['replicas', ['replicas']],
    ['storageClasses', ['volumeClaimTemplates', EACH, 'spec', 'storageClassName']],
  ],
  '/PersistentVolumeClaim': [['storageClasses', ['storageClassName']]],
  'networking.k8s.io/Ingress': [
    ['hosts', ['rules', EACH, 'host']],
    ['hosts', ['tls', EACH, 'hosts', EACH]],
  ],
  'gateway.networking.k8s.io/Gateway': [['hosts', ['listeners', EACH, 'hostname']]],
  'gateway.networking.k8s.io/HTTPRoute': ROUTE,
  'gateway.networking.k8s.io/GRPCRoute': ROUTE,
  'gateway.networking.k8s.io/TLSRoute': ROUTE,
};

function replaceAt(node: unknown, [step, ...rest]: Path, replace: (value: unknown) => unknown): unknown {
  if (step === undefined) return replace(node);
  if (step === EACH) return Array.isArray(node) ? node.map((item) => replaceAt(item, rest, replace)) : node;
  if (isRecord(node) && node[step] !== undefined) node[step] = replaceAt(node[step], rest, replace);
  return node;
}

function replaceFields(object: KubeObject, replace: (type: Type, value: unknown) => unknown): void {
  for (const [type, path] of ownValue(FIELDS, `${groupOf(object.apiVersion)}/${object.kind}`) ?? []) {
    replaceAt(object.spec, path, (value) => replace(type, value));
  }
}

export function applyOverrides(object: KubeObject, overrides: Overrides = {}): void {
  const record: [Type, unknown, unknown][] = [];
  replaceFields(object, (type, value) => {
    const applied =
      ownValue<unknown>(overrides[type], type === 'replicas' ? displayName(object) : String(value)) ?? value;
    if (applied !== value || (type !== 'replicas' && overrides[type])) record.push([type, value, applied]);
    return applied;
  });
  if (record.length === 0) return;
  object.metadata.annotations = { ...object.metadata.annotations, [OVERRIDDEN]: JSON.stringify(record) };
}

export function revertOverrides(object: KubeObject, overrides: Overrides = {}): void {
  const noted = takeNote(object, OVERRIDDEN);
  const originals = new Map<string, unknown[]>();
  for (const entry of Array.isArray(noted) ? noted : []) {
    const [type, original, applied] = Array.isArray(entry) ? (entry as unknown[]) : [];
    if (typeof original !== typeof applied) continue;
    const key = JSON.stringify([type, applied]);
    // Two values may have become the same one: they are restored in their order.
    const list = originals.get(key) ?? [];
    originals.set(key, list);
    list.push(original);
  }
  for (const list of originals.values()) list.reverse();
  replaceFields(object, (type, value) => {
    const recorded = originals.get(JSON.stringify([type, value]))?.pop();
    if (recorded !== undefined || type === 'replicas') return recorded ?? value;
    // Made in the standby, such as the claim of a new member of a StatefulSet.
    return Object.entries(overrides[type] ?? {}).find(([, applied]) => applied === value)?.[0] ?? value;
  });
}
