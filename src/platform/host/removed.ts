/** A machine that was removed from its cluster ends for good, so its service manager must not start it again. */

const CODE = 'ERR_REMOVED';

export class RemovedError extends Error {
  readonly code = CODE;

  /** Only the cause of an error reaches another thread. */
  constructor(message: string) {
    super(message, { cause: CODE });
  }
}

export const isRemoval = (error: unknown): boolean =>
  error === CODE || (error instanceof Error && isRemoval(error.cause));
