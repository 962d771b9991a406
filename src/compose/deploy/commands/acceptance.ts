/**
 * No command goes on past a warning about data or exposure unless the user has accepted it. Every warning about a plan
 * is printed here, so none can bypass that. An acceptance outlives `down`, as the data does.
 */
import type { ConfigMap } from '../../../api/types/core-v1.js';
import { rfc3339 } from '../../../base/clock.js';
import { printable } from '../../../base/printable.js';
import { compareText } from '../../../base/text-order.js';
import { objectName } from '../../translate/names.js';
import { byHash, isRisk, linesOf, type Warning } from '../../warnings.js';
import { DeployError } from '../environment.js';
import type { Session } from '../session.js';

/** Beyond this, the oldest acceptances are forgotten, and asked for again. */
const MAX_REMEMBERED = 5_000;

/** Another checkout, or another way to name the file, gives it another path. */
const withoutFile = (text: string) => text.slice(Math.max(0, text.search(/:\d{1,9}: /))).replace(/^:\d{1,9}: /, '');

/** The record has only hashes, because a warning may quote a secret value. */
async function approveInProject({ client, clock, accepts }: Session, risks: readonly Warning[]): Promise<void> {
  if (risks.length === 0) return;
  const metadata = { name: `${objectName(client.project)}.accepted`, namespace: client.namespace };
  const record: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata };
  const { data: accepted = {} } = ((await client.find(record)) ?? {}) as ConfigMap;
  const pending = [...byHash(client.namespace, risks, withoutFile)].filter(([hash]) => !Object.hasOwn(accepted, hash));
  if (pending.length === 0) return;
  if (!accepts) {
    const texts = [...new Set(pending.map(([, text]) => text))];
    const what = texts.length === 1 ? 'this warning' : `these ${texts.length} warnings`;
    throw new DeployError(
      `stopped because of ${what}:\n${texts.map((text) => `    ${text}\n`).join('')}` +
        'Nothing was changed. If that is what you want, repeat the command with --accept, which is remembered.',
    );
  }
  const now = rfc3339(clock.nowMs());
  const all = [...Object.entries(accepted), ...pending.map(([hash]) => [hash, now] as const)];
  const data = Object.fromEntries(all.toSorted(([, a], [, b]) => compareText(a, b)).slice(-MAX_REMEMBERED));
  await client.apply({ ...record, data } as ConfigMap);
}

/** Prints the warnings. Rejects unless their risks are accepted; a dry run only prints. */
export async function announce(session: Session, warnings: readonly Warning[], isDryRun = false): Promise<void> {
  for (const line of linesOf(warnings)) session.report.warning(`${printable(line)}\n`);
  if (isDryRun) return;
  const risks = warnings.filter(isRisk);
  await (session.approve ? session.approve(risks) : approveInProject(session, risks));
}
