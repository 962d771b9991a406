/** `deploy.placement.constraints` and `platform`: the machines that the file allows a service. */
import type { NodeSelectorRequirement } from '../../api/types/core-v1.js';
import { quote } from '../problems.js';
import type { Draft } from './draft.js';
import type { Field } from './field.js';

export const HOSTNAME = 'kubernetes.io/hostname';

const NODE_LABELS: ReadonlyMap<string, string> = new Map([
  ['node.hostname', HOSTNAME],
  ['node.platform.os', 'kubernetes.io/os'],
  ['node.platform.arch', 'kubernetes.io/arch'],
]);
const ARCHITECTURES: ReadonlyMap<string, string> = new Map([
  ['x86_64', 'amd64'],
  ['aarch64', 'arm64'],
]);

function constraintOf(item: Field): NodeSelectorRequirement[] {
  const text = item.required();
  const [attribute = '', value] = text.split(/[!=]=/).map((part) => part.trim());
  if (attribute === 'node.role') {
    item.warn('has no effect: there are no managers');
    return [];
  }
  const key = attribute.startsWith('node.labels.')
    ? attribute.slice('node.labels.'.length)
    : NODE_LABELS.get(attribute);
  if (key === undefined || value === undefined) throw item.error(`${quote(text)} cannot be translated`);
  const wanted = attribute === 'node.platform.arch' ? (ARCHITECTURES.get(value) ?? value) : value;
  return [{ key, operator: text.includes('!=') ? 'NotIn' : 'In', values: [wanted] }];
}

export function addConstraints({ service, pod, constraints }: Draft): void {
  constraints.push(...service.get('deploy').get('placement').get('constraints').items().flatMap(constraintOf));
  const [os, architecture] = service.get('platform').text()?.split('/') ?? [];
  if (os === 'linux' && architecture)
    pod.nodeSelector = { 'kubernetes.io/arch': ARCHITECTURES.get(architecture) ?? architecture };
}
