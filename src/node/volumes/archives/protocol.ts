/** The names in requests for the archives of volumes; volume-archives.ts says what the requests do. */
import { OUTDATED_COPY_HEADER } from '../../../api/backups/volume-sources.js';

export const ARCHIVES_PATH = '/skein/v1/volume-archives/';
/** In place of a volume's name. No volume can have it. */
export const TRIAL = '_trial';

/** Headers, and not a query, because earlier releases ignore them. */
export const HEADER = {
  outdated: OUTDATED_COPY_HEADER,
  /** Of a PUT out of a backup. */
  archiveBytes: 'skein-archive-bytes',
  /** Of a trial: the size of the volume, and `true` if it is a plain directory. */
  volumeBytes: 'skein-volume-bytes',
  directory: 'skein-directory',
} as const;

/** The largest number in a header. The claim of a plain directory can ask for any size. */
export const MAX_BYTES = 10 ** 15 - 1;

/** The answer to a PUT says in a Warning header, as the API does, how the volume differs from the archive. */
export const warningOf = (notes: readonly string[]): string => `299 - "${notes.join('; ')}"`;
export const notesIn = (warning: string | undefined): string | undefined => warning?.split('"')[1];

/** The status for an archive that no machine can unpack, and for a machine without room. */
export const [UNUSABLE, NO_ROOM] = [422, 507];
