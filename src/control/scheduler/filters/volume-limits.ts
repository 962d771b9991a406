/** A node accepts as many volumes of a CSI driver as the driver reports as its limit (upstream's NodeVolumeLimits). */
import type { Stored } from '../../../api/object.js';
import { SKEIN_DRIVER } from '../../../api/storage/claims.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { NodeInfo } from '../node-info.js';
import { readPodClaims } from '../volumes/pod-claims.js';
import type { VolumeLister } from '../volumes/volume-view.js';
import { OK, refuse, type Filter } from './filter.js';

const FULL = refuse('node(s) exceed max volume count', true);

/** Volumes by driver; those that are to be made count as well. */
function volumesOf(pod: Stored<Pod>, view: VolumeLister): Map<string, Set<string>> {
  const found = new Map<string, Set<string>>();
  const add = (driver: string | undefined, name: string) => {
    if (driver === undefined || driver === SKEIN_DRIVER) return;
    const names = found.get(driver) ?? new Set();
    found.set(driver, names.add(name));
  };
  const claims = readPodClaims(pod, view);
  if (!claims || 'barred' in claims) return found;
  for (const { spec, metadata } of claims.bound) add(spec?.csi?.driver, metadata.name);
  for (const { metadata, spec } of claims.open) {
    add(view.classes.get('', spec?.storageClassName ?? '')?.provisioner, `claim ${metadata.uid}`);
  }
  return found;
}

export const volumeLimits = (view: VolumeLister): Filter => ({
  name: 'NodeVolumeLimits',
  helpedBy: ['node-changed', 'pod-removed', 'volume-changed'],
  prepare({ pod, key }) {
    const wanted = volumesOf(pod, view);
    if (wanted.size === 0 || !view.csiNodes) return undefined;
    const { csiNodes } = view;
    const fits = (node: NodeInfo, driver: string, names: ReadonlySet<string>) => {
      const limit = csiNodes.get('', node.name)?.spec.drivers.find(({ name }) => name === driver)?.allocatable?.count;
      if (limit === undefined) return true;
      const there = new Set(names);
      for (const other of node.pods.values()) {
        if (other.key === key) continue;
        for (const name of volumesOf(other.pod, view).get(driver) ?? []) there.add(name);
      }
      return there.size <= limit;
    };
    return { check: (node) => ([...wanted].every(([driver, names]) => fits(node, driver, names)) ? OK : FULL) };
  },
});
