/** Names and labels of a project's objects. */
export { objectName, shortHash } from '../../api/skein/compose-names.js';
export { ORIGIN_ANNOTATION, PROJECT_ANNOTATION, PROJECT_LABEL, SERVICE_LABEL } from '../../api/skein/compose-labels.js';

/** On a pod of `skein run`, in place of the service label: its own name. No Service or workload selects it. */
export const ONE_OFF_LABEL = 'compose.skein.dev/one-off';
/** On a pod: distinguishes the pods of one template from those of another, whatever the kind of workload. */
export const VERSION_ANNOTATION = 'compose.skein.dev/version';

/** On a workload: what `up` found out about the images of its services. */
export const IMAGES_ANNOTATION = 'compose.skein.dev/images';
/** On a workload: the name of the service's earlier Job, which was still running when this replaced it. */
export const REPLACED_JOB_ANNOTATION = 'compose.skein.dev/replaced-job';
/** On a claim: the project directories below its own that are mounted from it, as a JSON list. */
export const DIRECTORIES_ANNOTATION = 'compose.skein.dev/directories';
/** On a claim: the `UID:GID` of its project directories when it was made, as a JSON object by their paths in it. */
export const OWNERS_ANNOTATION = 'compose.skein.dev/owners';
/** On a claim: the project directory that it represents, such as `./data`. */
export const DIRECTORY_ANNOTATION = 'compose.skein.dev/directory';
/** On a claim: the project's files that were last deployed into it, as a JSON list, or `false` if it takes none. */
export const FILES_ANNOTATION = 'compose.skein.dev/files';
/** On a claim: the images' `VOLUME`s that it holds, as a JSON list. */
export const IMAGE_VOLUMES_ANNOTATION = 'compose.skein.dev/image-volumes';

/** The JSON in an annotation; undefined for anything else. */
export function parseNote(text: string | undefined): unknown {
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch {
    return undefined;
  }
}
