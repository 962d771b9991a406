/** The `Ready` condition, which Nodes and Pods both have. */
interface WithConditions<Condition> {
  readonly status?: { readonly conditions?: readonly Condition[] };
}

export function readyCondition<Condition extends { readonly type: string }>(
  object: WithConditions<Condition> | undefined,
): Condition | undefined {
  return object?.status?.conditions?.find(({ type }) => type === 'Ready');
}

/** False for an object that is missing or has no such condition yet. */
export function isReady(
  object: WithConditions<{ readonly type: string; readonly status: string }> | undefined,
): boolean {
  return readyCondition(object)?.status === 'True';
}

/** Says of a pod's readiness that it was not its kubelet who judged. */
export const NOT_ANSWERING = 'PodNotAnswering';
