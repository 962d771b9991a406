import { isForbidden } from '../../api/errors.js';
import { REPORT, reportIn } from '../../api/skein/git-sources.js';
import { printable } from '../../base/printable.js';
import type { HttpClient } from '../../client/http-client.js';
import { unless } from '../../compose/deploy/project-client.js';
import type { Session } from '../../compose/deploy/session.js';
import { GitSource } from '../../git/source.js';

/** Tells the user of `up` that a push will undo their change. */
export async function warnIfFromGit({ client, report }: Session, http: HttpClient): Promise<void> {
  const found = reportIn(await client.find({ kind: 'ConfigMap', metadata: { name: REPORT } }));
  if (found?.project !== client.project || !/^[a-z\d-]{1,40}$/.test(found.source)) return;
  const settings = await new GitSource(http, found.source).findSettings().catch(unless(isForbidden));
  const name = printable(found.source);
  const text = settings?.isPaused
    ? `; after skein git resume ${name}, its next change there replaces yours`
    : `, and its next change there replaces yours; skein git pause ${name} prevents that`;
  report.warning(`Warning: this project is deployed from Git${text}\n`);
}
