/** The command that a pod wants run before its volumes are saved. It runs in that pod and nowhere else. Pure. */
import type { Stored } from '../../../api/object.js';
import { BACKUP_ANNOTATION, BackupError } from '../../../api/backups/resources.js';
import type { Pod } from '../../../api/types/core-v1.js';

export interface Hook {
  readonly node: string;
  readonly namespace: string;
  readonly pod: string;
  readonly container: string;
  readonly command: readonly string[];
  readonly timeoutMs: number;
}

const DEFAULT_TIMEOUT_SECONDS = 600;
/** The time limit for all commands of one namespace together, so that no namespace can delay the others' backups. */
export const NAMESPACE_HOOK_SECONDS = 3_600;
const MAX_COMMAND_LENGTH = 8_192;

/** Undefined for a pod that has none, or is not running. Throws {@link BackupError}. */
export function hookOf({ metadata, spec, status }: Stored<Pod>): Hook | undefined {
  const { namespace, name, annotations = {}, deletionTimestamp } = metadata;
  const text = annotations[BACKUP_ANNOTATION.command];
  if (text === undefined || status?.phase !== 'Running' || !spec?.nodeName || deletionTimestamp) return undefined;
  const container = annotations[BACKUP_ANNOTATION.container] ?? spec.containers[0]?.name ?? '';
  if (![...spec.containers, ...(spec.initContainers ?? [])].some((one) => one.name === container))
    throw new BackupError(`${BACKUP_ANNOTATION.container} names no container of the pod`);
  const seconds = Number(annotations[BACKUP_ANNOTATION.timeoutSeconds] ?? DEFAULT_TIMEOUT_SECONDS);
  if (!Number.isInteger(seconds) || seconds < 1 || seconds > NAMESPACE_HOOK_SECONDS)
    throw new BackupError(`${BACKUP_ANNOTATION.timeoutSeconds} must be from 1 to ${NAMESPACE_HOOK_SECONDS}`);
  return { node: spec.nodeName, namespace, pod: name, container, command: commandIn(text), timeoutMs: seconds * 1000 };
}

function commandIn(text: string): string[] {
  const invalid = new BackupError(
    `${BACKUP_ANNOTATION.command} must be a JSON array of strings, of at most ${MAX_COMMAND_LENGTH} characters`,
  );
  if (text.length > MAX_COMMAND_LENGTH) throw invalid;
  let words: unknown;
  try {
    words = JSON.parse(text);
  } catch {
    // error-exempt: the parser's message would quote the command, which may hold secrets.
    throw invalid;
  }
  if (!Array.isArray(words) || words.length === 0 || !words.every((word) => typeof word === 'string')) throw invalid;
  return words;
}
