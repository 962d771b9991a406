/** Names and labels of a project's objects. */
import { createHash } from 'node:crypto';

export { PROJECT_ANNOTATION, PROJECT_LABEL, SERVICE_LABEL } from '../../api/skein/compose-labels.js';

/** On a pod of `skein run`, in place of the service label: its own name. No Service or workload selects it. */
export const ONE_OFF_LABEL = 'compose.skein.dev/one-off';
/** On a pod: distinguishes the pods of one template from those of another, whatever the kind of workload. */
export const VERSION_ANNOTATION = 'compose.skein.dev/version';

/** On a workload: what `up` found out about the images of its services. */
export const IMAGES_ANNOTATION = 'compose.skein.dev/images';
/** On a workload or claim: what `up` notes about the files that it came from, as JSON. */
export const ORIGIN_ANNOTATION = 'compose.skein.dev/origin';
/** On a workload: the name of the service's earlier Job, which was still running when this replaced it. */
export const REPLACED_JOB_ANNOTATION = 'compose.skein.dev/replaced-job';
/** On a workload: its mounts have the project's empty directories, which earlier releases left out. */
export const EMPTY_DIRECTORIES_ANNOTATION = 'compose.skein.dev/empty-directories';
/** On a claim: the project directories below its own that are mounted from it, as a JSON list. */
export const DIRECTORIES_ANNOTATION = 'compose.skein.dev/directories';
/** On a claim: the project directory that it represents, such as `./data`. */
export const DIRECTORY_ANNOTATION = 'compose.skein.dev/directory';
/** On a claim: the images' `VOLUME`s that it holds, as a JSON list. */
export const IMAGE_VOLUMES_ANNOTATION = 'compose.skein.dev/image-volumes';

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

/** The JSON in an annotation; undefined for anything else. */
export function parseNote(text: string | undefined): unknown {
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch {
    return undefined;
  }
}
