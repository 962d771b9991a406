/** Versions as peers announce them. */

/** What an agent announces: `v1.36.4+skein.0.3.0`, with skein's own release in the build metadata. */
export const withRelease = (gitVersion: string, release: string): string => `${gitVersion}.${release}`;

/** A witness serves no Kubernetes version, so it announces only its release. */
export const witnessVersion = (release: string): string => `witness+skein.${release}`;

/** Stands for the releases whose witnesses do not announce their number. */
export const UNNAMED_WITNESS_RELEASE = '0.4.0 or older';

/** Stands for the releases that do not announce their number. */
export const UNNAMED_RELEASE = '0.2.0 or older';

/** The `0.3.0` of `v1.36.4+skein.0.3.0`; undefined for an upstream kubelet. */
export function releaseOf(version: string | undefined): string | undefined {
  const found = /^(?:v[\d.]{1,20}|witness)\+skein(?:\.([\w.-]{1,40}))?$/.exec(version ?? '');
  return found ? (found[1] ?? UNNAMED_RELEASE) : undefined;
}
