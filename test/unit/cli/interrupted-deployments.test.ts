/** What the next command makes of a deployment that was interrupted. */
import assert from 'node:assert/strict';
import * as kinds from '../../../src/api/resource.js';
import { restorable } from '../../../src/compose/deploy/restorable.js';
import { VERSION_ANNOTATION } from '../../../src/compose/translate/names.js';
import type { Json } from '../compose/project.js';
import { serviceOf, useStage, WORKLOADS } from './compose-stage.js';

const { PODS, SECRETS, CONFIGMAPS, DEPLOYMENTS } = kinds;

describe('a deployment that was interrupted', function () {
  this.timeout(120_000);
  const { stage, fresh, list, names, settle, cli, must, write } = useStage();
  const UP = 'up --timeout 1m';

  const records = async () => (await list(SECRETS)).filter(({ metadata }) => metadata.name.includes('.deployment.'));
  const images = async () =>
    (await list(PODS))
      .filter(serviceOf)
      .map(({ spec }): string => spec.containers[0].image)
      .sort();
  async function state(): Promise<unknown> {
    const all = await Promise.all([...WORKLOADS, kinds.SERVICES, kinds.NETWORKPOLICIES].map(list));
    return all.flat().map((one) => {
      const { metadata, spec } = restorable(one);
      // A Service that is created again gets another address.
      return { metadata, spec: { ...(spec as object), clusterIP: '', clusterIPs: [] } };
    });
  }
  /** Resolves with whether the command has ended by itself. */
  async function interrupt(line: string, writes: number): Promise<boolean> {
    stage.writesLeft = writes;
    await cli(line);
    const isWhole = stage.writesLeft > 0;
    stage.writesLeft = Infinity;
    return isWhole;
  }
  async function interruptAt(line: string, image: string): Promise<void> {
    stage.meanwhile = async () => (await images()).includes(image) && (stage.writesLeft = 0);
    await cli(line);
    stage.meanwhile = undefined;
    stage.writesLeft = Infinity;
    assert.equal((await records()).length, 1);
  }

  const healthcheck = { test: 'true' };
  const afterApi = { api: { condition: 'service_healthy' } };
  const version = (api: string, web: string) => ({
    api: { image: api, healthcheck, environment: { PASSWORD: `secret-of-${api}` } },
    web: { image: web, depends_on: afterApi },
  });
  /** Leaves `api` updated, and `web` as a version that never gets ready. */
  async function leaveHalf(): Promise<void> {
    write(version('api:1', 'web:1'));
    await must('up');
    write(version('api:2', 'slow'));
    await interruptAt(UP, 'slow');
  }

  it('is taken back whole if the next up fails, wherever it stopped', async () => {
    for (let writes = 1, isWhole = false; !isWhole; writes++) {
      await fresh();
      write({ ...version('api:1', 'web:1'), old: { image: 'old' } });
      await must('up');
      const before = await state();
      write({ ...version('api:2', 'slow'), added: { image: 'added' } });
      isWhole = await interrupt(UP, writes);
      assert.match((await cli(UP)).err, /The update was rolled back\./, `after ${writes} writes`);
      await settle();
      assert.deepEqual(await state(), before, `after ${writes} writes`);
      assert.deepEqual([await images(), await records()], [['api:1', 'old', 'web:1'], []]);
    }
  });

  it('is finished by a repeated rollback, wherever it stopped', async () => {
    for (let writes = 1, isWhole = false; !isWhole; writes++) {
      await fresh();
      write({ ...version('api:1', 'web:1'), server: { image: 'slow', restart: 'no' } });
      await must('up');
      write({
        ...version('api:2', 'web:2'),
        server: { image: 'slow', restart: 'no', command: ['2'] },
        added: { image: 'added' },
      });
      await must('up');
      stage.writesLeft = writes;
      const { out, err } = await cli('rollback');
      // Only the lock may be left.
      isWhole = out.includes('is rolled back') && !err.includes('could not be recorded');
      stage.writesLeft = Infinity;
      await settle();
      const text = isWhole ? '' : await must('rollback');
      await settle();
      assert.deepEqual(
        [await images(), await records()],
        [['api:1', 'slow', 'web:1'], []],
        `after ${writes} writes: ${out}${err}${text}`,
      );
      assert.equal((await list(kinds.JOBS))[0].spec.template.spec.containers[0].args, undefined);
      assert.match(await must('rollback --dry-run'), /^Returning[^]*create deployment\/added/);
    }
  });

  it('is taken back by rollback, and by an up of other files that fails after further interruptions', async () => {
    await leaveHalf();
    assert.match(await must('rollback'), /The project has changed since its last successful up/);
    assert.deepEqual([await images(), await records()], [['api:1', 'web:1'], []]);
    await interruptAt(UP, 'slow');
    write(version('api:3', 'slow'));
    await interruptAt(UP, 'api:3');
    write({ ...version('api:3', 'web:3'), third: { image: 'slow' } });
    const { out, err } = await cli(UP);
    assert.match(out + err, /Continuing the deployment that was interrupted[^]*The update was rolled back\./);
    assert.deepEqual(await images(), ['api:1', 'web:1']);
    const secrets = (await names(SECRETS)).filter((name) => name.startsWith('api'));
    assert.deepEqual(secrets.map((name): string => name.split('-')[1]).toSorted(), ['env', 'words']);
  });

  it('counts as finished if all its services have become healthy since', async () => {
    write(version('api:1', 'web:1'));
    await must('up');
    write(version('api:2', 'web:2'));
    await interruptAt(UP, 'web:2');
    write(version('api:3', 'slow'));
    assert.match((await cli(UP)).err, /The update was rolled back\./);
    assert.deepEqual(await images(), ['api:2', 'web:2']);
  });

  describe('with a database that it may have migrated', () => {
    const project = (db: string, web: string) => ({
      db: { image: db, volumes: ['data:/data'] },
      web: { image: web, depends_on: ['db'] },
    });
    beforeEach(async () => {
      write(project('db:1', 'web:1'));
      await must('up');
      write(project('db:2', 'slow'));
      await interruptAt(UP, 'slow');
    });

    it('stays, as it would have without the interruption', async () => {
      assert.match((await cli(UP)).err, /not rolled back: the new version of db, web has run/);
      assert.deepEqual([await images(), await records()], [['db:2', 'slow'], []]);
    });

    it('stays if only another service is deployed', async () => {
      assert.match((await cli(`${UP} --no-deps web`)).err, /not rolled back: the new version of db, web has run/);
    });

    for (const isStopped of [false, true]) {
      it(`never starts the first version after a third has replaced it${isStopped ? ' and its pods' : ''}`, async () => {
        if (isStopped) await must('stop');
        write(project('slow', 'web:3'));
        assert.match((await cli(`${UP} --rollback`)).err, /The update was rolled back/);
        assert.equal((await list(kinds.STATEFULSETS))[0].spec.template.spec.containers[0].image, 'db:2');
      });
    }
  });

  describe('is forgotten', () => {
    const client = () => stage.cluster.client;
    const copy = ({ metadata: { namespace, name, labels, annotations }, data }: Json, newName = name) =>
      client().create<Json>(SECRETS, { metadata: { namespace, name: newName, labels, annotations }, data });
    async function assertOnlyOwnUndone(): Promise<void> {
      const before = await state();
      write({ ...version('api:3', 'web:3'), third: { image: 'slow' } });
      const { out, err } = await cli(UP);
      assert.doesNotMatch(out, /Continuing/);
      assert.match(err, /The update was rolled back/);
      assert.deepEqual([await state(), await records()], [before, []]);
    }
    beforeEach(leaveHalf);

    it('once a version is recorded, as from across a partition', async () => {
      const [recorded] = (await list(SECRETS)).filter(({ metadata }) => metadata.name.includes('.version.'));
      await copy(recorded, 'shop.version.2.other.0.1');
      await assertOnlyOwnUndone();
    });

    it('if both sides of a partition have begun one', async () => {
      await copy((await records())[0], 'shop.deployment.1-other-0-1');
      await assertOnlyOwnUndone();
    });

    it('if a client that keeps no such record has deployed something else', async () => {
      const path = `${stage.cluster.url}/apis/apps/v1/namespaces/${stage.namespace}/deployments/api?fieldManager=skein-up&force=true`;
      const api = structuredClone(restorable(await client().get(DEPLOYMENTS, stage.namespace, 'api'))) as Json;
      api.spec.template.metadata.annotations[VERSION_ANNOTATION] = 'other';
      const headers = { 'content-type': 'application/apply-patch+yaml' };
      assert.equal((await fetch(path, { method: 'PATCH', headers, body: JSON.stringify(api) })).status, 200);
      await assertOnlyOwnUndone();
    });

    it('if the variables of the earlier version are gone', async () => {
      const old = (await list(SECRETS)).find(({ data }) => data.PASSWORD === btoa('secret-of-api:1'));
      await client().delete(SECRETS, stage.namespace, old.metadata.name);
      await assertOnlyOwnUndone();
    });

    it('if it is damaged', async () => {
      const [record] = await records();
      await client().delete(SECRETS, stage.namespace, record.metadata.name);
      await copy({ ...record, data: { part: record.data.part.slice(0, 200) } });
      await assertOnlyOwnUndone();
    });

    it('by down, and if it comes back, by the next project of that name', async () => {
      const [record] = await records();
      await must('down');
      assert.deepEqual(await names(SECRETS), []);
      write(version('api:2', 'web:2'));
      await must('up');
      await copy(record);
      await assertOnlyOwnUndone();
    });
  });

  it('leaves a first deployment as it is', async () => {
    write(version('api:1', 'slow'));
    await interruptAt(UP, 'api:1');
    assert.match((await cli(UP)).err, /The project is left as it is/);
    assert.deepEqual(await images(), ['api:1', 'slow']);
  });

  it('keeps what it knows out of ConfigMaps, and writes no record for an up that changes nothing', async () => {
    await leaveHalf();
    assert.deepEqual(await names(CONFIGMAPS), ['shop.lock']);
    write(version('api:2', 'web:2'));
    await must('up');
    const { length } = stage.requests;
    await must('up');
    assert.doesNotMatch(stage.requests.slice(length).join('\n'), /^(PATCH|POST|DELETE) .*secrets/m);
    assert.match(stage.requests.slice(0, length).join('\n'), /^PATCH .*secrets\/shop\.deployment/m);
  });
});
