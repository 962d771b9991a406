import { REPORT, reportIn } from '../../api/skein/git-sources.js';
import { printable } from '../../base/printable.js';
import type { Session } from '../../compose/deploy/session.js';

/** Tells the user of `up` that a push will undo their change. */
export async function warnIfFromGit({ client, report }: Session): Promise<void> {
  const found = reportIn(await client.find({ kind: 'ConfigMap', metadata: { name: REPORT } }));
  if (found?.project !== client.project) return;
  const advice = `skein git pause ${printable(found.source)} prevents that`;
  report.warning(`Warning: this project is deployed from Git, and its next change there replaces yours; ${advice}\n`);
}
