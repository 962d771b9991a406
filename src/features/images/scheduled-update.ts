/** Runs `skein update` with the rights of the user who deployed the project last. */
import { errorText } from '../../base/log.js';
import { objectName } from '../../api/skein/compose-names.js';
import { ReportedError } from '../../compose/deploy/environment.js';
import { update } from '../../compose/deploy/images/update.js';
import { ProjectClient } from '../../compose/deploy/project-client.js';
import { readHistory } from '../../compose/deploy/versions/versions.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import { lastAmong } from '../compose/projects/merging.js';
import { readRecords } from '../compose/projects/operation-record.js';
import type { ConnectAs } from '../compose/projects/own-api.js';
import type { Tag } from './tags.js';

const TIMEOUT_MS = 10 * 60_000;

/** The tags are those of one project. An image in its history has failed, or somebody has rolled it back. */
export async function scheduledUpdate(
  { client: own, clock, random }: SharedDeps,
  connectAs: ConnectAs,
  tags: readonly Tag[],
) {
  const { namespace = '', project = '' } = tags[0] ?? {};
  const deployments = await readRecords(own, `${namespace}/${objectName(project)}`);
  const left = lastAmong(deployments)[0]?.record.left;
  if (!left) throw new Error('Its last deployment has not succeeded.');
  const http = await connectAs(left.user);
  const failures: string[] = [];
  try {
    const client = new ProjectClient(http, clock, project, namespace);
    const tried = (await readHistory(client)).flatMap(({ services }) => services);
    const skipped = tags.filter(({ name, service, latest }) =>
      tried.some(
        (one) =>
          [name, objectName(service)].includes(objectName(one.name)) &&
          one.images.some((image) => image.endsWith(`@${latest}`)),
      ),
    );
    const services = tags.filter((tag) => !skipped.includes(tag)).map(({ service }) => service);
    const report = {
      progress: () => undefined,
      warning: () => undefined,
      failure: (error: unknown) => void failures.push(errorText(error)),
    };
    const request = { services, vouched: Object.values(left.services) };
    if (services.length > 0) await update({ client, clock, random, report, timeoutMs: TIMEOUT_MS }, request);
    return skipped;
  } catch (cause) {
    throw cause instanceof ReportedError ? new Error(failures[0] ?? 'It has failed.', { cause }) : cause;
  } finally {
    http.close();
  }
}
