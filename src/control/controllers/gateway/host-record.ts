/** Keeps the record of who owns each host name. It is the only writer besides `skein host`. */
import { isNotFound } from '../../../api/errors.js';
import { HostClaims, hostOwnersOf, ROUTE_RESOURCES, type HostClaim } from '../../../api/gateway/host-claims.js';
import { HOST_RECORD, recordedOwners, recordKeyOf, type HostOwners } from '../../../api/gateway/host-record.js';
import { GATEWAYCLASSES, GATEWAYS, GRPCROUTES, TLSROUTES } from '../../../api/gateway/resources.js';
import { CONFIGMAPS, INGRESSCLASSES, INGRESSES, NAMESPACES, type ResourceRef } from '../../../api/resource.js';
import { PREVIEW_LABEL } from '../../../api/skein/git-sources.js';
import type { Namespace } from '../../../api/types/core-v1.js';
import { sameJson } from '../../../base/same-json.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';

const KEY = 'hosts';
/** A deployment's Ingresses are recorded together. */
const GATHER_MS = 100;
/** In characters. A name that finds no room belongs to its oldest user for as long as that serves it. */
export const HOST_RECORD_LIMITS = { namespace: 32_000, all: 900_000 };

/** The record's keys and values. A preview's names move between slots, so they last only while they are used. */
export function planRecord(
  recorded: HostOwners | undefined,
  claims: readonly HostClaim[],
  namespaces: ReadonlyMap<string, Namespace>,
): Record<string, string> {
  const used = new Set(claims.map(({ namespace, site }) => `${namespace} ${site}`));
  const isUsed = (namespace: string, site: string) => used.has(`${namespace} ${site}`);
  const standing = [...(recorded ?? [])].filter(([site, { namespace }]) => {
    const metadata = namespaces.get(namespace)?.metadata;
    if (!metadata || metadata.deletionTimestamp) return false;
    return metadata.labels?.[PREVIEW_LABEL] !== namespace || isUsed(namespace, site);
  });
  const owners = hostOwnersOf(recorded && new Map(standing), claims);
  const entries: [string, string][] = [];
  let total = 0;
  for (const [namespace, own] of Map.groupBy([...owners], ([, owner]) => owner.namespace)) {
    let size = 0;
    for (const [site, owner] of own.sort(([a], [b]) => Number(isUsed(namespace, b)) - Number(isUsed(namespace, a)))) {
      const text = JSON.stringify(owner);
      const length = site.length + text.length;
      if (size + length > HOST_RECORD_LIMITS.namespace || total + length > HOST_RECORD_LIMITS.all) break;
      [size, total] = [size + length, total + length];
      entries.push([recordKeyOf(site), text]);
    }
  }
  return Object.fromEntries(entries);
}

export function hostRecordController(deps: SharedDeps, hasGateways: boolean): Controller {
  const { client, informers } = deps;
  const gateways: readonly ResourceRef[] = hasGateways ? [GATEWAYCLASSES, GATEWAYS, ...ROUTE_RESOURCES] : [];
  const watched: readonly ResourceRef[] = [INGRESSES, INGRESSCLASSES, NAMESPACES, ...gateways];
  const maps = informers.of(CONFIGMAPS);
  // The definitions of the later kinds of routes may be missing.
  const awaited = watched.filter((one) => one !== GRPCROUTES && one !== TLSROUTES);
  const waitFor = [maps, ...awaited.map((one) => informers.of(one))];
  const controller = new Controller(deps, { name: 'host-record', waitFor, reconcile });
  const wake = () => controller.queue.addAfter(KEY, GATHER_MS);
  for (const resource of watched) informers.of(resource).addHandler({ onUpsert: wake, onDelete: wake });
  const wakeFor = ({ metadata }: { metadata: { name?: string } }) =>
    metadata.name === HOST_RECORD.name ? wake() : undefined;
  maps.addHandler({ onUpsert: wakeFor, onDelete: wakeFor });

  /** The cache may lag behind the record, and a name must not be released for that. */
  async function namespacesFor(recorded: HostOwners | undefined): Promise<Map<string, Namespace>> {
    const found = new Map<string, Namespace>(
      informers
        .of(NAMESPACES)
        .list()
        .map((one) => [one.metadata.name, one]),
    );
    for (const name of new Set(Array.from(recorded?.values() ?? [], ({ namespace }) => namespace))) {
      if (found.has(name)) continue;
      try {
        found.set(name, await client.get(NAMESPACES, '', name));
      } catch (error) {
        if (!isNotFound(error)) throw error;
      }
    }
    return found;
  }

  async function reconcile(): Promise<void> {
    const map = maps.get(HOST_RECORD.namespace, HOST_RECORD.name);
    const recorded = recordedOwners(map);
    const namespaces = await namespacesFor(recorded);
    const claims = new HostClaims((of) => (watched.includes(of) ? informers.of(of).list() : [])).all();
    const data = planRecord(recorded, claims, namespaces);
    if (map && !sameJson(map.data ?? {}, data)) await client.update(CONFIGMAPS, { ...map, data });
    else if (!map && namespaces.has(HOST_RECORD.namespace))
      await client.create(CONFIGMAPS, { metadata: { ...HOST_RECORD }, data });
  }

  return controller;
}
