/** What the controllers need to know of the kinds that the API serves. */
import { groupResourceOf, type ResourceRef } from '../../api/resource.js';
import type { KindRegistry } from '../../api/schema/registry.js';

/** Everything that can be listed, watched and deleted, each once: as it is stored. */
export function deletable(registry: KindRegistry): ResourceRef[] {
  const needed = ['list', 'watch', 'delete'];
  const builtIn = registry
    .all()
    .filter(({ verbs, custom, view }) => !custom && view === undefined && needed.every((verb) => verbs.includes(verb)));
  return [...builtIn, ...customResources(registry)];
}

/** A custom resource is read in its storage version, whichever versions are served. */
export function customResources(registry: KindRegistry): ResourceRef[] {
  const stored = new Map<string, ResourceRef>();
  for (const { custom, view } of registry.all()) {
    if (custom && view !== undefined) stored.set(groupResourceOf(view.storage), view.storage);
  }
  return [...stored.values()];
}

/** Groups and versions of kinds that no definition made. */
export function builtInVersions(registry: KindRegistry): { group: string; version: string }[] {
  const known = new Map(
    registry
      .all()
      .filter(({ custom }) => !custom)
      .map(({ group, version }) => [`${group}/${version}`, { group, version }]),
  );
  return [...known.values()];
}
