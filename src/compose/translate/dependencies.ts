/**
 * `depends_on`, `links`, `volumes_from` and `network_mode`: the order in which `up` starts services. As in Docker,
 * nothing waits when a pod restarts or moves later.
 */
import { quote } from '../problems.js';
import type { Context } from './draft.js';
import type { Field } from './field.js';

export type Condition = 'service_started' | 'service_healthy' | 'service_completed_successfully';

export interface Dependency {
  readonly service: string;
  readonly condition: Condition;
}

interface Reference {
  readonly name: string;
  readonly field: Field;
}

function serviceOfContainer(container: string, field: Field, { root }: Context): string {
  const found = root
    .get('services')
    .entries()
    .find(([, service]) => service.get('container_name').text() === container);
  if (!found) throw field.error(`no service of this project has the container_name ${quote(container)}`);
  return found[0];
}

/** The services of `volumes_from`. */
export const donorsOf = (service: Field, context: Context): Reference[] =>
  service
    .get('volumes_from')
    .items()
    .map((field) => {
      const text = field.required().replace(/:r[ow]$/, '');
      const container = text.startsWith('container:') ? text.slice('container:'.length) : undefined;
      return { name: container === undefined ? text : serviceOfContainer(container, field, context), field };
    });

/** The service whose network it joins with `network_mode`. */
export function networkOwnerOf(service: Field, context: Context): Reference | undefined {
  const field = service.get('network_mode');
  const [kind, name] = field.text()?.split(':') ?? [];
  if (name === undefined || (kind !== 'service' && kind !== 'container')) return undefined;
  return { name: kind === 'service' ? name : serviceOfContainer(name, field, context), field };
}

export function dependenciesOf(service: Field, context: Context): Dependency[] {
  const { root, project } = context;
  const services = root.get('services');
  const implied = [networkOwnerOf(service, context) ?? [], donorsOf(service, context)].flat();
  const wanted = [
    ...implied.map((one) => ({ ...one, isLink: true })),
    ...service
      .get('links')
      .items()
      .map((field) => ({ name: field.required().split(':', 1)[0] ?? '', field, isLink: true })),
    ...service
      .get('depends_on')
      .entries()
      .map(([name, field]) => ({ name, field, isLink: false })),
  ];
  return wanted.flatMap(({ name, field, isLink }) => {
    const written = isLink
      ? undefined
      : field.get('condition').choice('service_started', 'service_healthy', 'service_completed_successfully');
    const isRequired = isLink || field.get('required').flag() !== false;
    if (!isLink && field.get('restart').flag())
      field.get('restart').warn('has no effect: only services that changed are restarted');
    if (!services.has(name)) {
      if (!isRequired) return [];
      throw field.error(
        `the service ${quote(name)} ${project.disabled.has(name) ? 'is in a profile that is not enabled' : 'is not defined'}`,
      );
    }
    return [{ service: name, condition: written ?? 'service_started' }];
  });
}

/** Whether a command that is for one service starts this one too. */
export function mayStart(key: string, context: Context): boolean {
  const services = context.root.get('services');
  const { oneOff } = context.options;
  // Services that share a pod start together.
  if (oneOff === undefined || services.entries().some(([, service]) => networkOwnerOf(service, context))) return true;
  const needed = new Set([oneOff]);
  for (const name of needed) for (const { service } of dependenciesOf(services.get(name), context)) needed.add(service);
  return needed.has(key);
}

/** Each service after those that it depends on. */
export function startOrder(dependencies: ReadonlyMap<string, readonly Dependency[]>, services: Field): string[] {
  const order = new Set<string>();
  const visit = (name: string, path: readonly string[]): void => {
    if (order.has(name)) return;
    if (path.includes(name)) {
      throw services
        .get(name)
        .error(`depends_on forms a cycle: ${[...path.slice(path.indexOf(name)), name].join(' -> ')}`);
    }
    for (const { service } of dependencies.get(name) ?? []) visit(service, [...path, name]);
    order.add(name);
  };
  for (const name of dependencies.keys()) visit(name, []);
  return [...order];
}
