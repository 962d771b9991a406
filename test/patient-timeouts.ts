/** Multiplies the timeout of every test and hook by {@link PATIENCE}. Mocha's `--timeout` leaves out those that set their own. */
import Mocha from 'mocha';
import { PATIENCE } from './support/patience.js';

const runnable: { timeout: (ms: number) => unknown } = Mocha.Runnable.prototype;
const { timeout } = runnable;
runnable.timeout = function (...args) {
  const result = timeout.apply(this, args);
  return typeof result === 'number' ? Math.min(result * PATIENCE, 2 ** 31 - 1) : result;
};
