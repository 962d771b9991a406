/** Notices that an `up` without `--import` leaves data behind in this machine's Docker. */
import { execFile } from 'node:child_process';
import { volumesIn } from '../../../compose/deploy/plans/orphans.js';
import type { Project } from '../../../compose/read/project.js';
import { child, textAt } from '../../../compose/read/tree.js';
import type { ClaimPlan } from '../../../compose/translate/claims.js';
import { anonymousClaimOf } from '../../../compose/translate/unnamed-volumes.js';
import type { CliContext } from '../../context.js';

const TIMEOUT_MS = 5_000;

/** Empty if there is no Docker, or the user may not ask it: `up` needs none. */
export async function dockerDataFor(
  project: Project,
  claims: readonly ClaimPlan[],
  { env }: CliContext,
): Promise<string[]> {
  if (!env['PATH']) return [];
  const ask = (...args: string[]) =>
    new Promise<string[]>((resolve) => {
      execFile('docker', args, { env, timeout: TIMEOUT_MS }, (error, out) => resolve(error ? [] : out.split('\n')));
    });
  const [volumes, services] = await Promise.all([
    ask('volume', 'ls', '--quiet'),
    ask(
      'ps',
      '--all',
      `--filter=label=com.docker.compose.project=${project.name}`,
      '--format={{.Label "com.docker.compose.service"}}',
    ),
  ]);
  const isNew = (name: string) => claims.some(({ object }) => object.metadata.name === name);
  const named = volumesIn(project)
    .filter(({ claim }) => isNew(claim))
    .map(({ key }) => textAt(child(child(project.model, 'volumes'), key), 'name') || `${project.name}_${key}`);
  return [
    ...named.filter((name) => volumes.includes(name)).map((name) => `the volume ${name}`),
    ...[...new Set(services)]
      .filter((key) => key && isNew(anonymousClaimOf({ key })))
      .map((key) => `the volumes of ${key}`),
  ];
}
