/** Cordoned nodes accept only pods that tolerate the taint that represents the cordon. */
import { toleratesCordon } from '../../../api/placement/taints.js';
import { OK, refuse, type Filter } from './filter.js';

const REFUSED = refuse('node(s) were unschedulable', false);

export const unschedulable: Filter = {
  name: 'NodeUnschedulable',
  helpedBy: ['node-changed'],
  prepare(pod) {
    if (toleratesCordon(pod.tolerations)) return undefined;
    return { check: (node) => (node.unschedulable ? REFUSED : OK) };
  },
};
