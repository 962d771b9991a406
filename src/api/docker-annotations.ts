/** Annotations that ask for behaviour which Docker has and Kubernetes lacks. `skein up` writes them; see docs/compose.md. */
import type { ObjectMeta } from './types/meta-v1.js';

/** `true` on a Service: its cluster IP forwards every port and protocol, also to pods that are not ready while none is. */
export const ALL_PORTS = 'skein.dev/all-ports';
/** On a Service: further names for it in its namespace. On a pod: further names for itself in `/etc/hosts`. */
export const DNS_ALIASES = 'skein.dev/dns-aliases';
/** On a pod: `USER[:GROUP]` in place of the image's user; unlike `runAsUser` it may be a name. */
export const IMAGE_USER = 'skein.dev/image-user';
/** On a pod: volumes that, while empty, get the image's files and owner at their mount path. `NAME:PATH` means one mount. */
export const FILLED_VOLUMES = 'skein.dev/fill-from-image';
/** On a pod: projected volumes that are written once, as plain files which the pod may change. */
export const COPIED_VOLUMES = 'skein.dev/copy-once';

export const MAX_DNS_ALIASES = 64;

/** The items of a comma-separated annotation. */
export const annotatedList = ({ annotations }: ObjectMeta, key: string): string[] =>
  annotations?.[key]?.split(',').map((item) => item.trim()) ?? [];

/** A DNS name whose labels may have underscores, in lower case. */
export const isDnsAlias = (name: string): boolean =>
  name.length <= 128 && name.split('.').every((label) => /^[a-z0-9_-]{1,63}$/.test(label));

export const dnsAliasesOf = (metadata: ObjectMeta): string[] =>
  annotatedList(metadata, DNS_ALIASES).filter(isDnsAlias).slice(0, MAX_DNS_ALIASES);
