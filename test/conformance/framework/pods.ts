/** Pods whose containers really run: started, waited for, read. Waiting is by watches, so that many can wait at a time. */
import assert from 'node:assert/strict';
import { HELPER_IMAGE, type Script } from '../clusters/helper/images.js';
import type { Context } from './context.js';
import { eventually } from './expect.js';
import type { Json } from './http.js';
import type { Query, Resource } from './resource.js';
import { execute, type Ended } from './websocket.js';

const STARTED_MS = 90_000;

/** A container of the helper image that runs a shell script. */
export const shell = (script: string, fields: Json = {}): Json => ({
  name: 'main',
  image: HELPER_IMAGE,
  command: ['/bin/sh', '-c', script],
  ...fields,
});

/** One that serves: `http:8080`, `https:8443`, `udp:8081`, `grpc:5000`. It is ready when it listens. */
export const server = (listens: readonly string[], fields: Json = {}): Json => {
  const port = listens.find((one) => !one.startsWith('udp'))?.split(':')[1];
  return {
    name: 'main',
    image: HELPER_IMAGE,
    command: ['/bin/node', '/server.mjs', ...listens],
    ...(port === undefined ? {} : { readinessProbe: { tcpSocket: { port: Number(port) }, periodSeconds: 1 } }),
    ...fields,
  };
};

/** One that runs a program of the helper image. */
export const program = (name: Script, args: readonly string[], fields: Json = {}): Json => ({
  name: 'main',
  image: HELPER_IMAGE,
  command: ['/bin/node', `/${name}.mjs`, ...args],
  ...fields,
});

/** Runs until it is ended, and ends when asked. */
export const idle = (fields: Json = {}): Json => shell('trap exit TERM; sleep 100000 & wait', fields);

export const isReady = ({ metadata, status }: Json): boolean =>
  !metadata.deletionTimestamp &&
  (status?.conditions ?? []).some(({ type, status: value }: Json) => type === 'Ready' && value === 'True');

/** What a failed row has to say of a pod. */
function summary({ spec, status }: Json): string {
  const containers = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  const states = containers.map(
    ({ name, restartCount, state }: Json) => `${name} (${restartCount}) ${JSON.stringify(state)}`,
  );
  return `${status?.phase} on ${spec?.nodeName ?? 'no node'} ${status?.message ?? ''} ${states.join(', ')}`;
}

export class Pod {
  constructor(
    private readonly pods: Resource,
    readonly name: string,
  ) {}

  get path(): string {
    return this.pods.path(this.name);
  }

  get(): Promise<Json> {
    return this.pods.get(this.name);
  }

  /** Resolves with the first state of which `holds` is true. */
  async until(what: string, holds: (pod: Json) => boolean, timeoutMs = STARTED_MS): Promise<Json> {
    const watch = await this.pods.watch({ fieldSelector: `metadata.name=${this.name}` });
    let last: Json;
    try {
      const found = await watch.until(
        what,
        ({ type, object }) => {
          if (type === 'DELETED') throw new Error('it was deleted');
          last = object;
          return type !== 'BOOKMARK' && holds(object);
        },
        timeoutMs,
      );
      return found.object;
    } catch (error) {
      throw new Error(`${this.name}: not ${what}: ${last ? summary(last) : ''} (${(error as Error).message})`, {
        cause: error,
      });
    } finally {
      watch.close();
    }
  }

  ready(timeoutMs?: number): Promise<Json> {
    return this.until('ready', isReady, timeoutMs);
  }

  /** All containers have ended; fails at once when it ended otherwise. */
  async ended(phase = 'Succeeded', timeoutMs?: number): Promise<Json> {
    const isOver = ({ status }: Json) => status?.phase === 'Succeeded' || status?.phase === 'Failed';
    const pod = await this.until('at its end', isOver, timeoutMs);
    if (pod.status.phase !== phase) {
      const said = await this.log().catch((error: Error) => error.message);
      assert.equal(pod.status.phase, phase, `${this.name}: ${summary(pod)}: ${said}`);
    }
    return pod;
  }

  async log(query: Query = {}): Promise<string> {
    const answer = await this.pods.api.send('GET', `${this.path}/log`, { query });
    if (answer.status !== 200) throw new Error(`log of ${this.name}: ${answer.status} ${answer.text}`);
    return answer.text;
  }

  /** Follows what a container writes until it matches; resolves with the match. */
  async said(pattern: RegExp, query: Query = {}, timeoutMs = STARTED_MS): Promise<RegExpExecArray> {
    const deadline = performance.now() + timeoutMs;
    const seen = async (): Promise<RegExpExecArray | false> => {
      const left = deadline - performance.now();
      const { response } = await this.pods.api.open('GET', `${this.path}/log`, { query: { ...query, follow: true } });
      const timer = setTimeout(() => response.destroy(), left);
      let text = '';
      try {
        for await (const chunk of response.setEncoding('utf8')) {
          text += String(chunk);
          const match = response.statusCode === 200 && pattern.exec(text);
          if (match) return match;
        }
      } finally {
        clearTimeout(timer);
        response.destroy();
      }
      throw new Error(text.slice(-300));
    };
    return eventually(`${this.name} to write ${pattern}`, seen, timeoutMs);
  }

  exec(command: readonly string[], container?: string): Promise<Ended> {
    return execute(this.pods.api, this.path, command, container === undefined ? {} : { container });
  }

  /** The output of a shell's script that must succeed. */
  async run(script: string, container?: string): Promise<string> {
    const { code, stdout, stderr } = await this.exec(['/bin/sh', '-c', script], container);
    assert.equal(code, 0, `${script}: ${stderr}${stdout}`);
    return stdout;
  }

  delete(options?: Json): Promise<Json> {
    return this.pods.delete(this.name, options);
  }
}

/** The pods of one namespace. */
export class Pods {
  private count = 0;

  constructor(readonly resource: Resource) {}

  /** A new namespace in a cluster whose containers run. */
  static async open(t: Context, prefix: string): Promise<Pods> {
    t.needsContainers();
    return new Pods(t.core('pods', await t.namespace(prefix)));
  }

  get namespace(): string {
    return this.resource.namespace ?? '';
  }

  one(name: string): Pod {
    return new Pod(this.resource, name);
  }

  async create(spec: Json, metadata: Json = {}): Promise<Pod> {
    const name = metadata.name ?? `pod-${++this.count}`;
    await this.resource.create({
      metadata: { ...metadata, name },
      spec: { terminationGracePeriodSeconds: 0, ...spec },
    });
    return this.one(name);
  }

  /** Runs a pod to its end, which must be good. Resolves with the output of its (first) container. */
  async output(spec: Json, metadata?: Json): Promise<string> {
    const pod = await this.create({ restartPolicy: 'Never', ...spec }, metadata);
    await pod.ended();
    return pod.log({ container: spec.containers[0].name });
  }

  /** As {@link output}, of one container with a script. */
  script(script: string, container: Json = {}, spec: Json = {}): Promise<string> {
    return this.output({ ...spec, containers: [shell(script, container)] });
  }
}
