/**
 * The ledger in the store. Each peer writes only its own ConfigMap, so the sides of a partition never conflict. A
 * record names the versions of the others that it includes; a sender reads those that no record includes. Pure.
 */
import { createHash } from 'node:crypto';
import { gunzipSync, gzipSync } from 'node:zlib';
import * as z from 'zod';
import { ALERTS_NAMESPACE, RECORD_PREFIX } from '../../../api/alerts/objects.js';
import type { ConfigMap } from '../../../api/types/core-v1.js';
import { textsIn } from '../stored.js';
import type { Ledger } from './ledger.js';

const MAX_LEDGER_BYTES = 16 * 2 ** 20;

const time = z.number().min(0).max(8e15);
const texts = z.record(z.string(), z.string());
const alerts = z.array(
  z.object({
    key: z.string(),
    group: z.string(),
    rule: z.string(),
    about: z.object({ kind: z.string(), namespace: z.string(), name: z.string() }),
    title: z.string(),
    severity: z.enum(['critical', 'warning']),
    edition: z.string().optional(),
    isNotice: z.boolean().optional(),
    sinceMs: time,
    countFromMs: time.optional(),
    goneMs: time.optional(),
    firedMs: time.optional(),
    effects: texts.optional(),
    isFolded: z.boolean().optional(),
    told: z.record(z.string(), z.object({ state: z.enum(['nothing', 'firing', 'resolved']), atMs: time })),
  }),
);
const absence = z.object({
  node: z.string(),
  sinceMs: time,
  backMs: time.optional(),
  isPlanned: z.boolean(),
  namespaces: z.array(z.string()),
  held: z.array(z.string()),
});
const ledgerSchema = z.object({ open: alerts, ended: alerts, absences: z.array(absence) });

/** The versions of records, by the name of their ConfigMap. */
export type Versions = Readonly<Record<string, string>>;

export const versionOf = ({ data }: ConfigMap): string => data?.['version'] ?? '';

/** Returns undefined if the stored record already has this content. */
export function recordOf(
  peer: string,
  content: {
    readonly ledger: Ledger;
    readonly includes: Versions;
    readonly failures: Readonly<Record<string, string>>;
  },
  stored: ConfigMap | undefined,
): ConfigMap | undefined {
  const ledger = JSON.stringify(content.ledger);
  const [includes, failures] = [JSON.stringify(content.includes), JSON.stringify(content.failures)];
  const version = createHash('sha256').update(ledger).update(includes).update(failures).digest('hex').slice(0, 16);
  if (stored && versionOf(stored) === version) return undefined;
  return {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { namespace: ALERTS_NAMESPACE, name: RECORD_PREFIX + peer },
    data: { version, includes, failures },
    binaryData: { 'ledger.json.gz': gzipSync(ledger).toString('base64') },
  };
}

/** Returns undefined for a damaged record. Ignoring one costs only duplicates and the messages about ends. */
export function ledgerIn({ binaryData }: ConfigMap): Ledger | undefined {
  try {
    const packed = Buffer.from(binaryData?.['ledger.json.gz'] ?? '', 'base64');
    return ledgerSchema.parse(JSON.parse(gunzipSync(packed, { maxOutputLength: MAX_LEDGER_BYTES }).toString()));
  } catch {
    return undefined;
  }
}

/** Returns the records that neither another record nor `known` includes. */
export function unread(records: readonly ConfigMap[], known: Versions): ConfigMap[] {
  const included = new Set(
    [known, ...records.map((record) => textsIn(record, 'includes'))].flatMap((versions) =>
      Object.entries(versions).map(([name, version]) => `${name}/${version}`),
    ),
  );
  return records.filter((record) => !included.has(`${record.metadata.name}/${versionOf(record)}`));
}
