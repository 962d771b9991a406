/** `additional_contexts: {NAME: service:OTHER}`: a build that uses the image of another service. */
import { errorAt, quote } from '../problems.js';
import type { Project } from './project.js';
import { child, entriesOf, type Tree } from './tree.js';

export const SERVICE_CONTEXT = 'service:';

/** An image is built for another also if its own service is in a profile that is not enabled. */
export const serviceIn = ({ model, disabled }: Project, key: string): Tree | undefined =>
  child(child(model, 'services'), key) ?? disabled.get(key);

/** The services whose images the build of this one uses directly. */
export function basesOf(project: Project, key: string): string[] {
  const contexts = child(child(serviceIn(project, key), 'build'), 'additional_contexts');
  return [...entriesOf(contexts, 'additional_contexts').values()].flatMap(({ at, value }) => {
    if (typeof value !== 'string' || !value.startsWith(SERVICE_CONTEXT)) return [];
    const other = value.slice(SERVICE_CONTEXT.length);
    if (child(serviceIn(project, other), 'build')?.value) return [other];
    throw errorAt(at, `services.${key}.build.additional_contexts: ${quote(other)} is no service with build`);
  });
}

/** These services and those whose images they use, each after its bases. */
export function buildOrder(project: Project, keys: readonly string[]): string[] {
  const order = new Set<string>();
  const visit = (key: string, path: readonly string[]): void => {
    if (order.has(key)) return;
    if (path.includes(key)) {
      const { at } = serviceIn(project, key) ?? project.model;
      throw errorAt(at, `additional_contexts forms a cycle: ${[...path.slice(path.indexOf(key)), key].join(' -> ')}`);
    }
    for (const base of basesOf(project, key)) visit(base, [...path, key]);
    order.add(key);
  };
  for (const key of keys) visit(key, []);
  return [...order];
}
