/**
 * What only Events report: failovers, data that was set aside, and disks that fill. Pure.
 *
 * Events about nodes and Protections are in the namespace `default`, where users may be able to forge them. They
 * therefore have a group of their own.
 */
import { dns1123Subdomain } from '../names.js';
import { isReady } from '../readiness.js';
import { EVENTS, NODES } from '../resource.js';
import type { Stored } from '../object.js';
import type { Event, Node } from '../types/core-v1.js';
import { lastSeenMs } from './event-order.js';
import { keyOf, MINUTE_MS, problem, timeOf, type Problem, type World } from './problem.js';

const CLAIM = 'PersistentVolumeClaim';
const TRASH = 'Run `skein volume trash list`, and restore what is needed.';
const DESCRIBE = "Do what the claim's last Event says.";
const PROTECTION = 'Run `skein status` in both clusters.';

/** The notices, by the kind of the object and the reason of the Event. */
export const NOTICES = new Map<string, readonly [rule: string, summary: string, remedy: string]>([
  [`${CLAIM}/VolumeFailedOver`, ['VolumeFailedOver', 'failed over', 'Check whether the last writes are missing.']],
  [`${CLAIM}/VolumePoolFailed`, ['VolumePoolFailed', 'is on a failed volume pool', 'Check the disk of that node.']],
  [`${CLAIM}/CopyDamaged`, ['VolumeCopyDamaged', 'had a damaged copy', 'Check the disk of that node.']],
  [`${CLAIM}/VolumeDataMissing`, ['VolumeDataMissing', 'is missing its data', DESCRIBE]],
  [`${CLAIM}/VolumeDataOutdated`, ['VolumeDataOutdated', 'has outdated data', DESCRIBE]],
  [`${CLAIM}/VolumeRolledBack`, ['VolumeRolledBack', 'was replaced by a newer copy', 'Check its data.']],
  ['Node/VolumeSetAside', ['DataSetAside', 'has set data aside', TRASH]],
  [
    'Node/VolumeTrashAtRisk',
    ['TrashAtRisk', 'is about to erase data in its trash', `Free space in its volume pool. ${TRASH}`],
  ],
  ['Node/VolumePoolReadOnly', ['VolumePoolReadOnly', 'has a read-only volume pool', 'Free space on its disk.']],
  [
    'Node/VolumePoolErrors',
    [
      'VolumePoolErrors',
      'has disk errors in its volume pool',
      'Check its disk, and purge damaged copies from its trash, or each scrub finds them again.',
    ],
  ],
  ['Protection/FailedOver', ['NamespaceFailedOver', 'failed over to this cluster', PROTECTION]],
  ['Protection/Forced', ['NamespaceFailedOver', 'was forced to this cluster', PROTECTION]],
  ['Protection/Superseded', ['NamespaceFailedOver', 'was taken over by the other cluster', PROTECTION]],
]);

/**
 * These Events recur while their cause lasts, so one that is dismissed too early returns. In the others, each
 * repetition is a new occurrence.
 */
const RECURRING = new Set([
  'VolumeDataMissing',
  'VolumeDataOutdated',
  'VolumePoolFailed',
  'VolumePoolReadOnly',
  'VolumePoolErrors',
]);

const MAX_OF_NODE_AND_RULE = 5;
/** A notice waits this long, so that the failure of a machine that caused it is known. */
const NOTICE_MS = 10_000;
/** The image collector repeats its Event every five minutes while the disk stays above its threshold. */
const DISK_MS = 12 * MINUTE_MS;

/** Something that happened once is critical for this long, and a warning for as long as its Event is kept. */
const NEWS_MS = 60 * MINUTE_MS;
const RETURNED =
  'It continued from a copy, without the last writes. Unless its former node was removed, they are in the volume ' +
  'trash there: see `skein volume trash list`.';

/** The name of an Event can be any text, which must not get into a command. */
const dismissal = ({ metadata: { namespace, name = '' } }: Event) =>
  dns1123Subdomain(name).length > 0 ? '' : ` Then dismiss this with \`kubectl -n ${namespace} delete event ${name}\`.`;

/** Such an Event is longer than a cause may be, and ends with its command. */
const fullText = ({ metadata: { namespace }, involvedObject: { name = '' } }: Event) =>
  dns1123Subdomain(name).length > 0 ? '' : ` \`kubectl -n ${namespace} describe pvc ${name}\` shows all of it.`;

/** A user can create an Event that claims to be about another namespace. Those of the cluster are in `default`. */
const isOwnWarning = ({ type, metadata, involvedObject }: Partial<Event>) =>
  type === 'Warning' && !!involvedObject && (involvedObject.namespace || 'default') === metadata?.namespace;

export const warningsIn = ({ list }: World): Stored<Event>[] => list(EVENTS).filter(isOwnWarning);

/** A node gets only its newest notices, so that its Events cannot crowd out those of the others. */
export const eventProblems = (world: World): Problem[] =>
  [...Map.groupBy(allNotices(world), ({ about }) => (about.kind === 'Node' ? about.name : undefined))].flatMap(
    ([node, own]) =>
      node === undefined
        ? own
        : [...Map.groupBy(own, ({ rule }) => rule).values()].flatMap((same) =>
            same.toSorted((a, b) => (b.sinceMs ?? 0) - (a.sinceMs ?? 0)).slice(0, MAX_OF_NODE_AND_RULE),
          ),
  );

const readySinceMs = ({ status }: Node) =>
  timeOf(status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime) ?? 0;

function allNotices(world: World): Problem[] {
  const { nowMs } = world;
  const nodes = world.list(NODES);
  const areAllReady = nodes.every(isReady);
  const lastReturnMs = nodes.reduce((latest, node) => Math.max(latest, readySinceMs(node)), 0);
  return warningsIn(world).flatMap((event) => {
    const { reason = '', message = '', count = 1, metadata, involvedObject } = event;
    const { kind = '', name = '' } = involvedObject;
    if (kind !== CLAIM && metadata.namespace !== 'default') return [];
    const namespace = kind === CLAIM ? metadata.namespace : '';
    const about = { kind, namespace, name };
    if (kind === 'Node' && reason === 'FreeDiskSpaceFailed' && nowMs - lastSeenMs(event) < DISK_MS)
      return problem({
        rule: 'DiskFilling',
        about,
        group: 'events',
        summary: 'has a disk that is filling up',
        cause: 'Deleting unused images did not free enough space.',
        remedy: `Remove what is not needed from the disk, or enlarge it, before pods are evicted.${dismissal(event)}`,
        message,
        severity: 'warning',
      });
    const notice = NOTICES.get(`${kind}/${reason}`);
    if (!notice) return [];
    const [rule, summary, remedy] = notice;
    const occurrence = `${metadata.uid}/${RECURRING.has(reason) ? 1 : count}`;
    const isPast = !RECURRING.has(reason) && nowMs - lastSeenMs(event) > NEWS_MS;
    // The Event was written while the former node was away, and says what will happen when it is back.
    const isBack = reason === 'VolumeFailedOver' && areAllReady && (isPast || lastReturnMs > lastSeenMs(event));
    return problem({
      rule,
      about,
      severity: isPast || isBack ? 'warning' : 'critical',
      summary,
      cause: isBack ? RETURNED : message,
      remedy: `${remedy}${remedy === DESCRIBE ? fullText(event) : ''}${dismissal(event)}`,
      sinceMs: lastSeenMs(event),
      key: keyOf(rule, { kind: 'Event', namespace, name: occurrence }),
      group: namespace ? `volumes/${namespace}` : 'events',
      afterMs: NOTICE_MS,
      isNotice: true,
    });
  });
}
