/** The names of a Compose project's objects. Claims have them, so they must never change. */
import { createHash } from 'node:crypto';

/** Leaves room for the suffixes of StatefulSets, Jobs and their pods. */
const MAX_NAME = 42;

export const shortHash = (value: unknown): string =>
  createHash('sha256').update(JSON.stringify(value)).digest('hex').slice(0, 10);

/** A DNS label that is as close to the name as can be. */
export function objectName(name: string): string {
  const words = name
    .toLowerCase()
    .split(/[^a-z0-9]/)
    .filter((word) => word !== '')
    .join('-');
  const label = /^[a-z]/.test(words) ? words : `x${words}`;
  return label.length <= MAX_NAME ? label : `${label.slice(0, MAX_NAME - 11)}-${shortHash(name)}`;
}

/** The flags that choose a project, for a command in a message. */
export const projectFlags = (project: string, namespace: string): string =>
  `-p ${project}${namespace === objectName(project) ? '' : ` -n ${namespace}`}`;
