/**
 * Other names for skein's IngressClasses and StorageClasses, so that manifests from other distributions work. There are
 * none by default: an alias publishes or provisions whatever was waiting for that name.
 */
import type { KubeObject } from '../object.js';

/** On a class: its other names, separated by commas. */
export const ALIASES = 'skein.dev/aliases';
/** On the StorageClass that is created for an alias: the class that it is a copy of. */
export const ALIAS_OF = 'skein.dev/alias-of';

const MAX_ALIASES = 16;

export const aliasesOf = ({ metadata }: KubeObject): string[] =>
  (metadata.annotations?.[ALIASES] ?? '')
    .split(',', MAX_ALIASES)
    .map((name) => name.trim())
    .filter((name) => name !== '');
