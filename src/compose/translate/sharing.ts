/**
 * Warnings about storage that Docker shares and skein cannot: a claim belongs to one namespace, and memory to one pod.
 */
import { posix } from 'node:path';
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { isRecord } from '../../base/is-record.js';
import type { Context, Draft } from './draft.js';
import type { Field } from './field.js';
import { objectName, ORIGIN_ANNOTATION, parseNote, PROJECT_LABEL } from './names.js';

const ADVICE = 'to share files, mount the same absolute path in both projects';

const projectOf = ({ metadata }: PersistentVolumeClaim) => metadata.labels?.[PROJECT_LABEL] ?? '';

/** In Docker, a volume without `name` is `PROJECT_KEY`, and another project may use that name too. */
export function warnOfSharedVolume({ project, options, claims }: Context, key: string, volume: Field): void {
  const name = volume.get('name').text();
  const inDocker = objectName(name ?? `${project.name}_${key}`);
  const twin = options.foreignClaims?.find(
    (one) => one.metadata.name === inDocker || objectName(`${projectOf(one)}_${one.metadata.name}`) === inDocker,
  );
  // The same project in another namespace, as for staging, is meant to have its own.
  if (twin)
    volume.warn(
      `it is not shared with the volume ${twin.metadata.name} of the project ${projectOf(twin)}; ${ADVICE}`,
      projectOf(twin) === objectName(project.name) ? 'difference' : 'data',
    );
  else if (name !== undefined && !options.foreignClaims && !claims.existing.has(inDocker))
    volume.warn(`it is not shared with another project that names the same volume; ${ADVICE}`);
}

/** A directory beside the project is usually there because something else uses it too. */
export function warnOfSharedDirectory({ project, claims }: Context, mount: Field, path: string, claim: string): void {
  const relative = posix.relative(project.directory, path);
  if (`${relative}/`.startsWith('../') && !claims.existing.has(claim))
    mount.warn(`${relative} is not shared with another project that mounts it; ${ADVICE}`);
}

/**
 * Two directories of the same name are one project, but in Docker each has its own `./data`. A directory that is not on
 * this machine has more likely been moved or checked out again, and a commit sees no machine.
 */
export function warnOfOtherDirectory({ project, claims, files }: Context, mount: Field, claim: string): void {
  if (project.commit) return;
  const origin = parseNote(claims.withData.get(claim)?.metadata.annotations?.[ORIGIN_ANNOTATION]);
  const directory = isRecord(origin) ? origin['directory'] : undefined;
  if (typeof directory !== 'string' || directory === project.directory) return;
  const realPathOf = (path: string) => {
    try {
      return files.stat(path)?.realPath;
    } catch (error) {
      // Another user's home.
      if (isRecord(error) && error['code'] === 'EACCES') return path;
      throw error;
    }
  };
  const other = realPathOf(directory);
  if (other !== undefined && other !== realPathOf(project.directory))
    mount.warnOfData(
      `it gets the volume ${claim}, which was deployed from ${directory}; if that is another project, choose a name with -p`,
    );
}

export function warnOfSharedMemory({ context: { memoryVolumes }, run }: Draft, key: string, volume: Field): void {
  if (memoryVolumes.has(key) || run.replicas > 1)
    volume.warnOfData(
      'it is not shared: each mount of a tmpfs volume has its own files; to share them, remove driver_opts',
    );
  memoryVolumes.add(key);
}
