/** Catches false alarms: a suite ends with no problem in `skein status` but those that it has declared. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import type { ProblemList } from '../../../src/api/problems/problem.js';
import { eventually } from '../../support/eventually.js';
import type { Agent } from './agent.js';
import { must } from './command.js';
import { note } from './report.js';

/** A problem that the last test has caused may take so long to end. */
const SETTLE_MS = 90_000;

export async function assertOnlyProblems(agents: readonly Agent[], declared: readonly RegExp[]): Promise<void> {
  const peer = agents.find((agent) => agent.running && existsSync(agent.kubeconfig));
  assert(peer, 'no peer runs that could be asked for problems');
  const { program, args, env } = peer.skein('status', '--data-dir', peer.dataDir, '-o', 'json');
  const seen = new Set<string>();
  await eventually('`skein status` lists only the problems that the suite declares', SETTLE_MS, async () => {
    const { problems } = JSON.parse(await must(program, args, { env })) as { problems: ProblemList };
    const undeclared = problems.items
      .filter(({ title }) => !declared.some((pattern) => pattern.test(title)))
      .map(({ title, cause }) => `${title}: ${cause}`);
    for (const text of undeclared.filter((one) => !seen.has(one))) note(`waiting for the end of: ${text}`);
    for (const text of undeclared) seen.add(text);
    assert.deepEqual(undeclared, []);
    return true;
  });
}
