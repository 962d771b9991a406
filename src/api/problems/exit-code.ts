/** Explains how a container terminated. */
import type { ContainerStateTerminated } from '../types/core-v1.js';

/** The message of an exit that the program has not chosen, unless it left one of its own. */
export const STOPPED_WITH_NODE = 'it ended before a restart of its machine or its container runtime';

const CODES: Readonly<Record<number, string>> = {
  0: 'exited successfully, but is expected to keep running',
  1: 'exited with an error (exit code 1)',
  2: 'exited with an error (exit code 2)',
  126: 'is not executable (exit code 126)',
  127: 'was not found in the image (exit code 127)',
  134: 'gave up (exit code 134, SIGABRT)',
  137: 'was killed (exit code 137, SIGKILL)',
  139: 'crashed with a segmentation fault (exit code 139, SIGSEGV)',
  143: 'was terminated (exit code 143, SIGTERM)',
};

const IN_PROJECT: Readonly<Record<number, string>> = {
  0: 'Set `restart: on-failure` for work that finishes, or give it a long-running command.',
  137: 'Check the memory of the machine and its previous log.',
};

export function endText({ reason, exitCode, signal }: ContainerStateTerminated): string {
  if (reason === 'OOMKilled') return "exceeded its memory limit or its machine's memory, and was OOM-killed";
  if (reason === 'ContainerCannotRun') return 'could not be started';
  return CODES[exitCode] ?? (signal ? `was killed by signal ${signal}` : `exited with code ${exitCode}`);
}

/** The remedy, and its words for a service of a Compose project. */
export function endAdvice(end: ContainerStateTerminated | undefined, otherwise: string) {
  const remedy = end ? endRemedy(end) : otherwise;
  const inProject = end?.reason === 'OOMKilled' ? undefined : IN_PROJECT[end?.exitCode ?? -1];
  return { remedy, inProject: { remedy: inProject ?? remedy } };
}

function endRemedy({ reason, exitCode }: ContainerStateTerminated): string {
  if (reason === 'OOMKilled') return 'Raise its memory limit if it has one, or let it use less.';
  if (exitCode === 127 || exitCode === 126 || reason === 'ContainerCannotRun')
    return 'Check its command and the image.';
  if (exitCode === 0) return 'Use a Job for work that finishes, or give it a long-running command.';
  if (exitCode === 137) return 'Check its liveness probe, the memory of the node and its previous log.';
  return 'Check its previous log.';
}
