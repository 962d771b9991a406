/** Bounds the problems that are followed, so that no namespace crowds out another or the cluster. Pure. */
import { createHash } from 'node:crypto';
import { CLUSTER, isClusterGroup, problem, type Problem } from '../../../api/problems/problem.js';

export const MAX_IN_CLUSTER_GROUP = 100;
export const MAX_IN_NAMESPACE_GROUP = 20;
/** Beyond this many problems of namespaces, a group gets only its first. */
export const MAX_OF_NAMESPACES = 400;
export const MAX_NAMESPACE_GROUPS = 200;

const OVERFLOW = 'MoreProblems';
const OTHERS = 'other-namespaces';

/**
 * Keeps all problems that are followed already. Those that do not fit become one problem for each group, unless they
 * are expected.
 */
export function admit(
  problems: readonly Problem[],
  isFollowed: (key: string) => boolean,
  isExpected: (problem: Problem) => boolean,
): Problem[] {
  const admitted: Problem[] = [];
  const left: { readonly group: string; readonly problem: Problem }[] = [];
  const sizes = new Map<string, number>();
  let [ofNamespaces, namespaceGroups] = [0, 0];
  for (const one of [...problems.filter(({ key }) => isFollowed(key)), ...problems.filter((p) => !isFollowed(p.key))]) {
    const [size, isCluster] = [sizes.get(one.group) ?? 0, isClusterGroup(one.group)];
    const fits = isCluster
      ? size < MAX_IN_CLUSTER_GROUP
      : size === 0
        ? namespaceGroups < MAX_NAMESPACE_GROUPS
        : size < MAX_IN_NAMESPACE_GROUP && ofNamespaces < MAX_OF_NAMESPACES;
    if (!fits && !isFollowed(one.key)) {
      if (!isExpected(one)) left.push({ group: size === 0 ? OTHERS : one.group, problem: one });
      continue;
    }
    admitted.push(one);
    sizes.set(one.group, size + 1);
    if (isCluster) continue;
    ofNamespaces++;
    if (size === 0) namespaceGroups++;
  }
  const summaries = [...Map.groupBy(left, ({ group }) => group)].map(([group, rest]) =>
    overflow(
      group,
      rest.map((one) => one.problem),
    ),
  );
  return [...admitted, ...summaries];
}

/** Names one problem of each rule, and is sent again when other problems are among the rest. */
function overflow(group: string, rest: readonly Problem[]): Problem {
  const [first] = rest;
  const namespace = group === OTHERS ? '' : (first?.about.namespace ?? '');
  const examples = [...new Map(rest.map(({ rule, title }) => [rule, title])).values()];
  const keys = rest.map(({ key }) => key).sort();
  const edition = createHash('sha256').update(keys.join('\n')).digest('hex').slice(0, 16);
  return problem({
    group,
    rule: OVERFLOW,
    about: namespace ? { kind: 'Namespace', namespace: '', name: namespace } : CLUSTER,
    summary: `has ${rest.length} more problems`,
    cause: `They are too many to list. Among them: ${examples.join('; ')}.`,
    remedy: '`skein status` and the dashboard show them.',
    severity: rest.some(({ severity }) => severity === 'critical') ? 'critical' : 'warning',
    key: `${OVERFLOW}/${group}`,
    edition,
    afterMs: rest.reduce((least, { afterMs }) => Math.min(least, afterMs), Infinity),
  });
}
