/** What a fault, and skein's reaction to it, cost. */
import type { Api, Json } from '../e2e/harness/api.js';
import { eventually } from '../support/eventually.js';
import type { ContainerHarm, Replicas } from './replicas.js';

export interface Harm extends ContainerHarm {
  /** Values that a merge overrode. */
  readonly conflicts: number;
}

/** Call it before the fault, and the function that it returns when all is well again. */
export async function watchHarm(replicas: Replicas, api: Api): Promise<() => Promise<Harm>> {
  async function conflicts(): Promise<string[]> {
    const { value } = await eventually('the conflicts can be read', 30_000, () => api.list('/skein/v1/conflicts'));
    return value.map((conflict: Json) => JSON.stringify(conflict));
  }
  const [containers, before] = await Promise.all([replicas.mark(), conflicts()]);
  return async () => ({
    ...(await containers()),
    conflicts: (await conflicts()).filter((one) => !before.includes(one)).length,
  });
}
