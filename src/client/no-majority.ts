import { ApiError } from '../api/errors.js';

/**
 * A step that must wait until the state is confirmed: by a majority of the registered peers or, after a salvage, by an
 * administrator. The controller runner retries it without a warning.
 */
export class NoMajorityError extends ApiError {
  constructor(what: string, awaited = 'a majority of the registered peers') {
    super(503, 'ServiceUnavailable', `${what} waits for ${awaited}`);
  }
}
