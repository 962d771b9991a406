/** `depends_on` and `links`: the order in which `up` starts services. As in Docker, nothing waits when a pod restarts or moves later. */
import { quote } from '../problems.js';
import type { Context } from './draft.js';
import type { Field } from './field.js';

export type Condition = 'service_started' | 'service_healthy' | 'service_completed_successfully';

export interface Dependency {
  readonly service: string;
  readonly condition: Condition;
}

export function dependenciesOf(service: Field, { root, project }: Context): Dependency[] {
  const services = root.get('services');
  const wanted = [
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
    if (written === 'service_healthy' && !services.get(name).has('healthcheck')) {
      field.warn(`${name} has no healthcheck, and its image's is not run; it counts as healthy when it is ready`);
    }
    return [{ service: name, condition: written ?? 'service_started' }];
  });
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
