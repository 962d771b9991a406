/** Web servers that may sleep, on the first host of a cluster. A pod idles for a minute, so many run side by side. */
import { setMaxListeners } from 'node:events';
import { get as httpGet } from 'node:http';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { isReady } from '../../../src/api/readiness.js';
import { isSleeping, MIN_SLEEP_AFTER_MS, SLEEP_AFTER } from '../../../src/api/skein/sleep.js';
import { seededRandom } from '../../../src/base/random.js';
import { waiter } from '../../support/eventually.js';
import type { Json } from './api.js';
import type { Cluster } from './cluster.js';
import { must } from './command.js';
import { copyImages } from './containerd.js';
import { ROOT } from './lab.js';

export const until = waiter(240_000, { mostPollMs: 1_000 });

/** Serves the pod's name and an id of this run, and ends on its stop signal. */
export const SERVE =
  'mkdir /w; echo $(hostname) $(cat /proc/sys/kernel/random/uuid) >/w/index.html; trap exit TERM; httpd -f -p 80 -h /w & wait';

export interface ServerOptions {
  /** Published on the host. */
  readonly port?: number;
  readonly annotations?: object;
  readonly container?: object;
  readonly spec?: object;
}

/** One request on a new connection. Rejects unless the status is 200. */
export function request(url: string, host?: string): Promise<{ body: string; firstByteMs: number }> {
  const beganMs = performance.now();
  return new Promise((resolve, reject) => {
    const options = { agent: false, headers: host ? { host } : {}, signal: AbortSignal.timeout(90_000) };
    httpGet(url, options, (response) => {
      const firstByteMs = Number((performance.now() - beganMs).toFixed(2));
      let body = '';
      response.on('data', (part: Buffer) => (body += part.toString())).on('error', reject);
      response.on('end', () =>
        response.statusCode === 200
          ? resolve({ body, firstByteMs })
          : reject(new Error(`${response.statusCode} ${body}`)),
      );
    }).on('error', reject);
  });
}

export class Sleepers {
  constructor(
    private readonly cluster: Cluster,
    readonly namespace = 'default',
  ) {}

  url(port: number, host = 1): string {
    return `http://${this.cluster.agent(host).address}:${port}/`;
  }

  async create(resource: string, object: object, group = '/api/v1'): Promise<void> {
    await (await this.cluster.api(1)).call('POST', `${group}/namespaces/${this.namespace}/${resource}`, object);
  }

  /** A pod and its Service. */
  async add(name: string, { port, annotations = { [SLEEP_AFTER]: '1m' }, container, spec }: ServerOptions = {}) {
    const containers = [{ name: 'web', image: 'busybox:1.36', command: ['sh', '-c', SERVE], ...container }];
    await this.create('pods', {
      metadata: { name, labels: { name }, annotations },
      spec: { nodeName: 'h1', containers, ...spec },
    });
    const ports = [{ port: 80, nodePort: port }];
    await this.create('services', {
      metadata: { name },
      spec: { type: port ? 'NodePort' : 'ClusterIP', selector: { name }, ports },
    });
  }

  /** Routes `NAME.test` to the Service. */
  addIngress(name: string): Promise<void> {
    const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name, port: { number: 80 } } } }];
    const spec = { rules: [{ host: `${name}.test`, http: { paths } }] };
    return this.create('ingresses', { metadata: { name }, spec }, '/apis/networking.k8s.io/v1');
  }

  async list(resource: string): Promise<Json[]> {
    return (await this.cluster.api(1)).list(`/api/v1/namespaces/${this.namespace}/${resource}`);
  }

  async pod(name: string): Promise<Json> {
    return (await this.cluster.api(1)).get(`/api/v1/namespaces/${this.namespace}/pods/${name}`);
  }

  async status(name: string): Promise<Json> {
    return (await this.pod(name)).status.containerStatuses?.[0];
  }

  async ready(...names: string[]): Promise<void> {
    for (const name of names) await until(`${name} is ready`, async () => isReady(await this.pod(name)));
  }

  /** Without names, waits for all pods of the namespace that may sleep. */
  async asleep(...names: string[]): Promise<void> {
    const isMeant = ({ metadata }: Json) =>
      names.length > 0 ? names.includes(metadata.name) : metadata.annotations?.[SLEEP_AFTER];
    await until(`${names.join(', ') || this.namespace} asleep`, async () => {
      const pods = (await this.list('pods')).filter(isMeant);
      return pods.length > 0 && pods.every((pod) => isReady(pod) && isSleeping(pod.status.containerStatuses[0]));
    });
  }

  /** Waits for an Event, and resolves with its message. */
  event(name: string, reason: string): Promise<string> {
    const query = `events?fieldSelector=involvedObject.name=${name},reason=${reason}`;
    return until(`the Event ${reason} of ${name}`, async () => (await this.list(query))[0]?.message as string);
  }
}

/**
 * Sends requests until the servers have slept so many times in all. A pod falls asleep 60 to 80 s after its last
 * request, so they arrive before, while and after it does.
 */
export async function randomArrivals(urls: readonly string[], sleeps: number) {
  const outcome = { sleeps: 0, requests: 0, failures: [] as string[] };
  const enough = new AbortController();
  setMaxListeners(urls.length, enough.signal);
  async function visit(url: string, seed: number): Promise<void> {
    const random = seededRandom(seed);
    let last: string | undefined;
    while (!enough.signal.aborted) {
      for (const answer of await Promise.allSettled([request(url), request(url)])) {
        outcome.requests++;
        if (answer.status === 'rejected') outcome.failures.push(`${url}: ${String(answer.reason)}`);
        else {
          if (last !== undefined && answer.value.body !== last) outcome.sleeps++;
          last = answer.value.body;
        }
      }
      if (outcome.sleeps >= sleeps || outcome.failures.length >= sleeps) enough.abort();
      await pause(MIN_SLEEP_AFTER_MS + random.int(24_000), undefined, enough).catch(() => undefined);
    }
  }
  await Promise.all(urls.map(visit));
  return outcome;
}

export async function loadPostgres({ lab }: Cluster, hosts: readonly number[]): Promise<void> {
  const [image, timeoutMs] = [join(ROOT, 'test/database/image'), 500_000];
  await must(image, [], { timeoutMs });
  await Promise.all(
    hosts.map((host) => must(image, ['load'], { env: { DOCKER_HOST: lab.dockerHost(host) }, timeoutMs })),
  );
  await copyImages(lab, hosts, ['postgres:skein']);
}

/** A Compose project whose web service adds a row for each request, and answers with the number of rows. */
export const notesProject = (name: string, port: number, { volume = '', placement = '' } = {}) => ({
  'compose.yaml': `name: ${name}
services:
  db:
    image: postgres:skein
    user: postgres
    command: sh /start.sh
    volumes: [./start.sh:/start.sh:ro, 'data:/var/lib/postgresql']
    healthcheck: {test: /usr/lib/postgresql/15/bin/pg_isready -h db, interval: 10s}
    annotations: {backup.skein.dev/command: '["psql", "-h", "/tmp", "-c", "insert into notes default values"]'}
    deploy: {placement: {constraints: [${placement}]}}
    x-skein: {sleep_after: 1m}
  web:
    image: postgres:skein
    init: true
    command: [perl, /web.pl]
    volumes: [./web.pl:/web.pl:ro]
    ports: ['${port}:7000']
    deploy: {placement: {constraints: [node.hostname==h1]}}
    x-skein: {sleep_after: 1m}
volumes: {data: {x-skein: {size: 300m, ${volume}}}}
`,
  'start.sh': `set -e
echo start.sh begins
PATH=$PATH:/usr/lib/postgresql/15/bin
export PGDATA=/var/lib/postgresql/data
if [ ! -s $PGDATA/PG_VERSION ]; then
  initdb --auth=trust
  echo 'host all all all trust' >>$PGDATA/pg_hba.conf
  echo 'create table notes (id serial)' | postgres --single postgres
fi
rm -f $PGDATA/postmaster.pid
exec postgres -k /tmp -c 'listen_addresses=*'
`,
  'web.pl': `use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
my $server = IO::Socket::INET->new(LocalPort => 7000, Listen => 50, ReuseAddr => 1);
while (my $client = $server->accept) {
  next unless <$client>;
  while (<$client>) { last if /^\\r$/ }
  my $rows = qx(/usr/lib/postgresql/15/bin/psql -h db -U postgres -qtAc 'insert into notes default values; select count(*) from notes' 2>&1);
  print $client "HTTP/1.0 ", $? ? 500 : 200, " -\\r\\n\\r\\n$rows";
}
`,
});
