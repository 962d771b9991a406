/** Kubernetes versions as this build reports them, and as peers announce them. */

const PATCHES: Readonly<Record<number, number>> = { 32: 3, 36: 4 };

/** `v1.36.4+skein` */
export const gitVersionOf = (minor: number): string => `v1.${minor}.${PATCHES[minor] ?? 0}+skein`;

/** The 36 of `v1.36.4+skein`; undefined for anything else. */
export function minorOf(version: unknown): number | undefined {
  const [, minor] = (typeof version === 'string' && /^v1\.(\d{1,3})\./.exec(version)) || [];
  return minor === undefined ? undefined : Number(minor);
}
