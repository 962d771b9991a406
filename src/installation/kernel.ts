/** What the kernel's version costs a machine. Pure. */
import { mayPauseOn } from '../volumes/pool/accounting-plan.js';

/** `versions` is what `kernelVersions` returns. */
export function isKernelAtLeast(versions: string, leastMajor: number, leastMinor: number): boolean {
  const [, major = 0, minor = 0] = /^(\d+)\.(\d+)/.exec(versions) ?? [];
  return Number(major) > leastMajor || (Number(major) === leastMajor && Number(minor) >= leastMinor);
}

export function judgeKernel(versions: string) {
  const [release = ''] = /^\d+\.\d\S*/.exec(versions) ?? [];
  const limitsWrites = isKernelAtLeast(versions, 6, 2);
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
