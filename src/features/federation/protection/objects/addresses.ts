/**
 * Addresses that Services and Gateways ask for. They are claims on one cluster's network, so they never cross a link in
 * any form. A cluster notes its own when it stops being the home, and gives them back to the objects of the same names
 * when they return. Pure.
 */
import { GATEWAYS } from '../../../../api/gateway/resources.js';
import { ADDRESS, SHARED } from '../../../../api/skein/load-balancer-annotations.js';
import type { KubeObject } from '../../../../api/object.js';
import { SERVICES } from '../../../../api/resource.js';
import type { Service } from '../../../../api/types/core-v1.js';
import { isOfKind } from './kinds.js';

/** The name of a pool travels, like that of a class: without it a private Service could get a public address. */
const ANNOTATIONS = [...ADDRESS, ...SHARED];

export interface Addresses {
  readonly spec: Readonly<Record<string, unknown>>;
  readonly annotations: Readonly<Record<string, unknown>>;
  /** The ports of a Service. Other ports of the same address may belong to another namespace, or to a machine. */
  readonly ports: readonly string[];
}

/** Addresses by `objectKey`. */
export type AddressBook = ReadonlyMap<string, Addresses>;

function portsOf(object: KubeObject): string[] {
  const ports = isOfKind(object, SERVICES) ? (object as Service).spec?.ports : undefined;
  return (ports ?? []).map(({ port, protocol = 'TCP' }) => `${port}/${protocol}`);
}

function fieldsOf(object: KubeObject): string[] | undefined {
  if (isOfKind(object, GATEWAYS)) return ['addresses'];
  if (!isOfKind(object, SERVICES)) return undefined;
  // A ClusterIP Service may have that policy only together with external IPs.
  const policy = (object as Service).spec?.type === 'ClusterIP' ? ['externalTrafficPolicy'] : [];
  return ['externalIPs', 'loadBalancerIP', ...policy];
}

function take(from: unknown, keys: readonly string[]): Record<string, unknown> {
  const record = (from ?? {}) as Record<string, unknown>;
  const taken = Object.fromEntries(keys.filter((key) => record[key] !== undefined).map((key) => [key, record[key]]));
  for (const key of Object.keys(taken)) delete record[key];
  return taken;
}

/** Removes them from the object, which is a copy. Undefined if it had none. */
export function takeAddresses(object: KubeObject): Addresses | undefined {
  const fields = fieldsOf(object);
  if (!fields) return undefined;
  const [spec, annotations] = [take(object.spec, fields), take(object.metadata.annotations, ANNOTATIONS)];
  return Object.keys({ ...spec, ...annotations }).length > 0
    ? { spec, annotations, ports: portsOf(object) }
    : undefined;
}

/** Changes the object, unless it returns why not. */
export function restoreAddresses(object: KubeObject, { spec, annotations, ports }: Addresses): string | undefined {
  const known = new Set(ports);
  if (!portsOf(object).every((port) => known.has(port))) return 'would not get its addresses back: it has new ports';
  Object.assign(object, { spec: { ...spec, ...(object.spec as object) } });
  if (Object.keys(annotations).length > 0) Object.assign((object.metadata.annotations ??= {}), annotations);
  return undefined;
}
