/** The second table of `skein volume list`: what takes the room in the pool of each node. */
import { validate } from 'zod/mini';
import { isForbidden, isNotFound } from '../api/errors.js';
import { NODE_METHODS } from '../api/node-calls/methods.js';
import type { Stored } from '../api/object.js';
import { isReady } from '../api/readiness.js';
import { isUpstreamKubelet } from '../api/skein/node-kinds.js';
import { POOL_PARTS, POOL_USE_PATH, type PoolUse } from '../api/storage/pool-use.js';
import type { Node } from '../api/types/core-v1.js';
import { bytesText } from '../base/bytes-text.js';
import { concurrently } from '../base/concurrently.js';
import { compareText } from '../base/text-order.js';
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';
import { CliError, systemText } from './failure.js';
import { columns } from './printers/columns.js';
import { printable } from './printers/printable.js';

export type NodePool = PoolUse & { readonly node: string };

const NODES_AT_ONCE = 32;
const TIMEOUT_MS = 15_000;
const FIGURES = [...POOL_PARTS, 'used', 'free'] as const;

/** Leaves out the nodes that have no pool, and all if the user may not ask them. */
export async function poolsOf(
  nodes: readonly Stored<Node>[],
  { connection }: HttpClient,
  { stderr }: CliContext,
): Promise<NodePool[]> {
  const pools: NodePool[] = [];
  const asked = nodes.filter((node) => isReady(node) && !isUpstreamKubelet(node.metadata.labels));
  await concurrently(asked, NODES_AT_ONCE, async ({ metadata: { name: node } }) => {
    try {
      const path = `/api/v1/nodes/${encodeURIComponent(node)}/proxy${POOL_USE_PATH}`;
      const answer = await connection.json<unknown>({ path, timeoutMs: TIMEOUT_MS });
      if (!validate(NODE_METHODS['pool.use'].result.json, answer)) throw new CliError('its answer is invalid');
      if (answer.pool) pools.push({ ...answer.pool, node });
    } catch (error) {
      if (!isForbidden(error) && !isNotFound(error))
        stderr.write(`Warning: ${printable(`the pool of node ${node} is not shown: ${systemText(error)}`)}\n`);
    }
  });
  return pools.sort((a, b) => compareText(a.node, b.node));
}

export const poolTable = (pools: readonly NodePool[]): string =>
  columns([
    ['POOL', ...FIGURES.map((name) => name.toUpperCase())],
    ...pools.map((pool) => [pool.node, ...FIGURES.map((name) => bytesText(pool[name]))]),
  ]);
