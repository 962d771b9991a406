/**
 * The user that admission policies and webhooks see. skein's components write as `system:skein`, which the built-in
 * plugins trust, and name their Kubernetes user beside it.
 */
import type { AdmissionAttributes, Requester } from './admission.js';

function groupsOf(name: string): string[] {
  const [, type, namespace] = name.split(':');
  if (type === 'serviceaccount') return ['system:serviceaccounts', `system:serviceaccounts:${namespace}`];
  return type === 'node' ? ['system:nodes'] : [];
}

export const shownUser = ({ user, actor }: Pick<AdmissionAttributes, 'user' | 'actor'>): Requester =>
  actor === undefined ? user : { name: actor, groups: [...groupsOf(actor), 'system:authenticated'] };
