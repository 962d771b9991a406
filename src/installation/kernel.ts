/** What the kernel's version costs the databases in a pool. Pure. */
import { mayPauseOn } from '../volumes/pool/accounting-plan.js';

/** `versions` is what `kernelVersions` returns. */
export function judgeKernel(versions: string) {
  const [release = '', major = 0, minor = 0] = /^(\d+)\.(\d+)\S*/.exec(versions) ?? [];
  const limitsWrites = Number(major) > 6 || (Number(major) === 6 && Number(minor) >= 2);
  const costs = [
    ...(mayPauseOn(versions) ? [] : ['claims get points only before updates']),
    ...(limitsWrites ? [] : ["a large upload can hold up a database's commits"]),
  ];
  if (costs.length === 0) return { level: 'ok', text: 'the kernel is recent enough for busy databases' } as const;
  return {
    level: 'warning',
    text: `with the kernel ${release}, ${costs.join(', and ')}`,
    remedy: 'if this machine is to run busy databases, install Linux 6.9 or later, as from backports',
  } as const;
}
