/**
 * What reading one project may cost. Aliases, `extends`, `include` and variables all multiply their input, so they
 * share these counts.
 */
import { errorAt, type Place } from '../problems.js';

export const MAX_FILE_BYTES = 1024 * 1024;
/** The greatest nesting depth of YAML, of variables in defaults, and of `extends` and `include`. */
export const MAX_DEPTH = 32;

const LIMITS = { files: 1_000, values: 500_000, characters: 16_000_000 };

export class Budget {
  private readonly spent = { files: 0, values: 0, characters: 0 };

  spend(what: keyof typeof LIMITS, amount: number, at: Place): void {
    this.spent[what] += amount;
    if (this.spent[what] <= LIMITS[what]) return;
    throw errorAt(at, `the project expands to more than ${LIMITS[what]} ${what}`);
  }
}
