/** The cluster's level as a component sees it. Only `api/previous-release.ts` says what follows from it. */
import type { Service } from '../base/lifecycle.js';
import { isNotFound } from '../api/errors.js';
import { CONFIGMAPS } from '../api/resource.js';
import { LEVEL_NAME, LEVEL_NAMESPACE, levelIn } from '../api/skein/cluster-level.js';
import type { ConfigMap } from '../api/types/core-v1.js';
import type { Client } from './client.js';
import { Informer } from './informer.js';

/** Has every migration run again, for objects that came from elsewhere and may be of any release. */
export async function repeatMigrations(client: Pick<Client, 'patch'>): Promise<void> {
  await client
    .patch(CONFIGMAPS, LEVEL_NAMESPACE, LEVEL_NAME, 'merge', { data: { migration: '0' } })
    .catch((error: unknown) => {
      // Without the record, all of them are still to run.
      if (!isNotFound(error)) throw error;
    });
}

export class ClusterLevel implements Service {
  readonly name = 'cluster-level';
  private readonly informer: Informer<ConfigMap>;

  constructor(deps: ConstructorParameters<typeof Informer>[0]) {
    this.informer = new Informer(deps, CONFIGMAPS, {
      namespace: LEVEL_NAMESPACE,
      fieldSelector: `metadata.name=${LEVEL_NAME}`,
    });
  }

  /** It may be behind, for long on a machine that is cut off, but is never ahead. */
  get current(): number {
    return levelIn(this.informer.get(LEVEL_NAMESPACE, LEVEL_NAME));
  }

  start(): Promise<void> {
    return this.informer.start();
  }

  stop(): Promise<void> {
    return this.informer.stop();
  }
}
