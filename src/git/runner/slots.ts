/** The fixed namespaces in which previews run. */
import type { Stored } from '../../api/object.js';
import * as resources from '../../api/resource.js';
import { SOURCE_LABEL, type GitDeployment } from '../../api/skein/git-sources.js';
import { ProjectClient } from '../../compose/deploy/project-client.js';
import type { Run } from './context.js';
import { WORKLOADS } from '../../compose/translate/kinds.js';

/** Notes which previews have lost their branch, and marks those that have lacked it for `keepMs`. Pure. */
export const withAbsences = (
  deployments: readonly GitDeployment[],
  heads: ReadonlyMap<string, string>,
  nowMs: number,
  keepMs: number,
): GitDeployment[] =>
  deployments.map((one) => {
    if (heads.has(one.branch)) return { ...one, missingSinceMs: undefined };
    const { missingSinceMs = nowMs } = one;
    return { ...one, missingSinceMs, result: nowMs - missingSinceMs >= keepMs ? 'Removing' : one.result };
  });

/** No pod runs without its NetworkPolicy, and no claim is deleted while a pod has it. */
const PHASES: readonly (readonly resources.ResourceRef[])[] = [
  [resources.INGRESSES, ...WORKLOADS],
  [resources.PODS],
  [
    resources.SERVICES,
    resources.NETWORKPOLICIES,
    resources.CONFIGMAPS,
    resources.SECRETS,
    resources.PERSISTENTVOLUMECLAIMS,
  ],
];

/** What belongs to the slot itself. No project creates a pull secret, so that is an administrator's. */
const stays = ({ kind, metadata, type }: Stored & { readonly type?: string }) =>
  (kind === 'NetworkPolicy' && metadata.labels?.[SOURCE_LABEL] !== undefined) ||
  metadata.name === 'kube-root-ca.crt' ||
  type === 'kubernetes.io/dockerconfigjson';

/** Resolves when nothing of a preview is left. The data of its claims goes to the trash. */
export async function emptySlot({ source, clock, confirm, settings }: Run, namespace: string): Promise<void> {
  const project = new ProjectClient(source.client, clock, source.name, namespace, confirm);
  for (const kinds of PHASES) {
    const lists = await Promise.all(kinds.map((kind) => source.client.list(kind, { namespace })));
    await project.remove(
      lists.flatMap(({ items }) => items).filter((one) => !stays(one)),
      settings.timeoutMs,
    );
  }
}
