/** Makes three real agents set a peer's objects aside. The sides of the partition run in turn. */
import { writeFile } from 'node:fs/promises';
import type { Api } from '../e2e/harness/api.js';
import { eventually } from './eventually.js';

const CONFIGMAPS = '/api/v1/namespaces/default/configmaps';
/** A store quota of 4 MiB has room for about 1,300 tombstones. */
const DELETIONS = 1_600;
const AT_ONCE = 20;

/** The agents' environment. `clockFile` holds how far their clocks are ahead. */
export const longPartitionEnv = (clockFile: string) => ({
  NODE_OPTIONS: `--import ${new URL('../chaos/clock-shift.mjs', import.meta.url).href}`,
  SKEIN_CHAOS_CLOCK: clockFile,
  SKEIN_STORE_QUOTA_MEGABYTES: '4',
  SKEIN_TOMBSTONE_RETENTION_HOURS: '1',
  SKEIN_MINORITY_HOLD_SECONDS: '0',
});

/** Deletes more objects than that peer's side can remember, and lets the retention pass. */
export async function overflowTombstones(api: Api, clockFile: string): Promise<void> {
  const churn = async () => {
    const { metadata } = await api.call('POST', CONFIGMAPS, { metadata: { generateName: 'brief-' } });
    await api.call('DELETE', `${CONFIGMAPS}/${metadata.name}`);
  };
  for (let done = 0; done < DELETIONS; done += AT_ONCE) await Promise.all(Array.from({ length: AT_ONCE }, churn));
  const tombstoneBytes = async () =>
    Number(/used_bytes\{part="tombstones"\} (\d+)/.exec((await api.send('GET', '/metrics')).text)?.[1]);
  const before = await tombstoneBytes();
  await writeFile(clockFile, String(2 * 3_600_000));
  await eventually('the collection of tombstones', 120_000, async () => (await tombstoneBytes()) < before);
}
