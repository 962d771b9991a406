/** A mistake or fault, what skein must say about it, and the fix as a user would carry it out. */
import type { Site } from './site.js';

/** A string is a script for {@link Site.shell}. */
export type Act = string | ((site: Site) => Promise<unknown>);

export interface Case {
  readonly when: string;
  readonly provoke: Act;
  /** By rule: what its title, cause and message must say, and the words of the remedy that `fix` follows. */
  readonly expect: Readonly<Record<string, readonly [cause: RegExp, remedy: RegExp]>>;
  /** In a script, `printed WORDS` runs the commands of the problems that begin with these words. */
  readonly fix: Act;
  /** How long the problem may take to begin, and to end, if that is longer than usual. */
  readonly patienceMs?: number;
}

export interface Suite {
  readonly hosts: number;
  /** How many of the hosts are peers at the start; all by default. */
  readonly peers?: number;
  /** The cases run at once, each in a namespace of its own. */
  readonly isParallel?: true;
  /** Variables for all of its agents. */
  readonly env?: Readonly<Record<string, string>>;
  /** Runs before the agents start. */
  readonly prepare?: Act;
  readonly cases: readonly Case[];
}

export const inTurn =
  (...acts: readonly Act[]): Act =>
  async (site) => {
    for (const act of acts) await site.act(act);
  };

export const restart =
  (host: number, ...flags: string[]): Act =>
  (site) =>
    site.restart(host, ...flags);

export const sees =
  (expected: Case['expect']): Act =>
  (site) =>
    site.sees(expected);

export const lab =
  (command: string, host: number, ...args: readonly (string | number)[]): Act =>
  ({ cluster }) =>
    cluster.lab.run(command, host, ...args);

export const on =
  (host: number, text: string): Act =>
  (site) =>
    site.shell(text, host);
export const switchOff =
  (host: number): Act =>
  ({ cluster }) =>
    Promise.all([cluster.agent(host).kill(), cluster.lab.run('kill', host)]);
export const switchOn = (host: number): Act => inTurn(lab('start', host), restart(host));
export const join =
  (host: number, ...role: string[]): Act =>
  async ({ cluster }) =>
    cluster.agent(host).start(...role, '--join', await cluster.agent(1).createToken(...role));
export const hasPeers =
  (count: number): Act =>
  (site) =>
    site.until('the peers', async () => {
      const { view, registered } = await (await site.cluster.api(1)).get('/skein/v1/status');
      return view.voters.length === count && registered.length === count;
    });

export const apply = (apiVersion: string, kind: string, spec: object): string =>
  `kubectl apply -f - <<'END'\n${JSON.stringify({ apiVersion, kind, metadata: { name: 'app' }, spec })}\nEND\n`;

export const podWith = (container: object = {}, pod: object = {}) => ({
  terminationGracePeriodSeconds: 0,
  containers: [{ name: 'app', image: 'busybox:skein', command: ['sleep', '9999'], ...container }],
  ...pod,
});

/** A script that creates or changes the workload `app`. */
export function app(container: object = {}, pod: object = {}, spec: object = {}, kind = 'Deployment'): string {
  const labels = { app: 'app' };
  const template = { metadata: { labels }, spec: podWith(container, pod) };
  return apply('apps/v1', kind, { selector: { matchLabels: labels }, template, ...spec });
}

export const ROLLED_OUT = 'kubectl rollout status deployment/app\n';
export const MOUNT = { volumeMounts: [{ name: 'data', mountPath: '/data' }] };
export const ON_CLAIM = { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'app' } }] };
export const script = (text: string) => ({ command: ['sh', '-c', text] });
export const claim = (storageClassName: string, storage = '64Mi'): string =>
  apply('v1', 'PersistentVolumeClaim', {
    storageClassName,
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage } },
  });
