/**
 * Gives a volume to the pod's `fsGroup`, as the kubelet does before the first container starts: group, group rights, and set-group-id on
 * directories. Done once a pod, which a file in the pod's directory remembers; a large volume takes its time.
 */
import { stat, writeFile } from 'node:fs/promises';
import type { PodSecurityContext } from '../../../api/types/core-v1.js';
import { runOrThrow, type Command } from '../../../host/command.js';

const TIMEOUT_MS = 30 * 60_000;

export async function giveToGroup(
  command: Command,
  path: string,
  { fsGroup, fsGroupChangePolicy }: Pick<PodSecurityContext, 'fsGroup' | 'fsGroupChangePolicy'>,
  doneFile: string,
): Promise<void> {
  if (fsGroup === undefined || (await isThere(doneFile))) return;
  const { gid, mode } = await stat(path);
  const matches = gid === fsGroup && (mode & 0o2070) === 0o2070;
  if (!matches || fsGroupChangePolicy !== 'OnRootMismatch') {
    const run = (program: string, ...args: string[]) => runOrThrow(command, program, args, { timeoutMs: TIMEOUT_MS });
    // The root last: a change that was interrupted begins anew.
    const below = ['-mindepth', '1'];
    await run(
      'find',
      path,
      '-xdev',
      ...below,
      '!',
      '-gid',
      String(fsGroup),
      '-exec',
      'chgrp',
      '-h',
      String(fsGroup),
      '{}',
      '+',
    );
    await run(
      'find',
      path,
      '-xdev',
      ...below,
      '!',
      '-type',
      'l',
      '!',
      '-perm',
      '-0060',
      '-exec',
      'chmod',
      'g+rw',
      '{}',
      '+',
    );
    await run(
      'find',
      path,
      '-xdev',
      ...below,
      '-type',
      'd',
      '!',
      '-perm',
      '-2010',
      '-exec',
      'chmod',
      'g+xs',
      '{}',
      '+',
    );
    await run('chgrp', String(fsGroup), path);
    await run('chmod', 'g+rwxs', path);
  }
  await writeFile(doneFile, '');
}

const isThere = (path: string) =>
  stat(path).then(
    () => true,
    () => false,
  );
