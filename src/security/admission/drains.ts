/**
 * The controller evicts with skein's rights, so only a user who may evict any pod can ask for a drain (ADR 94). The
 * write that uncordons a Node also ends its drain, and from then on that drain's evictions are refused.
 */
import { withCondition } from '../../api/conditions.js';
import { ApiError, badRequest, forbidden } from '../../api/errors.js';
import { drainRefusal } from '../../api/previous-release.js';
import { isReady } from '../../api/readiness.js';
import { DRAIN, DRAINED, drainedCondition, drainOf } from '../../api/skein/drains.js';
import type { Node, NodeCondition, Pod } from '../../api/types/core-v1.js';
import { isMaster } from '../authz/rbac/escalation.js';
import { RbacAuthorizer } from '../authz/rbac/rbac-authorizer.js';
import type { AdmissionAttributes, AdmissionLookups, AdmissionPlugin } from './admission.js';
import { sourceOf } from './rbac-escalation.js';

const EVICTIONS = { group: '', version: 'v1', resource: 'pods', subresource: 'eviction', namespace: '', name: '' };

const wishOf = (object: Pick<Node, 'metadata'> | undefined) => object?.metadata?.annotations?.[DRAIN];
const refusal = (message: string) => new ApiError(409, 'Conflict', message);

function begin(attributes: AdmissionAttributes, lookups: AdmissionLookups, node: Node, wish: string): void {
  const { user, name } = attributes;
  const mayEvict = () => new RbacAuthorizer(sourceOf(lookups)).authorize({ user, verb: 'create', ...EVICTIONS });
  if (!isMaster(user) && mayEvict().decision !== 'allow')
    throw forbidden(attributes, name, 'a drain needs the right to create pods/eviction in all namespaces');
  const [word] = wish.split(' since ', 1);
  if (word !== 'true' && word !== 'force') throw badRequest(`the annotation ${DRAIN} must be "true" or "force"`);
  if (!node.spec?.unschedulable) throw badRequest(`the annotation ${DRAIN} needs a cordoned node`);
  if (!isReady(node))
    throw refusal(
      `node ${name} is not ready, so it cannot stop its pods. If it is gone for good, run \`skein peer remove ${name}\``,
    );
  const tooEarly = drainRefusal(lookups.list('', 'nodes') as readonly Node[]);
  if (tooEarly !== undefined) throw refusal(tooEarly);
  const { nowMs } = lookups;
  node.metadata.annotations = {
    ...node.metadata.annotations,
    [DRAIN]: `${word} since ${new Date(nowMs).toISOString()}`,
  };
  const begun = { type: DRAINED, status: 'False', reason: 'Draining', message: 'the drain to begin' };
  node.status = { ...node.status, conditions: withCondition<NodeCondition>(node.status?.conditions, begun, nowMs) };
}

function admitNode(attributes: AdmissionAttributes, lookups: AdmissionLookups): void {
  const [node, old] = [attributes.object as Node, attributes.oldObject as Node | undefined];
  const wish = wishOf(node);
  const canAsk = old !== undefined && attributes.subresource === '';
  // A value that has its time already comes from a saved copy of the Node, and brings no drain back.
  const isFresh = wish !== undefined && (!wish.includes(' since ') || attributes.isReinvocation === true);
  if (canAsk && isFresh && wish !== wishOf(old)) return begin(attributes, lookups, node, wish);
  const goesOn = node.spec?.unschedulable && (wish !== undefined || !canAsk);
  const condition = old && drainOf(old) && goesOn ? (drainedCondition(node) ?? drainedCondition(old)) : undefined;
  const kept = condition && wishOf(old);
  if (wish !== kept) {
    const { [DRAIN]: _, ...others } = node.metadata.annotations ?? {};
    node.metadata.annotations = kept === undefined ? others : { ...others, [DRAIN]: kept };
  }
  if (condition !== drainedCondition(node)) {
    const others = node.status?.conditions?.filter(({ type }) => type !== DRAINED) ?? [];
    node.status = { ...node.status, conditions: condition ? [...others, { ...condition }] : others };
  }
}

function admitEviction({ object, namespace, name }: AdmissionAttributes, lookups: AdmissionLookups): void {
  const pod = lookups.get('', 'pods', namespace, name) as Pod | undefined;
  const node = lookups.get('', 'nodes', '', pod?.spec?.nodeName ?? '') as Node | undefined;
  if (!drainOf(node) || wishOf(node) !== wishOf(object)) throw refusal('the drain has ended');
}

export const drainAdmission: AdmissionPlugin = {
  name: 'Drains',
  handles: ({ group, resource, subresource, object }) =>
    group === '' &&
    object !== undefined &&
    (resource === 'nodes' || (subresource === 'eviction' && wishOf(object) !== undefined)),
  admit: (attributes, lookups) => (attributes.resource === 'nodes' ? admitNode : admitEviction)(attributes, lookups),
};
