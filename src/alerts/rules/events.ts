/**
 * What only Events report: failovers, data that was set aside, and disks that fill. Pure.
 *
 * Events about nodes and Protections are in the namespace `default`, where users may be able to forge them. They
 * therefore have a group of their own.
 */
import { lastSeenMs } from '../../api/troubles/troubles.js';
import type { Event } from '../../api/types/core-v1.js';
import { isTakenBack } from '../../base/clock.js';
import { keyOf, MINUTE_MS, problem, type Problem } from './problem.js';

const CLAIM = 'PersistentVolumeClaim';
const TRASH = 'Run `skein volume trash list`, and restore what is needed.';
const DESCRIBE = 'The Events of the claim say what to do.';
const PROTECTION = 'Run `skein status` in both clusters.';

/** The notices, by the kind of the object and the reason of the Event. */
const NOTICES = new Map<string, readonly [rule: string, what: string, wayOut: string]>([
  [`${CLAIM}/VolumeFailedOver`, ['VolumeFailedOver', 'failed over', 'Check whether the last writes are missing.']],
  [`${CLAIM}/VolumePoolFailed`, ['VolumePoolFailed', 'is on a failed volume pool', 'Check the disk of that node.']],
  [`${CLAIM}/VolumeDataMissing`, ['VolumeDataMissing', 'is missing its data', DESCRIBE]],
  [`${CLAIM}/VolumeDataOutdated`, ['VolumeDataOutdated', 'has outdated data', DESCRIBE]],
  [`${CLAIM}/VolumeRolledBack`, ['VolumeRolledBack', 'was replaced by a newer copy', 'Check its data.']],
  ['Node/VolumeSetAside', ['DataSetAside', 'has set data aside', TRASH]],
  ['Node/VolumeTrashAtRisk', ['TrashAtRisk', 'is about to erase data in its trash', TRASH]],
  ['Node/VolumePoolReadOnly', ['VolumePoolReadOnly', 'has a read-only volume pool', 'Free space on its disk.']],
  ['Protection/FailedOver', ['NamespaceFailedOver', 'failed over to this cluster', PROTECTION]],
  ['Protection/Forced', ['NamespaceFailedOver', 'was forced to this cluster', PROTECTION]],
  ['Protection/Superseded', ['NamespaceFailedOver', 'was taken over by the other cluster', PROTECTION]],
]);

/** These Events recur while their cause lasts. In the others, each repetition is a new occurrence. */
const RECURRING = new Set(['VolumeDataMissing', 'VolumeDataOutdated', 'VolumePoolFailed', 'VolumePoolReadOnly']);

/** A notice waits this long, so that the failure of a machine that caused it is known. */
const NOTICE_MS = 10_000;
/** The image collector repeats its Event every five minutes while the disk stays above its threshold. */
const DISK_MS = 12 * MINUTE_MS;

/** @param fromMs Older Events are from before the first receiver, and cause no notice. */
export function eventProblems(warnings: readonly Event[], fromMs: number, nowMs: number): Problem[] {
  const oldestMs = isTakenBack(fromMs, nowMs) ? 0 : fromMs;
  return warnings.flatMap((event) => {
    const { reason = '', message = '', count = 1, metadata, involvedObject } = event;
    const { kind = '', name = '' } = involvedObject;
    if (kind !== CLAIM && metadata.namespace !== 'default') return [];
    const namespace = kind === CLAIM ? (metadata.namespace ?? '') : '';
    const about = { kind, namespace, name };
    if (kind === 'Node' && reason === 'FreeDiskSpaceFailed' && nowMs - lastSeenMs(event) < DISK_MS)
      return problem('events', 'DiskFilling', about, {
        what: 'has a disk that is filling up',
        why: 'Deleting unused images did not free enough space.',
        wayOut: 'Remove what is not needed from the disk, or enlarge it, before pods are evicted.',
        said: message,
        tone: 'busy',
      });
    const notice = NOTICES.get(`${kind}/${reason}`);
    if (!notice || lastSeenMs(event) < oldestMs) return [];
    const [rule, what, wayOut] = notice;
    const occurrence = `${metadata.uid}/${RECURRING.has(reason) ? 1 : count}`;
    return problem(
      namespace ? `volumes/${namespace}` : 'events',
      rule,
      about,
      { what, why: message, wayOut, tone: 'bad' },
      { key: keyOf(rule, { kind: 'Event', namespace, name: occurrence }), afterMs: NOTICE_MS, isNotice: true },
    );
  });
}
