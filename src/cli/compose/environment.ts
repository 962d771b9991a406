/** A terminal as the environment of the deployment engine. */
import { systemRandom } from '../../base/random.js';
import type { Environment } from '../../compose/deploy/environment.js';
import type { CliContext } from '../context.js';
import { describeFailure } from '../failure.js';

export const environmentOf = ({ clock, stdout, stderr }: CliContext): Environment => ({
  clock,
  random: systemRandom,
  report: {
    progress: (text) => void stdout.write(text),
    warning: (text) => void stderr.write(text),
    failure: (error) => void stderr.write(`${describeFailure(error).text}\n`),
  },
});
