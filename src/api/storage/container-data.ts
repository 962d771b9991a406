/**
 * A Compose container of an early release has `VOLUME`s and anonymous volumes that are in no claim. Its node moves them
 * to the trash before it removes the container, laid out as the service's claim for anonymous volumes is.
 */
import { objectName, shortHash } from '../skein/compose-names.js';

export const anonymousClaimName = (service: string): string => objectName(`${service}-anonymous`);

/** Where that claim has a path of the container, below the directory of a replica. */
export const anonymousDirectory = (path: string): string => `${objectName(path)}-${shortHash(path)}`;

/** The volume of an entry in the trash has this name, followed by the container's number of restarts. */
export const containerDataPrefix = (podUid: string, container: string): string => `${container}-${shortHash(podUid)}-`;
