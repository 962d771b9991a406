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
}

export interface Suite {
  readonly hosts: number;
  /** How many of the hosts are peers at the start; all by default. */
  readonly peers?: number;
  /** The cases run at once, each in a namespace of its own. */
  readonly isParallel?: true;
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
