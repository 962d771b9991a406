/**
 * One machine's part of an upgrade: an archive is unpacked as a build beside the others, and the service restarts with
 * it on trial (trial.ts). If this is interrupted at any point, the machine runs either this build or the next.
 */
import { existsSync } from 'node:fs';
import { readFile, realpath, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Command } from '../platform/host/command.js';
import { ownProgram } from '../platform/host/programs.js';
import { applyAction, type Action } from './actions.js';
import { CONFIG, CURRENT, HOME, START, UNIT_NAME } from './layout.js';
import { buildOf, currentBuild, InvalidReleaseError, placeBuild, removeOldBuilds, unpack } from './program.js';
import { FAILED, TRIAL, TRIES } from './trial.js';

export interface UpgradeState {
  /** What runs; undefined when `skein install` did not make this agent a service. */
  readonly build: string | undefined;
  /** The build has still to show that it works. */
  readonly onTrial: boolean;
  /** Why the last upgrade was taken back. */
  readonly failed: string | undefined;
}

export async function upgradeState(): Promise<UpgradeState> {
  const installed = existsSync(START) ? await currentBuild() : undefined;
  const failed = await readFile(FAILED, 'utf8').catch(() => undefined);
  return { build: installed, onTrial: existsSync(TRIAL), failed: failed?.trim() };
}

/** What is wrong with a build on this machine; undefined when nothing is. It is not started. */
async function tryBuild(command: Command, place: string): Promise<string | undefined> {
  const ask = (...args: string[]) =>
    command
      .run(ownProgram(join(place, 'bin/skein')), args, { timeoutMs: 60_000 })
      .catch((error: Error) => ({ code: -1, stderr: error.message }));
  const said = ({ stderr }: { stderr: string }) => stderr.trim().split('\n')[0] ?? '';
  // This also detects an archive for another CPU architecture.
  const version = await ask('--version');
  if (version.code !== 0) return `does not run on this machine (${process.arch}): ${said(version)}`;
  const settings = await ask('agent', '--config', CONFIG, '--dry-run');
  if (settings.code === 0) return undefined;
  return `cannot run with this machine's settings or its cluster: ${said(settings).replace(/^error: /, '')}`;
}

/** Puts the archive's build beside the others; returns its name. Nothing that runs is touched. */
export async function stageArchive(command: Command, archive: string): Promise<string> {
  const part = join(HOME, 'unpacked');
  await rm(part, { recursive: true, force: true });
  try {
    await unpack(command, archive, part);
    const build = await buildOf(part);
    const place = await placeBuild(part, process.execPath);
    const problem = await tryBuild(command, place);
    if (problem === undefined) return build;
    if (place !== (await realpath(CURRENT))) await rm(place, { recursive: true, force: true });
    throw new InvalidReleaseError(`${build} ${problem}`);
  } finally {
    await rm(part, { recursive: true, force: true });
  }
}

/**
 * Plans the switch to another build. Pure. The machine may lose power after any of these steps: the next start runs
 * either this build or the next, and the upgrade can be requested again.
 */
export function planSwitch(present: string, next: string): Action[] {
  return [
    { do: 'remove', path: FAILED },
    { do: 'remove', path: TRIES },
    { do: 'write', path: TRIAL, text: `builds/${present}\n`, mode: 0o644 },
    { do: 'link', path: CURRENT, to: `builds/${next}` },
    { do: 'run', argv: ['sync', '-f', HOME] },
    { do: 'run', argv: ['systemctl', 'restart', '--no-block', UNIT_NAME] },
  ];
}

/** Starts the service again with a staged build. Resolves before that happens: the caller may be the service. */
export async function switchTo(command: Command, build: string): Promise<void> {
  const present = await currentBuild();
  if (present === undefined)
    throw new InvalidReleaseError('this agent is not a service made by `skein install`: upgrade it by hand');
  if (present === build) return;
  await removeOldBuilds([present, build]);
  for (const action of planSwitch(present, build)) await applyAction(command, action);
}
