/** The steps that all commands share which deploy services of a project: `up`, `run` and `rollback`. */
import type { KubeObject } from '../../api/object.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import { objectName } from '../translate/names.js';
import type { Home } from '../translate/options.js';
import type { Translation } from '../translate/translate.js';
import { claimsOf, containersOf } from './changes.js';
import { restoreHomes } from './machines.js';
import { isWorkload, type ProjectClient } from './project-client.js';
import { Rollout, type RolloutPlan } from './rollout.js';
import { ReportedError, type Environment } from './environment.js';

/** A dry run builds nothing, so it assumes that the built images are those that run. */
export function deployedImages({ builds }: Translation, existing: readonly KubeObject[]): Map<string, string> {
  return new Map(
    builds.flatMap(({ service }) => {
      const containers = existing.filter(isWorkload).flatMap(containersOf);
      const image = containers.find(({ name }) => name === objectName(service))?.image;
      return image?.startsWith(`${CLUSTER_REGISTRY}/`) ? [[service, image]] : [];
    }),
  );
}

/** The claims that the services mount, and that neither exist nor will be created. */
export async function missingClaims(client: ProjectClient, { services, claims }: Translation): Promise<string[]> {
  const missing: string[] = [];
  for (const name of new Set(services.flatMap(({ workload }) => claimsOf(workload)))) {
    if (claims.some(({ object }) => object.metadata.name === name)) continue;
    const claim = await client.find({ kind: 'PersistentVolumeClaim', metadata: { name } });
    if (!claim || claim.metadata.deletionTimestamp) missing.push(name);
  }
  return missing;
}

/** Reports a failure, takes the changes back if `rollback` is set, and then throws. */
export async function rollOut(
  client: ProjectClient,
  plan: RolloutPlan,
  earlierHomes: readonly Home[],
  { rollback }: { readonly rollback: boolean },
  environment: Environment,
): Promise<void> {
  const rollout = new Rollout(client, environment, plan);
  try {
    await rollout.run();
  } catch (error) {
    environment.report.failure(error);
    if (!rollback || !plan.existing.some(isWorkload) || plan.changes.changed.size === 0) {
      environment.report.warning(`The project is left as it is; see skein get pods -n ${client.namespace}.\n`);
    } else {
      environment.report.progress('Rolling back.\n');
      await restoreHomes(client, earlierHomes);
      const isHealthy = await rollout.rollBack();
      environment.report.warning(
        isHealthy
          ? 'The update was rolled back.\n'
          : 'The update was rolled back, but the earlier version is not healthy either.\n',
      );
    }
    throw new ReportedError();
  }
}
