/** The values in calls of the `archives` methods. */

/** A placeholder for a volume's name. No volume can have this name. */
export const TRIAL = '_trial';

/** The largest number in a header. The claim of a plain directory can ask for any size. */
export const MAX_BYTES = 10 ** 15 - 1;

/** The response to a PUT reports in a Warning header, as the API does, how the volume differs from the archive. */
export const warningOf = (notes: readonly string[]): string => `299 - "${notes.join('; ')}"`;
export const notesIn = (warning: string | undefined): string | undefined => warning?.split('"')[1];
