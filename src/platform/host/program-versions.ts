/** The oldest versions of other programs that skein works with. Pure. */

export const LEAST_VERSIONS = {
  restic: { least: '0.14', args: ['version'], needs: 'scheduled backups' },
  haproxy: { least: '2.6', args: ['-v'], needs: 'Ingresses and Gateways' },
  nft: { least: '0.9.4', args: ['--version'], needs: 'NetworkPolicies' },
  'ganesha.nfsd': { least: '4.0', args: ['-v'], needs: 'shared volumes' },
} as const;

export type VersionedProgram = keyof typeof LEAST_VERSIONS;

/**
 * Why the program is too old, given what it printed about its version. Output without a version number gives no reason.
 */
export function versionProblem(program: VersionedProgram, output: string): string | undefined {
  const { least, needs } = LEAST_VERSIONS[program];
  const found = /\d{1,4}\.\d{1,4}(?:\.\d{1,4})?/.exec(output)?.[0];
  if (found === undefined) return undefined;
  const parts = found.split('.').map(Number);
  const differences = least.split('.').map((part, i) => (parts[i] ?? 0) - Number(part));
  if ((differences.find((difference) => difference !== 0) ?? 0) >= 0) return undefined;
  return `${program} ${found} is too old: ${needs} need ${least} or later`;
}
