/** How the annotations of an Ingress are written: as for ingress-nginx, under its prefix or under skein's. */

/** The other namespaces that may add paths to the object's hosts, separated by commas; `*` is all. */
export const SHARED_WITH = 'ingress.skein.dev/shared-with';

const PREFIXES = ['ingress.skein.dev/', 'nginx.ingress.kubernetes.io/'];

/** Annotations by their names without the prefix. */
export function ingressAnnotations(annotations: Readonly<Record<string, string>> = {}): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  for (const prefix of PREFIXES.toReversed()) {
    for (const [key, value] of Object.entries(annotations)) {
      if (key.startsWith(prefix)) found.set(key.slice(prefix.length), value.trim());
    }
  }
  return found;
}

/** The spellings that ingress-nginx accepts, which are those of Go's `strconv.ParseBool`. */
export const isTrue = (value: string | undefined): boolean => /^(?:1|t|T|true|True|TRUE)$/.test(value ?? '');
export const isFalse = (value: string | undefined): boolean => /^(?:0|f|F|false|False|FALSE)$/.test(value ?? '');

/** The items of a comma-separated list, which may span lines. */
export const listOf = (text: string): string[] =>
  text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
