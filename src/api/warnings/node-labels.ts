/** Labels of nodes that have been renamed, and what selects by them. */
import { labelValue } from '../names.js';
import type { DeepReadonly } from '../object.js';
import type { NodeSelectorTerm } from '../types/core-v1.js';

const DEPRECATED: Readonly<Record<string, string>> = {
  'beta.kubernetes.io/arch': 'deprecated since v1.14; use "kubernetes.io/arch" instead',
  'beta.kubernetes.io/os': 'deprecated since v1.14; use "kubernetes.io/os" instead',
  'failure-domain.beta.kubernetes.io/region': 'deprecated since v1.17; use "topology.kubernetes.io/region" instead',
  'failure-domain.beta.kubernetes.io/zone': 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead',
  'beta.kubernetes.io/instance-type': 'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead',
  'app.kubernetes.io/created-by': 'deprecated since v1.9',
  'scheduler.alpha.kubernetes.io/preferAvoidPods': 'deprecated since v1.22; use Taints and Tolerations instead',
  'node-role.kubernetes.io/master': 'use "node-role.kubernetes.io/control-plane" instead',
};

export const deprecatedNodeLabel = (key: string): string | undefined =>
  Object.hasOwn(DEPRECATED, key) ? DEPRECATED[key] : undefined;

export const nodeTermWarnings = (term: DeepReadonly<NodeSelectorTerm> | undefined, path: string): string[] =>
  (term?.matchExpressions ?? []).flatMap(({ key, values = [] }, i) => {
    const at = `${path}.matchExpressions[${i}]`;
    const message = deprecatedNodeLabel(key);
    return [
      ...(message === undefined ? [] : [`${at}.key: ${key} is ${message}`]),
      ...values.flatMap((value, j) =>
        labelValue(value).map((why) => `${at}.values[${j}]: ${value} is invalid, ${why}`),
      ),
    ];
  });
