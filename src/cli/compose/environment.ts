/** This process and its terminal as the environment of the deployment engine. */
import { existsSync, readFileSync, readlinkSync } from 'node:fs';
import { hostname } from 'node:os';
import { systemRandom } from '../../base/random.js';
import type { Environment, Owner } from '../../compose/deploy/environment.js';
import { shortHash } from '../../compose/translate/names.js';
import type { CliContext } from '../context.js';
import { describeFailure } from '../failure.js';

const [BOOT_ID, PID_NAMESPACE] = ['/proc/sys/kernel/random/boot_id', '/proc/self/ns/pid'];

function thisProcess(): Owner {
  const isLinux = existsSync(BOOT_ID) && existsSync(PID_NAMESPACE);
  const scope = shortHash([hostname(), isLinux && [readFileSync(BOOT_ID, 'utf8'), readlinkSync(PID_NAMESPACE)]]);
  return {
    id: `${scope}/${process.pid}`,
    hasEnded(id) {
      const [other, pid = ''] = id.split('/');
      if (other !== scope || !/^[1-9]\d{0,8}$/.test(pid)) return false;
      try {
        return !process.kill(Number(pid), 0);
      } catch (error) {
        return (error as NodeJS.ErrnoException).code === 'ESRCH';
      }
    },
  };
}

export const environmentOf = ({ clock, stdout, stderr }: CliContext): Environment => ({
  clock,
  random: systemRandom,
  owner: thisProcess(),
  report: {
    progress: (text) => void stdout.write(text),
    warning: (text) => void stderr.write(text),
    failure: (error) => void stderr.write(`${describeFailure(error).text}\n`),
  },
});
