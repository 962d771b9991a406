/**
 * The real kubectl: `kubectl` on PATH, and other versions named like `kubectl.1.27`, on PATH or in the directory that `kubectl`
 * links to (as the Google Cloud SDK installs them).
 */
import { execFileSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { dirname } from 'node:path';
import { run, type Result, type RunOptions } from './command.js';
import { findProgram } from './find-program.js';

/** Set by `scripts/release-check kubectl`. */
export const EVERY_VERSION = process.env['SKEIN_EVERY_KUBECTL'] === '1';

const onPath = findProgram('kubectl');
const named = (version: string) => findProgram(`kubectl.${version}`, onPath ? [dirname(realpathSync(onPath))] : []);

let knownVersion: string | undefined;

function versionOnPath(): string | undefined {
  if (onPath === undefined) return undefined;
  knownVersion ??= /v(1\.\d+)/.exec(execFileSync(onPath, ['version', '--client'], { encoding: 'utf8' }))?.[1];
  return knownVersion;
}

/** A kubectl of this minor version (`1.27`), if there is one. */
export const kubectlOf = (version: string): string | undefined =>
  named(version) ?? (versionOnPath() === version ? onPath : undefined);

/** Those of these versions that are installed. If none is, the version on PATH: one kubectl is enough to run every test. */
export function kubectlVersions(...wanted: string[]): string[] {
  const installed = wanted.filter((version) => kubectlOf(version) !== undefined);
  const fallback = installed.length === 0 ? versionOnPath() : undefined;
  return fallback === undefined ? installed : [fallback];
}

/** The first and the last of those; all of them in `scripts/release-check kubectl`. */
export const outerKubectlVersions = (...wanted: string[]): string[] =>
  kubectlVersions(...wanted).filter((_, at, { length }) => EVERY_VERSION || at === 0 || at === length - 1);

/** What `kubectl` means in tests: the version whose output they expect, if it is installed. */
export const defaultKubectl: string | undefined = named('1.32') ?? named('1.33') ?? onPath;

export interface KubectlOptions extends RunOptions {
  /** Path of the program. */
  readonly program?: string;
}

/** Runs kubectl against one peer. */
export function kubectl(
  kubeconfig: string,
  peer: string,
  args: readonly string[],
  options: KubectlOptions = {},
): Promise<Result> {
  const program = options.program ?? defaultKubectl;
  if (program === undefined) throw new Error('there is no kubectl on this machine');
  return run(program, ['--kubeconfig', kubeconfig, '--server', `https://${peer}:6443`, ...args], options);
}
