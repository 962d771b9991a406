import { missingFeature, neededFeatures } from '../../../api/skein/node-features.js';
import { OK, refuse, type Filter } from './filter.js';

/** Upstream's NodeDeclaredFeatures, which here also covers what the node's runtime or release cannot do. */
export const nodeFeatures: Filter = {
  name: 'NodeDeclaredFeatures',
  helpedBy: ['node-changed'],
  prepare({ pod }) {
    const needed = neededFeatures(pod.spec);
    if (needed.length === 0) return undefined;
    return {
      check({ node }) {
        const missing = missingFeature(needed, node?.status);
        return missing ? refuse(`node(s) didn't match Pod's required features (${missing.field})`, false) : OK;
      },
    };
  },
};
