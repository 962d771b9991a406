/**
 * The pods through which claims get their files. They never start a container. Each lists the claims of services that
 * must share a machine, so the scheduler makes those volumes where the services can run.
 */
import { EAGERLY, poll } from '../../../base/poll.js';
import { INSPECT_IMAGE } from '../../../api/skein/image-settings.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Clock } from '../../../base/clock.js';
import { safeSuffix, systemRandom } from '../../../base/random.js';
import type { ClaimPlan } from '../../../compose/translate/claims.js';
import { objectName, PROJECT_LABEL } from '../../../compose/translate/names.js';
import type { Translation } from '../../../compose/translate/translate.js';
import { CliError } from '../../failure.js';
import { printable } from '../../printers/printable.js';
import { containersOf, templateOf } from '../../../compose/deploy/plans/changes.js';
import type { ClaimWatch } from '../../../compose/deploy/operation/claim-watch.js';
import { inspectionSpec, outcomeOf } from '../../../compose/deploy/images/inspection.js';
import { isClaim, type ProjectClient } from '../../../compose/deploy/project-client.js';

export interface Receiver {
  readonly pod: Pod;
  /** The claims that are imported through it. */
  readonly claims: readonly string[];
}

/** `bound` names the project's other claims that have a volume already: a service needs those on its machine too. */
export function receiversFor(
  { services }: Translation,
  { project, namespace }: Pick<ProjectClient, 'project' | 'namespace'>,
  imported: readonly string[],
  bound: readonly string[],
): Receiver[] {
  const specs = services.map(({ workload }) => {
    const { volumes = [], ...spec } = templateOf(workload)?.spec ?? { containers: [] };
    const listed = volumes.flatMap(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName ?? []);
    return { ...spec, own: containersOf(workload)[0], listed };
  });
  const left = new Set(imported);
  return specs.flatMap(({ own, listed, affinity, nodeSelector, securityContext }) => {
    const claims = listed.filter((name) => left.delete(name));
    if (claims.length === 0) return [];
    const users = specs.filter((one) => one.listed.some((name) => claims.includes(name)));
    const matchExpressions = users.flatMap(
      (one) =>
        one.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms[0]
          ?.matchExpressions ?? [],
    );
    const required = { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions }] } };
    const { activeDeadlineSeconds: _, ...spec } = inspectionSpec(own?.image ?? '', 'IfNotPresent', own, {
      affinity: { nodeAffinity: { ...affinity?.nodeAffinity, ...(matchExpressions.length > 0 && required) } },
      nodeSelector,
      // The kubelet would give the files of an interrupted import to the fsGroup.
      securityContext: { ...securityContext, fsGroup: undefined },
      volumes: [...claims, ...listed.filter((name) => bound.includes(name))].map((claimName) => ({
        name: objectName(claimName),
        persistentVolumeClaim: { claimName },
      })),
    });
    const metadata = {
      name: `${claims[0]}-import-${safeSuffix(systemRandom, 5)}`,
      namespace,
      labels: { [PROJECT_LABEL]: objectName(project) },
      annotations: { [INSPECT_IMAGE]: 'true' },
    };
    return [{ claims, pod: { apiVersion: 'v1', kind: 'Pod', metadata, spec } }];
  });
}

/** Creates the pods, and resolves with them when they have their volumes. */
export async function startReceivers(
  { client, clock, watch }: { readonly client: ProjectClient; readonly clock: Clock; readonly watch: ClaimWatch },
  receivers: readonly Receiver[],
  plans: readonly ClaimPlan[],
  timeoutMs: number,
): Promise<Receiver[]> {
  for (const { pod } of receivers)
    if (!(await client.create(pod)))
      throw new CliError(`an import needs a pod, which you may not create in ${client.namespace}`);
  return poll(clock, EAGERLY, timeoutMs, async (isLate) => {
    await watch.check(plans, (await client.running()).filter(isClaim));
    const pods = await client.pods();
    const live = receivers.map(({ claims, pod: { metadata } }) => {
      const pod = pods.find((one) => one.metadata.name === metadata.name);
      if (!pod) throw new CliError(`the pod ${metadata.name} was deleted by somebody else`);
      const outcome = outcomeOf(pod);
      if (outcome.type === 'failed') throw new CliError(printable(`the pod ${metadata.name} failed: ${outcome.text}`));
      if (outcome.type === 'unknown')
        throw new CliError(printable(`${pod.spec?.nodeName} runs a release that cannot import; upgrade it first`));
      return { claims, pod, isReady: outcome.type === 'read' };
    });
    const late = live.find(({ isReady }) => !isReady);
    if (!late) return live;
    if (!isLate()) return undefined;
    const event = (await client.warnings()).findLast(
      ({ involvedObject }) => involvedObject.uid === late.pod.metadata.uid,
    );
    throw new CliError(
      printable(`timed out while a machine makes ${late.claims.join(', ')}: ${event?.message ?? 'no reason is known'}`),
    );
  });
}
