import { ApiError } from '../api/errors.js';

/** A step that must wait for a majority of the registered peers. The controller runner retries it without a warning. */
export class NoMajorityError extends ApiError {
  constructor(what: string) {
    super(503, 'ServiceUnavailable', `${what} waits for a majority of the registered peers`);
  }
}
