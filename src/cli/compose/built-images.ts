/** `down --rmi`. Nodes remove the images that they have pulled by themselves, when they need the room. */
import { isNotFound } from '../../api/errors.js';
import { parseRepository } from '../../api/registry/names.js';
import { REGISTRY_ROOT } from '../../api/registry/paths.js';
import { unless } from '../../compose/deploy/project-client.js';
import type { Project } from '../../compose/read/project.js';
import { child, entriesOf } from '../../compose/read/tree.js';
import { objectName } from '../../compose/translate/names.js';
import type { CliContext } from '../context.js';
import { BuildArguments } from './build-arguments.js';
import type { DeployedProject } from './operations/deployed.js';

/** Deletes only the tag that builds write, so what was pushed by hand stays. */
export async function removeImages(
  { http, client }: DeployedProject,
  { model }: Project,
  { services, rmi }: { readonly services: readonly string[]; readonly rmi: 'local' | 'all' },
  { stdout }: CliContext,
): Promise<void> {
  const extra = await BuildArguments.read(client, { build: true });
  for (const [key, service] of entriesOf(child(model, 'services'), 'services')) {
    const isMeant = (services.length === 0 || services.includes(key)) && (rmi === 'all' || !child(service, 'image'));
    const repository = parseRepository(`${client.namespace}/${objectName(key)}`);
    if (!isMeant || !child(service, 'build')?.value || !repository) continue;
    const request = { method: 'DELETE', path: `${REGISTRY_ROOT}${repository.path}/manifests/latest` };
    if (await http.connection.request(request).catch(unless(isNotFound)))
      stdout.write(`image ${repository.path} deleted\n`);
    await extra.keep(key);
  }
}
