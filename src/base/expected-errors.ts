/** Handlers for `catch` that name the errors they expect, and pass on all others. */
import { stat } from 'node:fs/promises';

export const fallBackOn =
  <T>(codes: readonly string[], fallback: T) =>
  (error: unknown): T => {
    if (!codes.includes((error as NodeJS.ErrnoException | undefined)?.code ?? '')) throw error;
    return fallback;
  };

export const ifMissing = <T>(fallback: T): ((error: unknown) => T) => fallBackOn(['ENOENT', 'ENOTDIR'], fallback);

export const unlessMissing = ifMissing(undefined);

/** Throws if the disk cannot tell. */
export const exists = (path: string): Promise<boolean> => stat(path).then(() => true, ifMissing(false));
