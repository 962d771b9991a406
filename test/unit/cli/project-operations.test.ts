/** Operations of a project: they outlive clients and controllers, and do what was confirmed. */
import assert from 'node:assert/strict';
import { gunzipSync, gzipSync } from 'node:zlib';
import { BACKUP_DEFINITIONS } from '../../../src/api/backups/definitions.js';
import { BACKUPRESTORES } from '../../../src/api/backups/resources.js';
import { isAlreadyExists } from '../../../src/api/errors.js';
import * as kinds from '../../../src/api/resource.js';
import { INSPECT_IMAGE } from '../../../src/api/skein/image-settings.js';
import { PROJECTS } from '../../../src/api/skein/projects.js';
import { systemClock } from '../../../src/base/clock.js';
import { seededRandom } from '../../../src/base/random.js';
import { restorable } from '../../../src/compose/deploy/plans/restorable.js';
import { unless } from '../../../src/compose/deploy/project-client.js';
import { holdProjects } from '../../../src/features/backups/controllers/projects.js';
import { eventually } from '../../support/eventually.js';
import type { Json } from '../compose/project.js';
import { serviceOf, useStage, WORKLOADS } from './compose-stage.js';
import { standInForVolumes } from './stage-volumes.js';

const { PODS, SECRETS, CONFIGMAPS } = kinds;
const UP = 'up --timeout 1m';

describe("a project's operation", function () {
  this.timeout(120_000);
  const all = useStage();
  const { stage, fresh, list, names, settle, cli, must, write, kill, gateUrl } = all;

  const images = async () =>
    (await list(PODS))
      .filter(serviceOf)
      .map(({ spec }): string => spec.containers[0].image)
      .sort();
  async function state(): Promise<unknown> {
    const objects = await Promise.all([...WORKLOADS, kinds.SERVICES, kinds.NETWORKPOLICIES].map(list));
    return objects.flat().map((one) => {
      const { metadata, spec } = restorable(one);
      // A Service that is created again gets another address.
      return { metadata, spec: { ...(spec as object), clusterIP: '', clusterIPs: [] } };
    });
  }
  const versions = async (): Promise<Json[]> => JSON.parse(await must('history -o json')).versions;
  const outcomes = async () => (await versions()).map(({ number, outcome }) => `${number} ${outcome}`);
  const phase = async () => (await list(PROJECTS))[0]?.status?.phase;
  const until = (what: string, probe: () => Promise<unknown>) => eventually(what, 20_000, probe, { pollMs: 10 });

  /** Holds the operation at its first wait with that image running. Resolves then, with the function that lets it go. */
  async function holdAt(image: string): Promise<() => void> {
    const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    stage.meanwhile = async () => {
      if (!(await images()).includes(image)) return;
      stage.meanwhile = undefined;
      reached.resolve();
      await released.promise;
    };
    await reached.promise;
    return released.resolve;
  }
  const isCancelled = async () => (await list(PROJECTS))[0].status.operation.cancel;

  async function call(path: string, body: object = {}, user?: string): Promise<Json[]> {
    const url = `${gateUrl()}/skein/v1/projects/${stage.namespace}/shop/${path}`;
    const headers = user ? { 'Impersonate-User': user } : {};
    const text = await (await fetch(url, { method: 'POST', body: JSON.stringify(body), headers })).text();
    return text
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
  }

  const healthcheck = { test: 'true' };
  const version = (api: string, web: string) => ({
    api: { image: api, healthcheck, environment: { PASSWORD: `secret-of-${api}` } },
    web: { image: web, depends_on: { api: { condition: 'service_healthy' } } },
  });
  async function deploy(...services: Parameters<typeof version>): Promise<void> {
    write(version(...services));
    await must('up');
  }

  /** Runs `test` with the controller killed at its first write, then at its second, and so on. */
  async function killedAnywhere(prepare: () => Promise<unknown>, test: (where: string) => Promise<void>) {
    let writes = 0;
    for (let wasKilled = true; wasKilled; writes++) {
      await fresh();
      await prepare();
      stage.writesLeft = writes;
      await test(`after ${writes} writes`);
      wasKilled = stage.kills > 0;
    }
    assert.ok(writes > 4, `${writes} writes`);
  }

  describe('goes on at another peer, wherever the first has died:', () => {
    it('an update that fails is taken back whole', async () => {
      let before: unknown;
      const prepare = async () => {
        write({ ...version('api:1', 'web:1'), old: { image: 'old' } });
        await must('up');
        before = await state();
        write({ ...version('api:2', 'slow'), added: { image: 'added' } });
      };
      await killedAnywhere(prepare, async (where) => {
        assert.match((await cli(UP)).err, /The update was rolled back\./, where);
        await settle();
        assert.deepEqual(await state(), before, where);
        assert.deepEqual(
          [await images(), await outcomes()],
          [
            ['api:1', 'old', 'web:1'],
            ['2 Undone', '1 Deployed'],
          ],
          where,
        );
      });
    });

    it('a rollback reaches its version, and is recorded once', async () => {
      const prepare = async () => {
        write({ ...version('api:1', 'web:1'), server: { image: 'slow', restart: 'no' } });
        await must('up');
        const server = { image: 'slow', restart: 'no', command: ['2'] };
        write({ ...version('api:2', 'web:2'), server, added: { image: 'added' } });
        await must('up');
      };
      await killedAnywhere(prepare, async (where) => {
        await must('rollback');
        await settle();
        assert.deepEqual([await images(), (await outcomes()).length], [['api:1', 'slow', 'web:1'], 3], where);
        assert.equal((await list(kinds.JOBS))[0].spec.template.spec.containers[0].args, undefined);
        assert.match(await must('rollback --dry-run'), /^Returning to version 2 [^]*create deployment\/added/);
      });
    });
  });

  it('is shown as a Project, which names the last version that worked', async () => {
    await deploy('api:1', 'web:1');
    await until('it is ready', async () => (await phase()) === 'Ready');
    write(version('api:2', 'slow'));
    const failing = cli(UP);
    const release = await holdAt('slow');
    assert.equal((await list(PROJECTS))[0].status.conditions[0].status, 'False');
    release();
    assert.equal((await failing).code, 1);
    await until('it has failed', async () => (await phase()) === 'Failed');
    assert.equal((await list(PROJECTS))[0].status.version, 1);
    assert.doesNotMatch(JSON.stringify([await list(PROJECTS), await list(CONFIGMAPS)]), /secret-of/);
    await must('down');
    await until('it is removed', async () => (await phase()) === 'Removed');
    assert.deepEqual(await names(SECRETS), []);
  });

  it('is waited for by the next command, which then plans on its result', async () => {
    await deploy('api:1', 'web:1');
    write(version('api:2', 'web:2'));
    const first = must('up');
    const release = await holdAt('api:2');
    const { length } = stage.requests;
    const second = must('rollback');
    await until('it waits', async () => stage.requests.slice(length).some((one) => one.endsWith('/state')));
    release();
    assert.match(await second, /Waiting for skein up by \S+, which skein cancel ends[^]*Returning to version 1 /);
    await first;
    assert.deepEqual(await images(), ['api:1', 'web:1']);
  });

  it('is taken back when it is cancelled', async () => {
    await deploy('api:1', 'web:1');
    write(version('api:2', 'slow'));
    const failing = cli('up --timeout 100h');
    const release = await holdAt('slow');
    const cancelling = must('cancel');
    await until('it is cancelled', isCancelled);
    release();
    assert.match(await cancelling, /cancelled by \S+\nThe update was rolled back\.[^]*is cancelled\.\n$/);
    assert.equal((await failing).code, 1);
    assert.deepEqual(await images(), ['api:1', 'web:1']);
    assert.match(await must('cancel'), /No operation is running/);
  });

  it('does not go on in a minority if it has begun in the majority, but a new one runs there', async () => {
    await deploy('api:1', 'web:1');
    write(version('api:2', 'web:2'));
    const waiting = must('up');
    const release = await holdAt('api:2');
    stage.cluster.majority.set(false);
    try {
      release();
      await kill();
      assert.deepEqual(await images(), ['api:2', 'web:1']);
    } finally {
      stage.cluster.majority.set(true);
    }
    await kill();
    assert.match(await waiting, /goes on after an interruption/);
    stage.cluster.majority.set(false);
    await deploy('api:3', 'web:3').finally(() => stage.cluster.majority.set(true));
    assert.deepEqual(await images(), ['api:3', 'web:3']);
  });

  it('keeps ten versions under their numbers, with the reason of a failure and the last two that worked', async () => {
    await deploy('api:1', 'web:1');
    await deploy('api:2', 'web:2');
    for (let number = 3; number <= 12; number++) {
      write(version(`api:${number}`, 'slow'));
      await cli('up --timeout 10s');
    }
    assert.deepEqual(
      (await versions()).map(({ number }) => number),
      [12, 11, 10, 9, 8, 7, 6, 5, 2, 1],
    );
    const text = await must('history');
    assert.match(text, /^12 .* failed, taken back[^]*^2 .* deployed[^]*^Version 12: web: timed out/m);
    assert.match(await must('rollback'), /Version 2, the last that worked, is deployed already/);
    assert.match((await cli('rollback --to 12')).err, /version 12 has failed/);
    assert.match((await cli('rollback --to 3')).err, /version 3 is not recorded/);
    await must('rollback --to 1');
    assert.deepEqual(await images(), ['api:1', 'web:1']);
    assert.match(await must('history'), /^13 .* deployed \(rollback to 1\)/m);
  });

  async function grant(name: string, group: string, resource: string, verb: string): Promise<void> {
    const create = (plural: string, kind: string, fields: object) =>
      stage.cluster.client.create(
        { group: 'rbac.authorization.k8s.io', version: 'v1', resource: plural, kind, namespaced: true },
        { metadata: { namespace: stage.namespace, name }, ...fields },
      );
    await create('roles', 'Role', { rules: [{ apiGroups: [group], resources: [resource], verbs: [verb] }] });
    await create('rolebindings', 'RoleBinding', {
      roleRef: { kind: 'Role', name },
      subjects: [{ kind: 'User', name }],
    });
  }

  describe('has the rights of its user', () => {
    const secret = (namespace: string) => ({ apiVersion: 'v1', kind: 'Secret', metadata: { namespace, name: 'mine' } });
    async function submit(id: string, object: object): Promise<Json> {
      const plans = [{ before: [{ type: 'apply', object }], steps: [], after: [], claims: [] }];
      const order = { work: { type: 'plans', plans, observed: {} }, timeoutMs: 1_000, warnings: 'recorded' };
      const [{ operation }] = await call('state', {}, 'dan');
      const [answer] = await call('submit', { id, command: 'up', after: operation?.id ?? '', order }, 'dan');
      if (!answer.isAccepted) return answer;
      await until('it ends', async () => (await call('follow', { id }, 'dan'))[0].outcome);
      return (await call('follow', { id }, 'dan'))[0];
    }
    beforeEach(() => grant('dan', 'apps', 'deployments', 'patch'));

    it('and no others', async () => {
      const { outcome, lines } = await submit('a'.repeat(16), secret(stage.namespace));
      assert.equal(outcome, 'Failed');
      assert.match(lines[0].text, /User "dan" cannot patch resource "secrets"/);
      assert.deepEqual(await names(SECRETS), []);
      assert.equal((await call('state', {}, 'eve'))[0].code, 403);
    });

    it("also if the user writes another's operation into the Project", async () => {
      await deploy('api:1', 'web:1');
      await until('it is ready', async () => (await phase()) === 'Ready');
      const { status } = (await list(PROJECTS))[0];
      await fresh();
      const { client } = stage.cluster;
      const forged = await client.create(PROJECTS, {
        metadata: { namespace: stage.namespace, name: 'shop' },
        spec: { name: 'shop' },
      });
      await client.updateStatus(PROJECTS, {
        ...forged,
        status: { phase: 'Busy', operation: { ...status.operation, outcome: undefined } },
      });
      await until('it has failed', async () => (await phase()) === 'Failed');
      assert.deepEqual(await names(kinds.DEPLOYMENTS), []);
      assert.deepEqual((await call('follow', { id: status.operation.id }))[0].lines, []);
    });
  });

  describe('and a restore that replaces data in its namespace', () => {
    async function restoring(): Promise<Json> {
      const { client } = stage.cluster;
      await deploy('api:1', 'web:1');
      await until('it is ready', async () => (await phase()) === 'Ready');
      for (const one of BACKUP_DEFINITIONS)
        await client.create<Json>(kinds.CUSTOMRESOURCEDEFINITIONS, one).catch(unless(isAlreadyExists));
      const spec = { namespace: stage.namespace, target: { url: 'sftp:u@h:/p', secretName: 's' } };
      const { value } = await until('it is served', () =>
        client.create<Json>(BACKUPRESTORES, { metadata: { name: stage.namespace }, spec }),
      );
      return client.updateStatus<Json>(BACKUPRESTORES, {
        ...(value as object),
        status: { replaced: { claims: [], stopped: [] } },
      });
    }
    const hold = (restore: Json) => holdProjects({ client: stage.cluster.client, clock: systemClock }, restore);

    it('does not begin if the restore has not found the project', async () => {
      await restoring();
      assert.match((await cli('stop')).err, /the restore \S+ is replacing data in this namespace\nNothing was changed/);
      assert.deepEqual(await images(), ['api:1', 'web:1']);
    });

    it('waits for the restore, which outdates what was confirmed before it', async () => {
      const restore = await restoring();
      const { after } = (await call('stop?dryRun=true')).find(({ type }) => type === 'plan');
      assert.deepEqual([await hold(restore), await phase()], [undefined, 'Busy']);
      const { length } = stage.requests;
      const waiting = must('stop web');
      await until('it waits', async () => stage.requests.slice(length).some((one) => one.endsWith('/follow')));
      const confirmed = call(`stop?after=${after}`);
      assert.deepEqual(await images(), ['api:1', 'web:1']);
      await stage.cluster.client.updateStatus<Json>(BACKUPRESTORES, { ...restore, status: { phase: 'Completed' } });
      assert.match(await waiting, /Waiting for the restore test-\d+,[^]*web: stopped/);
      assert.match((await confirmed).at(-2).text, /has changed since this was confirmed/);
      assert.deepEqual(await images(), ['api:1']);
    });

    it('ends the restore only for a user who may delete it', async () => {
      await hold(await restoring());
      await grant('dan', 'apps', 'deployments', 'patch');
      const [{ operation }] = await call('state');
      assert.match(
        (await call('cancel', { id: operation.id }, 'dan'))[0].message,
        /cannot delete resource "backuprestores"/,
      );
      assert.match(await must('cancel'), /the restore test-\d+ is cancelled/);
      await until('it has ended', async () => (await phase()) === 'Failed');
    });
  });

  it('shows a viewer the versions, but not the output of one that has failed', async () => {
    await deploy('api:1', 'web:1');
    write(version('api:2', 'slow'));
    await cli(UP);
    assert.equal((await call('history', {}, 'vic'))[0].code, 403);
    await grant('vic', PROJECTS.group, PROJECTS.resource, 'list');
    const [shown] = await call('history', {}, 'vic');
    assert.deepEqual(
      shown.versions.map(({ outcome, failure }: Json) => [outcome, failure]),
      [
        ['Undone', undefined],
        ['Deployed', undefined],
      ],
    );
    assert.match((await versions())[0].failure, /timed out/);
    assert.equal(shown.versions[0].changes, undefined);
    assert.match(
      (await versions())[0].changes,
      /^update deployment\/api\n +~ containers\[0\]\.image: "api:1.*" -> "api:2/,
    );
  });

  it('is not needed for the status of a Project that a migration has made', async () => {
    await deploy('api:1', 'web:1');
    await deploy('api:2', 'web:2');
    const { client } = stage.cluster;
    await client.delete(PROJECTS, stage.namespace, 'shop');
    for (const name of ['empty', 'shop'])
      await client.create(PROJECTS, { metadata: { namespace: stage.namespace, name }, spec: { name } });
    await until('it has one', async () => (await list(PROJECTS))[1].status);
    const [empty, { status }] = await list(PROJECTS);
    assert.deepEqual(
      [empty.status, status.phase, status.version, status.conditions[0].status],
      [undefined, 'Ready', 2, 'True'],
    );
  });

  it('restarts a service without keeping its old pod for two seconds, and leaves that setting as it was', async () => {
    await deploy('api:1', 'web:1');
    const settling = async () => (await list(kinds.DEPLOYMENTS)).map(({ spec }) => spec.minReadySeconds ?? 0);
    const seen: number[][] = [];
    stage.meanwhile = async () => seen.push(await settling());
    await must('restart web');
    assert.deepEqual(
      [seen.at(-1), await settling()],
      [
        [2, 0],
        [2, 2],
      ],
    );
    assert.match(await must('up'), /No changes/);
  });

  describe('with data', () => {
    let nodes: Awaited<ReturnType<typeof standInForVolumes>>;
    const project = (db: string, web = 'web') => {
      const services = {
        db: { image: db, volumes: ['data:/data', 'log:/log'] },
        web: { image: web, depends_on: ['db'] },
      };
      write(services, { data: {}, log: {} });
    };
    const seen = async () => `${(await images()).join()} on ${nodes.texts()}`;
    async function twoVersions(): Promise<void> {
      project('db:1');
      await must('up');
      nodes = await standInForVolumes(all);
      nodes.write('rows of 1');
      project('db:2');
      await must('up');
      nodes.write('rows of 2');
    }
    beforeEach(twoVersions);

    for (const flags of ['--rollback', '--no-rollback']) {
      it(`undoes a failed update with its data, after up ${flags}`, async () => {
        project('db:3', 'slow');
        stage.meanwhile = async () => (await images()).includes('db:3') && nodes.write('half migrated');
        assert.equal((await cli(`${UP} ${flags}`)).code, 1);
        stage.meanwhile = undefined;
        await must('rollback --data --yes');
        assert.equal(await seen(), 'db:2,web on rows of 2');
        await must('rollback --to 1 --data --yes');
        assert.equal(await seen(), 'db:1,web on rows of 1');
      });
    }

    it('returns to a version with its data wherever the controller dies, and from there again', async () => {
      await killedAnywhere(twoVersions, async (where) => {
        await must('rollback --data --yes');
        assert.equal(await seen(), 'db:1,web on rows of 1', where);
      });
      await must('rollback --data --yes');
      assert.equal(await seen(), 'db:2,web on rows of 2');
    });

    it('takes its point once, before the new version has run, wherever the controller dies', async () => {
      await killedAnywhere(twoVersions, async (where) => {
        project('db:3');
        stage.meanwhile = async () => (await images()).includes('db:3') && nodes.write('rows of 3');
        await must('up');
        [stage.meanwhile, stage.writesLeft] = [undefined, Infinity];
        assert.equal((await list(kinds.STATEFULSETS))[0].metadata.annotations['compose.skein.dev/stopped'], undefined);
        await must('rollback --data --yes');
        assert.equal(await seen(), 'db:2,web on rows of 2', where);
      });
    });

    it('is cancelled only when a stalled node has finished its rewind and taken it back', async () => {
      const [reached, stall] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      nodes.beforeRewind = (claim) => claim === 'log' && (reached.resolve(), stall.promise);
      const rewinding = cli('rewind --to 0s --yes');
      await reached.promise;
      const cancelling = must('cancel');
      await until('the other volume is returned', async () => (await isCancelled()) && nodes.texts() === 'rows of 2');
      assert.deepEqual([await images(), await phase()], [[], 'Busy']);
      stall.resolve();
      assert.match(await cancelling, /All volumes have their data from before this command/);
      assert.equal((await rewinding).code, 1);
      assert.equal(await seen(), 'db:2,web on rows of 2');
    });

    it('does not start a version whose record was replaced after the confirmation', async () => {
      const record = (await list(SECRETS)).find(({ metadata }) => metadata.name.startsWith('shop.version.1.'));
      const text = gunzipSync(Buffer.from(record.data.part, 'base64')).toString();
      const part = gzipSync(text.replaceAll('db:1', 'forged')).toString('base64');
      const { name, namespace, labels, annotations } = record.metadata;
      nodes.beforeRewind = async (claim) => {
        if (claim !== 'log') return;
        await stage.cluster.client.delete(SECRETS, namespace, name);
        const metadata = { name, namespace, labels, annotations };
        await stage.cluster.client.create<Json>(SECRETS, { metadata, data: { ...record.data, part } });
      };
      assert.match((await cli('rollback --data --yes')).err, /the version to return to is no longer recorded/);
      assert.deepEqual(await images(), []);
    });

    it('is given up with --force, and says what may be left', async () => {
      const reached = Promise.withResolvers<void>();
      nodes.beforeRewind = () => (reached.resolve(), new Promise(() => undefined));
      const rewinding = cli('rewind --to 0s --yes');
      await reached.promise;
      assert.match(await must('cancel --force'), /The services stay stopped, and some volumes may be rewound/);
      assert.equal((await rewinding).code, 1);
    });

    it('returns all volumes if one cannot be rewound', async () => {
      nodes.beforeRewind = (claim) => assert.notEqual(claim, 'log', 'the pool has failed');
      assert.match((await cli('rollback --data --yes')).err, /cannot rewind the pool has failed/);
      assert.equal(await seen(), 'db:2,web on rows of 2');
    });

    it('needs a majority', async () => {
      stage.cluster.majority.set(false);
      const { err } = await cli('rewind --to 0s --yes').finally(() => stage.cluster.majority.set(true));
      assert.match(err, /only with a majority of the peers; nothing was changed/);
    });

    it('refuses the confirmation of a second tab', async () => {
      // The peer has the images inspected first, and would wait a minute for a kubelet.
      async function rollBack(query: string): Promise<Json[]> {
        let lines: Json[] | undefined;
        const answered = call(`rollbackData?to=1&${query}`).then((answer) => (lines = answer));
        await until('it is answered', async () => {
          if ((await list(PODS)).some(({ metadata }) => metadata.annotations[INSPECT_IMAGE])) await settle();
          return lines;
        });
        return answered;
      }
      const { after } = (await rollBack('dryRun=true')).find(({ type }) => type === 'plan');
      assert.equal((await rollBack(`after=${after}`)).at(-1).ok, true);
      nodes.write('written since');
      const [refusal, end] = await rollBack(`after=${after}`);
      assert.deepEqual([refusal.text.includes('has changed since this was confirmed'), end.ok], [true, false]);
      assert.equal(await seen(), 'db:1,web on written since');
    });

    for (const seed of [1, 2, 3]) {
      it(`ends at a version and with data that a plan has named, in random history ${seed} of two clients`, async () => {
        const random = seededRandom(seed);
        // Each is of one instant.
        const written = new Set(['rows of 1', 'rows of 2']);
        for (let round = 3; round < 9; round++) {
          const fails = random.int(3) === 0;
          project(`db:${round}`, fails ? 'slow' : 'web');
          const lines = [
            'up --timeout 20s --rollback',
            'rollback',
            'rollback --data --yes',
            'rewind --undo --yes',
            'cancel',
          ];
          const chosen = [lines[random.int(3)]!, lines[random.int(5)]!];
          stage.writesLeft = random.int(2) === 0 ? random.int(12) : Infinity;
          const before = nodes.texts();
          const results = await Promise.all(chosen.map((line) => cli(line)));
          await nodes.settled();
          await settle();
          const told = `seed ${seed}: ${chosen.join(' and ')}\n${results.map(({ out, err }) => out + err).join('\n')}`;
          const { services } = (await versions()).find(({ isDeployed }) => isDeployed);
          assert.deepEqual(await images(), services.map((one: Json) => one.images[0]).toSorted(), told);
          assert.ok(written.has(nodes.texts()), told);
          if (!/rewound to/.test(told)) assert.equal(nodes.texts(), before, told);
          for (const { code, out, err } of results.filter((one) => one.code !== 0 && /error: /.test(one.err)))
            assert.doesNotMatch(out, /is up in|is rolled back/, `${code} ${err}`);
          written.add(`rows of round ${round}`);
          nodes.write(`rows of round ${round}`);
        }
      });
    }
  });
});
