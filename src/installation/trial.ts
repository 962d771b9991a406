/**
 * A new build is on trial until it has been ready for a while; otherwise the one before comes back by itself.
 *
 * The state is in files that are replaced whole, and every start (native/shell/service-start.sh) goes by them, so that
 * it does not matter at which step a machine loses its power. `trial` holds the folder of the build to go back to, and
 * is written before `current` changes; `tries` counts the starts since; `failed` says what was given up, until the next
 * upgrade.
 */
import { HOME } from './layout.js';

export const TRIAL = `${HOME}/trial`;
export const TRIES = `${HOME}/tries`;
export const FAILED = `${HOME}/failed`;
