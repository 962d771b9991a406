/** Where a pod that has to leave its node may go. Pure. Room is the scheduler's business. */
import { compileNodeTerm } from '../../../api/selectors/node.js';
import type { Node, Pod } from '../../../api/types/core-v1.js';
import { tolerates } from './tolerations.js';

/** Compiled once for all nodes: cordons, taints, the pod's node selector and required node affinity. */
export function fitsOn({ spec }: Pod): (node: Node) => boolean {
  const { nodeSelector = {}, tolerations = [], affinity } = spec ?? {};
  const required = affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
  const terms = required?.nodeSelectorTerms.map(compileNodeTerm);
  return ({ metadata: { name = '', labels = {} }, spec: node }) => {
    const selected = Object.entries(nodeSelector).every(([key, value]) => labels[key] === value);
    if (!selected || (terms && !terms.some((matches) => matches({ name, labels })))) return false;
    const repelled = (node?.taints ?? []).some(
      (taint) => taint.effect !== 'PreferNoSchedule' && !tolerations.some((toleration) => tolerates(toleration, taint)),
    );
    return !repelled && node?.unschedulable !== true;
  };
}
