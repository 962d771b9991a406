/** How commands ask for a drain and follow it. The cluster carries it out (ADR 94). */
import { isConflict, isNotFound } from '../../api/errors.js';
import type { Stored } from '../../api/object.js';
import { drainRefusal } from '../../api/previous-release.js';
import { NODES, PODS } from '../../api/resource.js';
import { drainOf, drainPatch, type NodeDrain } from '../../api/skein/drains.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';

export const podsOn = async (client: Client, node: string): Promise<readonly Stored<Pod>[]> =>
  (await client.list(PODS, { fieldSelector: `spec.nodeName=${node}` })).items;

export function unlessGone(error: unknown): void {
  if (!isNotFound(error) && !isConflict(error)) throw error;
}

export async function askForDrain(client: Client, node: string, isForced: boolean): Promise<void> {
  // A peer that knows no drains would store the annotation without a word.
  const refusal = drainRefusal((await client.list(NODES)).items);
  if (refusal !== undefined) throw new CliError(refusal);
  await client.patch(NODES, '', node, 'merge', drainPatch(isForced));
}

/** Throws if somebody has ended the drain. */
export async function readDrain(client: Client, node: string): Promise<NodeDrain> {
  const drain = drainOf(await client.get(NODES, '', node));
  if (!drain) throw new CliError(`the drain of node ${node} was cancelled`);
  return drain;
}

export function sayingOnInterrupt(node: string, context: CliContext): Disposable {
  const stop = context.onInterrupt?.((exitCode) => {
    context.stderr.write(`\nThe drain goes on in the cluster. To end it, run skein uncordon ${node}\n`);
    process.exit(exitCode);
  });
  return { [Symbol.dispose]: () => stop?.() };
}
