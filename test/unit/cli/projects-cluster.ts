/** An API server with the routes and the controller of projects. */
import { systemClock, type Clock } from '../../../src/base/clock.js';
import type { Service } from '../../../src/base/lifecycle.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { systemRandom } from '../../../src/base/random.js';
import { HttpClient } from '../../../src/client/http-client.js';
import { projectsFeature } from '../../../src/features/compose/projects/feature.js';
import { impersonating } from '../../../src/features/compose/projects/own-api.js';
import type { Feature } from '../../../src/features/feature.js';
import { SYSTEM_USER } from '../../../src/control/apiserver/writes/executor.js';
import type { UserInfo } from '../../../src/security/authn/user.js';
import { startCluster } from '../../integration/apiserver/cluster.js';
import { ManualMajority } from '../../simulator/manual-majority.js';

export type ProjectsCluster = Awaited<ReturnType<typeof startWithProjects>>;

/** `clock` is that of the controller, whose requests go to `server` if that is given. */
export async function startWithProjects(clock: Clock = systemClock, server?: () => string) {
  const base = { clock: systemClock, random: systemRandom, log: silentLogger, metrics: noMetrics };
  const majority = new ManualMajority();
  async function connectAs(user: UserInfo): Promise<HttpClient> {
    // The server's own user has its rights from no role.
    const headers = user.name === SYSTEM_USER.name ? {} : impersonating(user);
    return new HttpClient(base, { server: server?.() ?? cluster.url, userAgent: 'controller', headers });
  }
  let projects!: Feature;
  const cluster = await startCluster({
    extension({ client }) {
      projects = projectsFeature({ ...base, client, hasMajority: () => majority.held(), connectAs });
      return { root: '/skein/', routes: projects.routes!, preflight: () => false };
    },
  });
  let controller: Service | undefined;
  /** Ends the controller wherever it is, and starts another. */
  async function elect(): Promise<void> {
    await controller?.stop();
    controller = projects.whileElected!({ ...base, client: cluster.client, clock, majority });
    await controller.start();
  }
  await elect();
  return { ...cluster, majority, elect, stop: () => controller!.stop().then(() => cluster.stop()) };
}
