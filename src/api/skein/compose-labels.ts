/** What marks the objects of a Compose project. */

export const PROJECT_LABEL = 'compose.skein.dev/project';
/** On every object: the project's name as written. The label is the same for `my_app` and `my-app`. */
export const PROJECT_ANNOTATION = 'compose.skein.dev/project-name';
export const SERVICE_LABEL = 'compose.skein.dev/service';
/** On the pods of a preview whose networks are all `internal`: the preview's way to the internet is not for them. */
export const INTERNAL_LABEL = 'compose.skein.dev/internal';
/** On a workload or claim: what `up` notes about the files that it came from, as JSON. */
export const ORIGIN_ANNOTATION = 'compose.skein.dev/origin';
/** On the Secrets with its versions. Its own label would make every `up` delete them. */
export const RECORD_LABEL = 'compose.skein.dev/version-of';
/** On a stopped workload: its replicas. It is also a node label that no node has, which stops a DaemonSet. */
export const STOPPED = 'compose.skein.dev/stopped';
