/** The error for a volume that cannot be set up. */

/** A volume that cannot be set up now; the text is upstream's, for the FailedMount event. */
export class VolumeError extends Error {
  readonly code = 'ERR_VOLUME';
}
