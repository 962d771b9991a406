/** The resources of a package, from its `+genclient` markers. */
import { groupOf, versionOf, type GoPackage, type GoType } from './go-source.js';

export interface Resource {
  readonly kind: string;
  readonly namespaced: boolean;
  readonly verbs: readonly string[];
}

const VERBS = ['create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'update', 'watch'];
const SUBRESOURCE_VERBS = ['get', 'patch', 'update'];

export const groupVersionOf = (home: GoPackage): string => [groupOf(home), versionOf(home)].filter(Boolean).join('/');

function pluralOf(kind: string): string {
  const name = kind.toLowerCase();
  if (name === 'endpoints') return name;
  if (name.endsWith('y')) return `${name.slice(0, -1)}ies`;
  return name.endsWith('s') ? `${name}es` : `${name}s`;
}

function verbsOf({ markers }: GoType): string[] {
  const listed = (marker: string) => markers.get(marker)?.[0]?.toLowerCase().split(',');
  const skipped = listed('genclient:skipVerbs') ?? [];
  return listed('genclient:onlyVerbs') ?? VERBS.filter((verb) => !skipped.includes(verb));
}

/** By `pods` and `pods/status`. */
export function resourcesOf(home: GoPackage, packages: ReadonlyMap<string, GoPackage>): Record<string, Resource> {
  const found: Record<string, Resource> = {};
  const kindOf = (written: string) => {
    const dot = written.lastIndexOf('.');
    return `${groupVersionOf(packages.get(written.slice(0, Math.max(dot, 0))) ?? home)}/${written.slice(dot + 1)}`;
  };
  for (const type of home.types.values()) {
    const { markers, name, fields } = type;
    if (!markers.has('genclient') || markers.has('genclient:noVerbs')) continue;
    const [plural, verbs] = [pluralOf(name), verbsOf(type)];
    const own = { kind: kindOf(name), namespaced: !markers.has('genclient:nonNamespaced') };
    found[plural] = { ...own, verbs };
    if (verbs.includes('update') && fields?.some(({ json }) => json === 'status')) {
      found[`${plural}/status`] = { ...own, verbs: SUBRESOURCE_VERBS };
    }
    for (const method of markers.get('genclient:method') ?? []) {
      const settings = new Map(method.split(',').map((part) => part.split('=') as [string, string]));
      found[`${plural}/${settings.get('subresource')}`] = {
        ...own,
        kind: kindOf(settings.get('result') ?? name),
        verbs: settings.get('verb') === 'create' ? ['create'] : SUBRESOURCE_VERBS,
      };
    }
  }
  return found;
}
