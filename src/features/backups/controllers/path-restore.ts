/** Puts saved paths back onto their machines, before any workload that uses them is created or started again. */
import type { Manifest } from '../../../api/backups/catalog.js';
import { homeOf, mountsPath, usesPath } from '../../../api/backups/host-paths.js';
import { hasBackupCode, type SavedPath } from '../../../api/backups/resources.js';
import { NODES, PODS } from '../../../api/resource.js';
import { errorText } from '../../../base/log.js';
import type { Client } from '../../../client/client.js';
import { isPodTerminated } from '../../../control/controllers/pod-state.js';
import type { OpenTarget } from './actions.js';
import { holdsVolumes } from './claim-plan.js';

export const pathText = ({ path, node }: SavedPath): string => `path ${path} on ${node}`;

export const asClaimAdvice = ({ namespace, claim }: SavedPath, backup: string): string =>
  `\`skein backup restore ${namespace}/${claim} --backup ${backup}\` restores its files as a claim`;

/** The saved paths of a namespace, each with the node that is to get it. */
export async function pathsToLoad(client: Client, manifest: Manifest, namespace: string) {
  const saved = (manifest.paths ?? []).filter((one) => one.namespace === namespace);
  if (saved.length === 0) return [];
  const all = (await client.list(PODS)).items;
  const pods = all.filter(({ metadata }) => metadata.namespace === namespace);
  const nodes = (await client.list(NODES)).items.filter(holdsVolumes);
  return saved.map((one) => {
    const node = homeOf(one, saved, pods);
    const running = all.filter((pod) => pod.spec?.nodeName === node && !isPodTerminated(pod));
    const neighbour = running.find(
      ({ metadata, spec }) => metadata.namespace !== namespace && mountsPath(spec, one.path),
    );
    return {
      saved: { ...one, node },
      isReachable: nodes.some(({ metadata }) => metadata.name === node),
      isInUse: neighbour !== undefined || running.some((pod) => pods.includes(pod) && usesPath(pod.spec, one.path)),
      /** A pod of another namespace, which would go on writing to the directory after that is renamed. */
      neighbour: neighbour && `${neighbour.metadata.namespace}/${neighbour.metadata.name}`,
    };
  });
}

/** Fills the paths that are missing or empty, and leaves the others as they are. */
export async function fillPaths(client: Client, target: OpenTarget, manifest: Manifest, namespace: string) {
  const result = { filled: 0, warnings: [] as string[] };
  for (const { saved, isReachable, isInUse } of await pathsToLoad(client, manifest, namespace)) {
    const leave = (why: string) =>
      result.warnings.push(
        `${pathText(saved)} was not restored: ${why}. --replace replaces it, and ${asClaimAdvice(saved, manifest.id)}`,
      );
    try {
      if (!isReachable || isInUse) leave(isInUse ? 'a pod uses it' : 'the node is not ready');
      else {
        result.warnings.push(...(await target.loadPath(saved, false)).map((note) => `${pathText(saved)}: ${note}`));
        result.filled++;
      }
    } catch (error) {
      if (!hasBackupCode(error, 'ERR_PATH_REFUSED')) throw error;
      leave(errorText(error));
    }
  }
  return result;
}
