/** Pods go where their volumes are, or where these can be bound or made (upstream's VolumeBinding). */
import { claimNamesOf } from '../../../api/storage/claims.js';
import { awaitedClaim, besideUsers, offerOf, reachOf, readPodClaims } from '../volumes/pod-claims.js';
import type { VolumeLister } from '../volumes/volume-view.js';
import { OK, refuse, type Filter } from './filter.js';

const ELSEWHERE = refuse('node(s) had volume node affinity conflict', false);
const IN_USE = refuse('node(s) were not the node where another pod uses the ReadWriteOnce volume', false);
const LACKS = {
  volume: refuse("node(s) didn't find available persistent volumes to bind", false),
  room: refuse('node(s) did not have enough free storage', false),
};

export const volumeBinding = (
  view: VolumeLister,
  isAlive: (node: string) => boolean,
  mayProvision: (node: string) => boolean,
): Filter => ({
  name: 'VolumeBinding',
  helpedBy: ['node-changed', 'volume-changed', 'pod-removed'],
  prepare({ pod, namespace }, state) {
    const claims = readPodClaims(pod, view);
    if (!claims) return undefined;
    if ('barred' in claims) {
      const refusal = refuse(claims.barred, false);
      return { check: () => refusal, barred: claims.barred };
    }
    const { bound, open } = claims;
    const reaches = reachOf(bound, isAlive);
    if (!reaches && open.length === 0) return undefined;
    const usersOf = (claim: string) =>
      state.matching(namespace, `users of claim ${claim}`, (other) => claimNamesOf(other.pod).includes(claim))
        .nodeNames;
    const awaited = awaitedClaim(claims, view, (claim) => usersOf(claim).some(isAlive));
    if (awaited) {
      const barred = `waiting for the volume of persistentvolumeclaim "${awaited.metadata.name}" to be provisioned`;
      const refusal = refuse(barred, false);
      return { check: () => refusal, barred };
    }
    const beside = besideUsers(claims, view, usersOf, isAlive);
    return {
      check: (node) => {
        if (reaches && !reaches(node)) return ELSEWHERE;
        if (beside && !beside.has(node.name)) return IN_USE;
        const offer = open.length > 0 && offerOf(open, node, view, mayProvision);
        return typeof offer === 'string' ? LACKS[offer] : OK;
      },
    };
  },
});
