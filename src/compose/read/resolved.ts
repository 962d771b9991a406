/** A project as one Compose file that needs no other, and no variables. Pure. */
import { RELATIVE } from './long-forms.js';
import type { Project } from './project.js';
import { child, entriesOf, isEntries, isItems, textAt, without, type Tree } from './tree.js';

/** `$` is doubled, so that the file means the same when it is read again. */
function escaped({ value }: Tree): unknown {
  if (isItems(value)) return value.map(escaped);
  if (!isEntries(value)) return typeof value === 'string' ? value.replaceAll('$', () => '$$') : value;
  return Object.fromEntries([...value].flatMap(([key, item]) => (key === RELATIVE ? [] : [[key, escaped(item)]])));
}

const keysAt = (tree: Tree | undefined, key: string) => [...entriesOf(child(tree, key), key).keys()];

/** These services and those that they depend on; all for none. */
export function withDependencies({ model }: Project, keys: readonly string[]): string[] {
  const all = keysAt(model, 'services');
  const needed = new Set(keys.length > 0 ? keys : all);
  for (const key of needed)
    for (const other of keysAt(child(child(model, 'services'), key), 'depends_on')) needed.add(other);
  return all.filter((key) => needed.has(key));
}

/** The name of a service's image in the user's Docker. */
export const imageOf = ({ name }: Project, key: string, service: Tree | undefined): string =>
  textAt(service, 'image') || `${name}-${key}`.toLowerCase();

export function resolvedFile(project: Project, keys: readonly string[]): unknown {
  const services = child(project.model, 'services');
  const kept = new Map([...entriesOf(services, 'services')].filter(([key]) => keys.includes(key)));
  const model = without(without(project.model, 'version'), 'name');
  return escaped({
    ...model,
    value: new Map([
      ['name', { at: model.at, value: project.name }],
      ...entriesOf(model, ''),
      ['services', { at: model.at, value: kept }],
    ]),
  });
}
