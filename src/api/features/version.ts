/** Versions as peers announce them. */

/** What an agent announces: `v1.36.4+skein.1.2.3`, with skein's own release in the build metadata. */
export const withRelease = (gitVersion: string, release: string): string => `${gitVersion}.${release}`;

/** A witness serves no Kubernetes version, so it announces only its release. */
export const witnessVersion = (release: string): string => `witness+skein.${release}`;

/** Stands for the releases that do not announce their number. */
export const UNNAMED_RELEASE = 'unnumbered';

/** The `1.2.3` of `v1.36.4+skein.1.2.3`; undefined for an upstream kubelet. */
export function releaseOf(version: string | undefined): string | undefined {
  const found = /^(?:witness$|(?:v[\d.]{1,20}|witness)\+skein(?:\.([\w.-]{1,40}))?$)/.exec(version ?? '');
  return found ? (found[1] ?? UNNAMED_RELEASE) : undefined;
}
