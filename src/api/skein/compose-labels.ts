/** What marks the objects of a Compose project. */

export const PROJECT_LABEL = 'compose.skein.dev/project';
/** On every object: the project's name as written. The label is the same for `my_app` and `my-app`. */
export const PROJECT_ANNOTATION = 'compose.skein.dev/project-name';
export const SERVICE_LABEL = 'compose.skein.dev/service';
