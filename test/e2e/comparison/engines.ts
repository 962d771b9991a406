/** Docker Compose and skein behind one interface, each on hosts of a lab. */
import assert from 'node:assert/strict';
import type { Json } from '../harness/api.js';
import type { Cluster } from '../harness/cluster.js';
import { must, run, type Result } from '../harness/command.js';
import type { Lab } from '../harness/lab.js';

export interface Instance {
  readonly service: string;
  /** The container or the pod. It survives a restart, but not an update. */
  readonly id: string;
  /** The name of its pod, which begins with that of another service if it shares that one's network. */
  readonly pod?: string;
  /** `created`, `running`, `exited with N`, or undefined while it is about to change. */
  readonly state: string | undefined;
  readonly restarts: number;
  exec(...argv: string[]): Promise<Result>;
}

export interface Place {
  readonly name: string;
  readonly directory: string;
  readonly env: Readonly<Record<string, string>>;
}

export interface Engine {
  readonly lab: Lab;
  /** The host on which the user works, and its address. */
  readonly host: number;
  readonly address: string;
  /** Creates the project's external volume and network. */
  prepare(name: string): Promise<void>;
  /** Resolves with what it printed. */
  up(place: Place): Promise<string>;
  down(place: Place, ...flags: '--volumes'[]): Promise<void>;
  /** Any command, as it is typed after `docker compose` or `skein`. */
  type(place: Place, words: readonly string[]): Promise<Result>;
  instances(name: string): Promise<Instance[]>;
}

const TIMEOUT_MS = 330_000;

/** The engine of `host` must have Docker's own network: see `--docker-net` in scripts/lab. */
export async function dockerEngine(lab: Lab, host: number, program: string): Promise<Engine> {
  const DOCKER_HOST = lab.dockerHost(host);
  const compose = ({ directory, env }: Place, ...args: string[]) =>
    must(program, ['--project-directory', directory, ...args], { env: { ...env, DOCKER_HOST }, timeoutMs: TIMEOUT_MS });
  const instanceOf = ({ Id, Config, State, RestartCount }: Json): Instance => ({
    service: Config.Labels['com.docker.compose.service'],
    id: Id,
    state: { created: 'created', running: 'running', exited: `exited with ${State.ExitCode}` }[State.Status as string],
    restarts: RestartCount,
    exec: (...argv) => run('docker', ['exec', Id, ...argv], { env: { DOCKER_HOST } }),
  });
  return {
    lab,
    host,
    address: await lab.run('address', host),
    async prepare(name) {
      if (name === 'storage') await lab.docker(host, 'volume', 'create', 'foreign');
      if (name === 'network') await lab.docker(host, 'network', 'create', 'shared');
    },
    up: (place) => compose(place, 'up', '--detach'),
    down: async (place, ...flags) => {
      await compose(place, 'down', ...flags);
    },
    type: ({ directory, env }, words) =>
      run(program, ['--project-directory', directory, ...words], {
        env: { ...env, DOCKER_HOST },
        timeoutMs: TIMEOUT_MS,
      }),
    async instances(name) {
      const ids = await lab.docker(host, 'ps', '-aq', '--filter', `label=com.docker.compose.project=${name}`);
      if (ids.trim() === '') return [];
      return JSON.parse(await lab.docker(host, 'inspect', ...ids.trim().split('\n'))).map(instanceOf);
    },
  };
}

const FOREIGN_CLAIM = {
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: { name: 'foreign' },
  spec: {
    storageClassName: 'skein-local',
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: '100Mi' } },
  },
};

export function skeinEngine(cluster: Cluster, ...upFlags: string[]): Engine {
  function type({ directory, env }: Place, [command = '', ...flags]: readonly string[]): Promise<Result> {
    const line = cluster.agent(1).skein(command, '--project-directory', directory, '--kubeconfig', cluster.kubeconfig);
    return run(line.program, [...line.args, ...flags], {
      env: { ...env, ...line.env, DOCKER_HOST: cluster.lab.dockerHost(1) },
      timeoutMs: TIMEOUT_MS,
    });
  }
  async function skein(place: Place, ...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await type(place, words);
    assert.equal(code, 0, stdout + stderr);
    return stdout + stderr;
  }
  function instancesOf({ metadata, spec, status }: Json): Instance[] {
    const statuses: Json[] = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
    return [...(spec.initContainers ?? []), ...spec.containers].map(({ name }: Json) => {
      const { state = {}, restartCount = 0 } = statuses.find((one) => one.name === name) ?? {};
      const settled = state.running ? 'running' : state.terminated && `exited with ${state.terminated.exitCode}`;
      return {
        service: name,
        id: metadata.uid,
        pod: metadata.name,
        state: metadata.deletionTimestamp ? undefined : settled,
        restarts: restartCount,
        exec: (...argv) =>
          cluster.kubectl(1, ['exec', '-n', metadata.namespace, metadata.name, '-c', name, '--', ...argv]),
      };
    });
  }
  return {
    lab: cluster.lab,
    host: 1,
    address: cluster.agent(1).address,
    async prepare(name) {
      if (name !== 'storage') return;
      await cluster.createNamespace(name, 1);
      await (await cluster.api(1)).call('POST', `/api/v1/namespaces/${name}/persistentvolumeclaims`, FOREIGN_CLAIM);
    },
    type,
    // Some projects have keys that stop `up`, such as `dns` beside other services.
    up: (place) => skein(place, 'up', '--accept', ...upFlags),
    down: async (place, ...flags) => {
      await skein(place, 'down', ...flags);
    },
    async instances(name) {
      const path = `/api/v1/namespaces/${name}/pods?labelSelector=compose.skein.dev/service`;
      return (await (await cluster.api(1)).list(path)).flatMap(instancesOf);
    },
  };
}
