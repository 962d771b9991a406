/** `skein store confirm`: shows what garbage collection would delete from a salvaged state, and lets it resume. */
import { isNotFound } from '../api/errors.js';
import type { KubeObject } from '../api/object.js';
import { apiVersionOf, CONFIGMAPS } from '../api/resource.js';
import { absentParents, SALVAGE_NOTE } from '../api/skein/salvage.js';
import type { HttpClient } from '../client/http-client.js';
import { connect, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { columns } from './printers/columns.js';
import { ServedResources } from './resources.js';
import { confirm } from './service.js';

export type ConfirmFlags = ConnectionFlags & { readonly yes?: boolean };

async function allMetadata(client: HttpClient): Promise<KubeObject[]> {
  const objects: KubeObject[] = [];
  for (const resource of (await ServedResources.discover(client.connection)).deletable()) {
    if (resource.kind === 'Event') continue;
    const type = { apiVersion: apiVersionOf(resource), kind: resource.kind };
    for (const { metadata } of (await client.list(resource)).items) objects.push({ ...type, metadata });
  }
  return objects;
}

export async function confirmSalvage(flags: ConfirmFlags, context: CliContext): Promise<void> {
  const { client } = await connect(flags, context);
  const { namespace, name } = SALVAGE_NOTE;
  const note = await client.get(CONFIGMAPS, namespace, name).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
  });
  if (!note) {
    context.stdout.write('no salvaged state waits for confirmation\n');
    return;
  }
  const absent = [...absentParents(await allMetadata(client))].map(([parent, count]) => [parent, String(count)]);
  if (absent.length > 0) {
    context.stderr.write(columns([['MISSING', 'DEPENDENTS'], ...absent]));
    await confirm(
      'These dependents will be deleted. To keep the contents of a namespace, create it first.',
      flags,
      context,
    );
  }
  await client.delete(CONFIGMAPS, namespace, name, { preconditions: { uid: note.metadata.uid } });
  context.stdout.write('confirmed; garbage collection resumes\n');
}
