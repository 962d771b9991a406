/** After a deployment: the published ports that a program or the firewall of a machine keeps from answering. */
import { keyOf, type Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import { EVENTS } from '../../../api/resource.js';
import {
  blockedOn,
  closedPortWarnings,
  PORT_IN_USE,
  PORT_RELEASED,
  portInUseText,
} from '../../../api/skein/blocked-ports.js';
import { isPublished } from '../../../api/skein/port-scope.js';
import type { Event, Node, Pod } from '../../../api/types/core-v1.js';
import { EAGERLY, poll } from '../../../base/poll.js';
import { printable } from '../../../base/printable.js';
import { sameJson } from '../../../base/same-json.js';
import { compareText } from '../../../base/text-order.js';
import { refuse } from '../environment.js';
import type { Session } from '../session.js';

/** A node takes about this long to report a port. Only a change that starts no pod is faster. */
const REPORT_MS = 1_000;
/** A node takes up to this long to notice that a program has ended, such as Docker's proxy before an import. */
const RELEASE_MS = 10_000;

const hasHostPort = ({ spec, metadata }: Pod) =>
  !metadata.deletionTimestamp &&
  [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].some(({ ports }) =>
    ports?.some((one) => one.hostPort),
  );

/** The last word of each node on each object. */
function reportedIn(events: readonly Event[], owners: readonly Stored[]): Event[] {
  const orderOf = ({ lastTimestamp, reason }: Event) => `${lastTimestamp} ${reason}`;
  const relevant = events
    .filter(({ reason }) => reason === PORT_IN_USE || reason === PORT_RELEASED)
    .filter(({ involvedObject }) => owners.some(({ metadata }) => metadata.uid === involvedObject.uid))
    .toSorted((a, b) => compareText(orderOf(a), orderOf(b)));
  const last = new Map(relevant.map((event) => [`${event.involvedObject.uid} ${event.source?.host}`, event]));
  return [...last.values()].filter(({ reason }) => reason === PORT_IN_USE);
}

/** Events stand in for the conditions of nodes that the user may not list, and for lists that are cut. Pure. */
export function portsInUse(nodes: readonly Node[] | undefined, events: readonly Event[], owners: readonly Stored[]) {
  const keys = new Set(owners.map(keyOf));
  const reports = nodes
    ?.filter(isReady)
    .map((node) => ({ name: node.metadata.name ?? '', ...blockedOn(node, 'PublishedPortInUse') }));
  const named = (reports ?? []).flatMap(({ name, ports }) =>
    ports.filter(({ owner }) => keys.has(owner)).map((port) => portInUseText(port, name)),
  );
  const told = reportedIn(events, owners)
    .filter(({ source }) => reports?.some(({ name, isCut }) => isCut && name === source?.host) ?? true)
    .flatMap(({ message }) => message ?? []);
  return [...new Set([...named, ...told])];
}

/** Throws if a program has one of the ports, as Docker does. `before` and `live` are the project's objects. */
export async function checkPorts(
  { client, clock, report }: Session,
  before: readonly Stored[],
  live: readonly Stored[],
  pods: readonly Stored<Pod>[],
): Promise<void> {
  const services = live.filter((one) => one.kind === 'Service' && isPublished(one));
  const owners = [...services, ...pods.filter(hasHostPort)];
  if (owners.length === 0) return;
  const isChanged = ({ metadata, spec }: Stored) =>
    !before.some((one) => one.metadata.uid === metadata.uid && sameJson(one.spec, spec));
  if (before.length > 0 && services.some(isChanged)) await clock.sleep(REPORT_MS);
  const { nodes, taken } = await poll(clock, EAGERLY, RELEASE_MS, async (isLate) => {
    const [all, events] = await Promise.all([client.nodes(), client.everyOf(EVENTS)]);
    const used = portsInUse(all, events, owners);
    return used.length === 0 || isLate() ? { nodes: all, taken: used } : undefined;
  });
  for (const line of closedPortWarnings(nodes ?? [], new Set(owners.map(keyOf))))
    report.warning(`Warning: ${printable(line)}\n`);
  refuse(taken.map((text) => `${printable(text)}; publish another port, or stop that program`));
}
