/** The data in paths of a machine, which a removal cannot move. Pure. */
import { holdsData, hostPathsOf, isWithin } from '../../api/backups/host-paths.js';
import { hostPathOf, writtenVolumes } from '../../api/backups/workloads.js';
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { belongsToNode, hasEnded } from '../../api/skein/drains.js';

/** Returns a sentence for each path that these pods of the leaving machine write to. */
export function leftPaths(pods: readonly Stored<Pod>[]): string[] {
  const texts = pods
    .filter((pod) => !belongsToNode(pod) && !hasEnded(pod))
    .flatMap((pod) => {
      const { namespace } = pod.metadata;
      const included = hostPathsOf([pod]);
      return writtenVolumes(pod.spec)
        .filter(holdsData)
        .flatMap((volume) => hostPathOf(volume) ?? [])
        .map((path) => {
          const claim = included.find((one) => isWithin(path, one.path))?.claim;
          const advice = claim
            ? `When its pod runs on another machine, \`skein backup restore ${namespace}/${claim} --replace\` fills it there from a backup. Without one, copy it yourself`
            : 'Its pod does not include it in backups, so copy it yourself';
          return `the path ${path} of ${namespace} stays on ${pod.spec?.nodeName}. ${advice}`;
        });
    });
  return [...new Set(texts)];
}
