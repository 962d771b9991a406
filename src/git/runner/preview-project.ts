/** A project as a preview: it has its own host names and empty volumes, publishes no port, and sleeps. Pure. */
import { SLEEP_AFTER } from '../../api/skein/sleep.js';
import type { Project } from '../../compose/read/project.js';
import {
  child,
  entriesOf,
  isEntries,
  isItems,
  itemsOf,
  mapEntries,
  mappingAt,
  textAt,
  withEntries,
  withFields,
  without,
  type Tree,
} from '../../compose/read/tree.js';
import { objectName, shortHash } from '../../compose/translate/names.js';

const SLEEP = { [SLEEP_AFTER]: '15m' };
/** A service's name and a branch's share one DNS label. */
const MAX_PART = 31;

const hashed = (label: string, name: string) => `${label.slice(0, MAX_PART - 7)}-${shortHash(name).slice(0, 6)}`;

/** A part of a host name. It differs from those that are `taken`, because `a/b` and `a-b` are different branches. */
export function slugOf(name: string, taken: readonly (string | undefined)[] = []): string {
  const label = objectName(name);
  return label.length > MAX_PART || taken.includes(label) ? hashed(label, name) : label;
}

const nameIn = (host: Tree | undefined) => (isEntries(host?.value) ? child(host, 'name') : host)?.value ?? undefined;

/** The items of the first name that leads to the service. A preview keeps their options, such as a path's password. */
function firstHosts(service: Tree): Tree[] {
  const host = child(child(service, 'x-skein'), 'host');
  if (!host || textAt(child(service, 'x-skein'), 'schedule')) return [];
  const all = (isItems(host.value) ? host.value : [host]).filter(
    (one) => !isEntries(one.value) || !child(one, 'redirect'),
  );
  const keyOf = (one: Tree | undefined) => JSON.stringify(nameIn(one))?.toLowerCase();
  return all.filter((one) => keyOf(one) === keyOf(all[0]));
}

const hostOf = (service: Tree): unknown => nameIn(firstHosts(service)[0]);

const isPublic = (port: Tree) =>
  !/^(127\.|::1$)/.test(textAt(port, 'host_ip')) && ['', 'tcp'].includes(textAt(port, 'protocol'));

function previewServices(section: Tree, suffix: string): Tree {
  const pathOf = (service: Tree) => textAt(child(service, 'x-skein'), 'path');
  const routed = [...entriesOf(section, 'services')]
    .filter(([, service]) => hostOf(service) !== undefined)
    .sort(([, a], [, b]) => pathOf(b).length - pathOf(a).length);
  // Services that share a host keep sharing it, under the name of the one with the shortest path.
  const owners = new Map(routed.map(([name, service]) => [hostOf(service), name]));
  return mapEntries(section, 'services', (service, name) => {
    const ports = itemsOf(child(service, 'ports'), 'ports');
    const exposed = [
      ...itemsOf(child(service, 'expose'), 'expose'),
      ...ports.map((port) => ({
        at: port.at,
        value: `${textAt(port, 'target')}/${textAt(port, 'protocol') || 'tcp'}`,
      })),
    ];
    const published = owners.size === 0 ? ports.find(isPublic) : undefined;
    const owner = published ? name : owners.get(hostOf(service));
    if (owner === undefined && exposed.length === 0) return service;
    const own = child(service, 'x-skein') ?? mappingAt(service.at, {});
    const host = { at: own.at, value: `${slugOf(owner ?? '')}-${suffix}` };
    const hosts = firstHosts(service).map((one) =>
      isEntries(one.value) ? withFields(one, { name: host.value }) : host,
    );
    const options = withEntries(
      withFields(own, { port: published && !child(own, 'port') ? Number(textAt(published, 'target')) : undefined }),
      [['host', hosts.length > 1 ? { at: own.at, value: hosts } : (hosts[0] ?? host)]],
    );
    const annotations = child(service, 'annotations') ?? mappingAt(service.at, {});
    return withEntries(without(service, 'ports'), [
      ['annotations', child(own, 'sleep_after') ? annotations : withFields(annotations, SLEEP)],
      ['expose', { at: service.at, value: exposed }],
      ...(owner === undefined ? [] : [['x-skein', options] as const]),
    ]);
  });
}

/** These keys lead to what production uses too, such as an NFS export or a proxy's network. */
const SHARING = ['external', 'name', 'driver', 'driver_opts'];
const unshared = (definition: Tree) =>
  textAt(child(definition, 'driver_opts'), 'type') === 'tmpfs' ? definition : SHARING.reduce(without, definition);

/** `suffix` is `BRANCH.DOMAIN`. */
export function asPreview(project: Project, suffix: string): Project {
  const model = mapEntries(project.model, 'the file', (section, key) => {
    if (key === 'services') return previewServices(section, suffix);
    return key === 'volumes' || key === 'networks' ? mapEntries(section, key, unshared) : section;
  });
  return { ...project, model, isPreview: true };
}
