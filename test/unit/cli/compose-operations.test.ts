/** The decisions of `skein run`, `rollback`, `ps` and `logs` for Compose projects. */
import assert from 'node:assert/strict';
import type { Stored } from '../../../src/api/object.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { containerRows } from '../../../src/cli/compose/operations/containers.js';
import { oneOffObjects, oneOffPod } from '../../../src/compose/deploy/commands/one-off.js';
import { staleHomes, translationOf, withoutRiskyJobs } from '../../../src/compose/deploy/plans/rollback-plan.js';
import { LogPosition } from '../../../src/cli/compose/operations/service-logs.js';
import { objectsOf } from '../../../src/compose/translate/translate.js';
import { translated, type Json } from '../compose/project.js';
import { execAsRefusal } from '../../../src/api/skein/exec-as.js';
import { EMPTY_PLAN, removal, type Operation } from '../../../src/compose/deploy/plans/plan.js';
import { refusalsOf } from '../../../src/compose/deploy/plans/rules.js';
import { stored } from '../../support/stored.js';

const DIGEST = `sha256:${'a'.repeat(64)}`;
const podOf = ({ spec }: Json, nodeName: string, status: Json = {}): Stored<Pod> => ({
  metadata: { ...spec.template.metadata, name: 'pod' },
  spec: { ...spec.template.spec, nodeName },
  status,
});

describe('a one-off container', () => {
  const { translation, workload } = translated(`services:
  db: {image: db, volumes: ["data:/data", /scratch], ports: ["127.0.0.1:5432:5432"], networks: [back], environment: [A=b]}
  web: {image: web, networks: [front, back]}
  proxy: {image: proxy, networks: [front]}
volumes: {data: {x-skein: {storage_class: shared}}}
networks: {front: , back: {internal: true}}`);
  const planOf = (name: string) => translation.services.find((one) => one.name === name)!;
  const podFor = (name: string, pods: Pod[] = []): Json =>
    oneOffPod(planOf(name), { name: 'once', stdin: true, tty: false, isAttached: true }, pods);

  it('runs only on the machine that uses its volumes, whatever their class', () => {
    const pods = [podOf(workload('db'), 'h2'), podOf(workload('db'), 'h3', { phase: 'Failed' })];
    assert.deepEqual(podFor('db', pods).spec.affinity.nodeAffinity, {
      requiredDuringSchedulingIgnoredDuringExecution: {
        nodeSelectorTerms: [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['h2'] }] }],
      },
    });
  });

  it("has none of its service's labels, names, ports and anonymous volumes", () => {
    const { metadata, spec } = podFor('db');
    assert.equal(metadata.labels['compose.skein.dev/service'], undefined);
    assert.equal(metadata.annotations['skein.dev/dns-aliases'], undefined);
    assert.equal(spec.containers[0].ports, undefined);
    assert.deepEqual(spec.volumes, [
      { name: 'data', persistentVolumeClaim: { claimName: 'data' } },
      { name: 'db-anonymous', emptyDir: {} },
    ]);
  });

  it("gets a new volume for the image's VOLUME inside a shared one", () => {
    const settings = { Volumes: ['/lib/rows'], ExposedPorts: [] };
    const image = { reference: 'db', id: 'db', isPinned: false, settings };
    const file = 'services: {db: {image: db, volumes: ["data:/lib"]}}\nvolumes: {data: }';
    const [db] = translated(file, {}, { knownImages: new Map([['db', image]]) }).translation.services;
    const { metadata, spec }: Json = oneOffPod(db!, { name: 'once', stdin: false, tty: false, isAttached: false }, []);
    const { name } = spec.volumes.at(-1);
    assert.deepEqual(spec.volumes, [
      { name: 'data', persistentVolumeClaim: { claimName: 'data' } },
      { name, emptyDir: {} },
    ]);
    assert.deepEqual(spec.containers[0].volumeMounts, [
      { name: 'data', mountPath: '/lib' },
      { name, mountPath: '/lib/rows' },
    ]);
    assert.equal(metadata.annotations['skein.dev/fill-from-image'], `data,data:/lib/rows,${name}`);
  });

  it("is on its service's networks, and isolates no other service", () => {
    const owned = (name: string, existing = objectsOf(translation)) =>
      oneOffObjects(podFor(name), planOf(name), translation, existing).map(
        ({ kind, metadata, spec }: Json) => `${spec?.policyTypes ?? kind} ${metadata.name}`,
      );
    assert.deepEqual(owned('web'), ['Ingress,Egress once.db', 'Ingress once', 'Ingress once.proxy']);
    assert.deepEqual(owned('db', []), ['Secret db-env-1', 'Ingress,Egress once']);
  });

  it('meets the services of other files on its networks', () => {
    const other = translated('services: {tool: {image: a, networks: [back]}}\nnetworks: {back: {internal: true}}');
    const [tool] = other.translation.services;
    const pod = oneOffPod(tool!, { name: 'once', stdin: false, tty: false, isAttached: false }, []);
    const policies: Json[] = oneOffObjects(stored(pod), tool!, other.translation, objectsOf(translation));
    assert.deepEqual(
      policies.map(({ metadata }) => metadata.name),
      ['once', 'once.db'],
    );
    assert.deepEqual(policies[0].spec.egress[0].to[0].podSelector.matchExpressions[0].values, ['db', 'tool', 'web']);
  });
});

describe('a rollback', () => {
  const image = { reference: 'db:1', id: `docker.io/library/db@${DIGEST}`, isPinned: false };
  const deployed = (service: string, isPinned = false) =>
    translated(`services: {db: ${service}}`, {}, { knownImages: new Map([['db', { ...image, isPinned }]]) });
  const versionOf = (service: string, id = image.id) => ({
    services: deployed(service).translation.services.map((one) => ({ ...one, imageIds: { db: id } })),
    others: [],
    time: '',
  });

  it('names the digest that ran, as the next up will', () => {
    const { services, claims } = translationOf(versionOf('{image: "db:1", volumes: [/data]}'), []);
    assert.deepEqual(services[0]?.workload, deployed('{image: "db:1", volumes: [/data]}', true).workload('db'));
    assert.deepEqual([services[0]?.images[0]?.reference, claims], [`db:1@${DIGEST}`, []]);
  });

  it('does not replace the pods of an unchanged service', () => {
    const live = deployed('{image: "db:1"}').workload('db');
    assert.deepEqual(translationOf(versionOf('{image: "db:1"}'), [live]).services[0]?.workload, live);
  });

  it("names the engine's id, but no digest of another repository", () => {
    const nameFor = (id: string) =>
      translationOf(versionOf('{image: "db:1"}', id), []).services[0]?.images[0]?.reference;
    assert.deepEqual([DIGEST, `docker.io/library/mydb@${DIGEST}`].map(nameFor), [`db:1@${DIGEST}`, 'db:1']);
  });

  it('runs a Job that may overwrite data only on request', () => {
    const withSeed = (seed: string) =>
      translated(`services:
  db: {image: db}
  seed: {${seed}, restart: "no", depends_on: [db]}
  web: {image: web, depends_on: {seed: {condition: service_completed_successfully}}}
volumes: {data: }`);
    const plan = (seed: string, live: string | undefined, rerun: string[] = []) => {
      const services = withSeed(seed).translation.services.map((one) => ({ ...one, imageIds: {} }));
      const existing = live ? [withSeed(live).workload('seed')] : [];
      return withoutRiskyJobs({ services, others: [], time: '' }, existing, rerun);
    };
    const writer = 'image: a, volumes: ["data:/data"]';
    const { version, leftOut } = plan(writer, 'image: b');
    assert.deepEqual([leftOut, version.others], [['seed'], ['seed']]);
    assert.deepEqual(
      version.services.map(({ name, dependencies }) => [name, ...dependencies.map(({ service }) => service)]),
      [['db'], ['web', 'db']],
    );
    assert.deepEqual(plan('image: a', undefined).leftOut, ['seed']);
    for (const one of [plan(writer, undefined, ['seed']), plan(writer, writer), plan('image: a', 'image: b')])
      assert.deepEqual([one.leftOut, one.version.services.length], [[], 3]);
  });

  it('does not return a service to the older files of another machine', () => {
    const on = (node: string, tag: number, path = '/srv/db') =>
      `{image: "db:${tag}", volumes: ["${path}:/srv"], deploy: {placement: {constraints: [node.hostname == ${node}]}}}`;
    const problems = (name: string, node: string, path?: string) => {
      const live = translated(`services: {${name}: ${on(node, 2, path)}}`).workload(name);
      const machines = { nodes: [], pods: [podOf(live, node)], homes: [] };
      return staleHomes(translationOf(versionOf(on('h1', 1)), [live]), [live], machines).join();
    };
    assert.equal(problems('db', 'h1'), '');
    for (const name of ['db', 'renamed'])
      for (const path of ['/srv/db', '/srv', '/srv/db/rows'])
        assert.match(problems(name, 'h2', path), /^db: its host paths are on h2 now, .* older files on h1/);
  });
});

describe('the list of containers', () => {
  const web = translated('services: {web: {image: web, healthcheck: {test: "true"}}}').workload('web');
  const statusOf = (container: Json, ready = 'False') => {
    const status = {
      conditions: [{ type: 'Ready', status: ready }],
      containerStatuses: [{ name: 'web', ...container }],
    };
    return containerRows([web], [podOf(web, 'h1', status)], Date.parse('2026-01-01T00:00:09Z'))[0]?.Status;
  };
  const time = '2026-01-01T00:00:00Z';
  const state = { running: { startedAt: time } };

  it('shows health and crashes, and does not call a container on a lost machine healthy', () => {
    assert.equal(statusOf({ state, ready: true }, 'True'), 'Up 9s (healthy)');
    assert.equal(statusOf({ state, started: true, restartCount: 2 }), 'Up 9s (unhealthy), restarted 2 times');
    assert.equal(statusOf({ lastState: { terminated: { exitCode: 3, finishedAt: time } } }), 'Restarting (3) 9s ago');
    assert.equal(statusOf({ state, ready: true }), 'Unknown: its machine does not answer');
    assert.equal(containerRows([web], [], 0)[0]?.Status, 'No pod');
  });
});

describe('a followed log', () => {
  const ms = (minute: number) => Date.UTC(2026, 0, 1, 0, minute);
  const line = (minute: number, pod: string, missingNode?: string) => {
    return { time: new Date(ms(minute)).toISOString(), pod, container: 'web', text: '', missingNode };
  };

  it('gets what a machine wrote while it was missing, and repeats nothing', () => {
    const position = new LogPosition(0);
    position.connect();
    const taken = (...lines: ReturnType<typeof line>[]) => lines.map((one) => position.take(one));
    assert.deepEqual(taken(line(10, 'a'), line(11, '', 'h1'), line(30, 'b')), [true, true, true]);
    assert.equal(position.connect(), ms(9));
    assert.deepEqual(taken(line(31, '', 'h1'), line(30, 'b')), [false, false]);
    position.caughtUp();
    assert.equal(position.connect(), ms(9));
    assert.deepEqual(taken(line(10, 'a'), line(20, 'a'), line(30, 'b')), [false, true, false]);
    position.caughtUp();
    assert.equal(position.connect(), ms(29));
  });
});

describe('a command as another user', () => {
  it('runs only in a Compose service that may run as root', () => {
    const pod = podOf(translated('services: {web: {image: web, user: "70"}}').workload('web'), 'h1');
    assert.equal(execAsRefusal(pod, pod.spec?.containers[0]), undefined);
    assert.match(execAsRefusal({ ...pod, metadata: {} }, {}) ?? '', /only a Compose service/);
    assert.match(execAsRefusal(pod, { securityContext: { runAsNonRoot: true } }) ?? '', /runAsNonRoot/);
  });
});

describe('the rules of all plans', () => {
  const { translation, objects, all, workload } = translated(`services:
  db: {image: db, volumes: ["./rows:/rows"], networks: [back]}
  seed: {image: seed, restart: "no"}
networks: {back: {internal: true}}`);
  const completed = { ...workload('seed'), status: { conditions: [{ type: 'Complete', status: 'True' }] } };
  const observed: Json = { existing: [...objects, completed], machines: { pods: [] } };
  const refusals = (before: Operation[], intent = {}) =>
    refusalsOf(
      { ...EMPTY_PLAN, before },
      { command: 'up', whole: translation, observed, losses: [], ...intent },
    ).join();

  it('keep a policy until its pods are gone', () => {
    const steps = [[workload('db'), workload('seed'), completed], all('NetworkPolicy')].flatMap(removal);
    assert.equal(refusals(steps), '');
    assert.match(refusals(steps.toReversed()), /db would run without its NetworkPolicy/);
  });

  it("keep a project's directories", () => {
    assert.match(refusals(removal(all('PersistentVolumeClaim')), { volumes: true }), /it is the directory .\/rows/);
  });

  it('run no Job again for a new translation', () => {
    const object = { ...workload('seed'), metadata: { ...completed.metadata, name: 'seed-other' } };
    const again: Operation[] = [{ type: 'apply', object, live: undefined }];
    assert.match(refusals(again), /seed has not changed, but would run again/);
    assert.equal(refusals(again, { rerun: ['seed'] }), '');
  });
});
