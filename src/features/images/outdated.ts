/** Answers `skein outdated`. */
import { concurrently } from '../../base/concurrently.js';
import { compareText } from '../../base/text-order.js';
import type { KubeObject } from '../../api/object.js';
import { PROJECT_LABEL } from '../../api/skein/compose-labels.js';
import type { TagState } from '../../api/skein/image-news.js';
import type { Client } from '../../client/client.js';
import { sealed, type TenantWork } from '../../client/tenant-work.js';
import { WORKLOADS } from '../../compose/translate/kinds.js';
import type { Registries } from './registries.js';
import { tagsOf, withLatest } from './tags.js';

const NAMESPACES_AT_ONCE = 4;

/** An empty namespace is all. */
export async function tagStates(client: Client, tenants: TenantWork, registries: Registries, namespace: string) {
  const lists = await Promise.all(
    WORKLOADS.map(
      async (kind) => (await client.list<KubeObject>(kind, { namespace, labelSelector: PROJECT_LABEL })).items,
    ),
  );
  const { results } = tenants.scan({ workloads: sealed(lists.flat()) }, ({ workloads }) => [tagsOf(workloads)]);
  const states: TagState[] = [];
  await concurrently(
    results,
    NAMESPACES_AT_ONCE,
    async (tags) => void states.push(...(await withLatest(client, registries, tags))),
  );
  const keyOf = (one: TagState) => `${one.namespace} ${one.project} ${one.service}`;
  return states.toSorted((a, b) => compareText(keyOf(a), keyOf(b)));
}
